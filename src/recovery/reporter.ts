/** Progress and remarks for the operator. The caller decides where they are shown. */
export interface Reporter {
  /** Begins a step, such as `reading snapshots`. It is measured in bytes, or in `items`. */
  progress(label: string, items?: string): ProgressMeter;
  /** A remark that is not part of the result. */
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
