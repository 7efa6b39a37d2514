import { escapeControls } from "../../lib/base/control-codes.ts";
import type { ProgressMeter, Reporter } from "../../recovery/reporter.ts";
import { printNote } from "./standard-streams.ts";

/** The interval between updates, in ms. */
const INTERVAL_MS = 5_000;
const TERMINAL_INTERVAL_MS = 200;

/**
 * Shows the progress of a long operation on stderr. On a terminal it overwrites one line; otherwise
 * it prints a new line every few seconds. A short operation prints nothing.
 */
export class Progress implements ProgressMeter {
  readonly #label: string;
  readonly #items: string | undefined;
  readonly #began = performance.now();
  #writtenAt = performance.now();
  #wrote = false;

  /**
   * @param label describes the operation, such as `reading snapshots`
   * @param items the unit of progress, such as `sequences`; the default is bytes
   */
  constructor(label: string, items?: string) {
    this.#label = label;
    this.#items = items;
  }

  readonly update = (done: number, total?: number): void => {
    const { isTTY } = process.stderr;
    const now = performance.now();
    if (now - this.#writtenAt < (isTTY ? TERMINAL_INTERVAL_MS : INTERVAL_MS)) return;
    this.#writtenAt = now;
    this.#wrote = true;
    const format = this.#items === undefined ? formatMebibytes : String;
    const unit = this.#items ?? "MiB";
    const amount =
      total === undefined
        ? `${format(done)} ${unit}`
        : `${format(done)} of ${format(total)} ${unit}, ${total === 0 ? 100 : Math.floor((100 * done) / total)} %`;
    const line = `${escapeControls(this.#label)}: ${amount}, ${Math.round((now - this.#began) / 1_000)} s`;
    process.stderr.write(isTTY ? `\r${line}\u001b[K` : `${line}\n`);
  };

  /** Erases the line from a terminal, so that other output can follow. */
  clear(): void {
    if (this.#wrote && process.stderr.isTTY) process.stderr.write("\r\u001b[K");
    this.#wrote = false;
  }

  end(): void {
    if (this.#wrote && process.stderr.isTTY) process.stderr.write("\n");
  }
}

export const stderrReporter: Reporter = {
  progress: (label, items) => new Progress(label, items),
  note: printNote,
};

function formatMebibytes(bytes: number): string {
  return (bytes / 1024 / 1024).toFixed(1);
}
