import type { ProgressMeter, Reporter } from "../../recovery/reporter.ts";

/** Time between two lines, ms. */
const EVERY_MS = 5_000;
const ON_TERMINAL_MS = 200;

/**
 * Shows the progress of long work on stderr: on a terminal a line that is overwritten, elsewhere a
 * new line every few seconds. Work that takes less time shows nothing.
 */
export class Progress implements ProgressMeter {
  readonly #label: string;
  readonly #items: string | undefined;
  readonly #began = performance.now();
  #writtenAt = performance.now();
  #wrote = false;

  /**
   * `label` names the work, as in `reading snapshots`. It is measured in bytes, or in `items`, as
   * in `sequences`.
   */
  constructor(label: string, items?: string) {
    this.#label = label;
    this.#items = items;
  }

  readonly update = (done: number, total: number): void => {
    const { isTTY } = process.stderr;
    const now = performance.now();
    if (now - this.#writtenAt < (isTTY ? ON_TERMINAL_MS : EVERY_MS)) return;
    this.#writtenAt = now;
    this.#wrote = true;
    const amount =
      this.#items === undefined
        ? `${mebibytes(done)} of ${mebibytes(total)} MiB`
        : `${done} of ${total} ${this.#items}`;
    const line = `${this.#label}: ${amount}, ${total === 0 ? 100 : Math.floor((100 * done) / total)} %, ${Math.round((now - this.#began) / 1_000)} s`;
    process.stderr.write(isTTY ? `\r${line}\u001b[K` : `${line}\n`);
  };

  end(): void {
    if (this.#wrote && process.stderr.isTTY) process.stderr.write("\n");
  }
}

export const stderrReporter: Reporter = {
  progress: (label, items) => new Progress(label, items),
  note: (line) => void process.stderr.write(`${line}\n`),
};

function mebibytes(bytes: number): string {
  return (bytes / 1024 / 1024).toFixed(1);
}
