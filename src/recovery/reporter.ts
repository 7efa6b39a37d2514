/** Receives progress and notes for the operator. The caller decides where they are shown. */
export interface Reporter {
  /** Starts a step, such as `reading snapshots`. Its unit is `items`, or bytes by default. */
  progress(label: string, items?: string): ProgressMeter;
  /** Shows a note that is not part of the result. */
  note(line: string): void;
}

export interface ProgressMeter {
  readonly update: (done: number, total: number) => void;
  end(): void;
}

export const silentReporter: Reporter = {
  progress: () => ({ update: () => undefined, end: () => undefined }),
  note: () => undefined,
};
