/**
 * Decides whether a start may continue, from `init` and from what the node reads. A node saves the
 * first snapshot before it bids, so a snapshot alone does not show that the log has been used.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { createUsedError, describeNoData, formatName, NoData } from "../../lib/base/first-start.ts";
import type { ResolvedOptions } from "./options.ts";
import { isBookmark, isLeading, type LogRecord } from "./record.ts";
import type { Progress } from "./replica.ts";

export class FirstStart {
  readonly #hasInit: boolean;
  readonly #mayReplay: boolean;
  readonly #location: string;
  /** Whether a leader may have applied a command. */
  #isUsed = false;
  /** The position of a recovery's last bookmark, until a leader has continued after it. */
  #recoveryAt: number | undefined;

  constructor({ backend: { location }, initialPosition, mayReplay }: ResolvedOptions) {
    this.#mayReplay = mayReplay;
    this.#hasInit = initialPosition !== undefined;
    this.#location =
      typeof location === "string" ? formatName(location) : "the backend's snapshot storage";
  }

  onRestored({ epoch }: Progress): void {
    this.#isUsed ||= epoch > 0;
  }

  onRecord(record: LogRecord, position: number): void {
    this.#isUsed ||= record.body.type === "commands" && record.body.commands.length > 0;
    if (isBookmark(record)) this.#recoveryAt = position;
    // The record of a stopped leader can arrive late, so its position alone proves nothing.
    const isContinued = isLeading(record) && record.seen.position >= (this.#recoveryAt ?? 0);
    if (isContinued) this.#recoveryAt = undefined;
  }

  /**
   * Checks a start that has found a snapshot.
   * @throws OracleError TSO_INVALID_OPTION if `init` is set although the log has been used
   */
  checkWithSnapshot(): void {
    if (this.#hasInit && this.#isUsed) throw createUsedError(this.#location, "host-log");
  }

  /**
   * Checks a start that has found no snapshot. With `replay`, it may replay a used log, whose snapshots
   * alone were lost. The log of an unfinished recovery lacks numbers, so it must not be replayed.
   * @throws OracleError TSO_INVALID_OPTION without `init` or on a used log, or TSO_STORAGE
   */
  checkWithoutSnapshot(): void {
    const location = this.#location;
    if (!this.#hasInit) {
      const suspects = "the backend's settings";
      const empty = { location, suspects, command: undefined, permission: "host-log" } as const;
      throw new NoData("TSO_INVALID_OPTION", describeNoData(empty));
    }
    if (this.#recoveryAt !== undefined) {
      const detail = `${location} has no data, and recoverHostLog has begun on this log without finishing, so a start with init could repeat numbers. Repeat the recovery, and then start without init`;
      throw new OracleError("TSO_STORAGE", detail);
    }
    if (!this.#isUsed || this.#mayReplay) return;
    const detail = `${location} has no data, but the log has commands of an earlier start, such as a trial, which init would continue. Create a new log. If only this log's snapshots are lost, pass init: { position, replay: true }, with position 0 or that of the first start`;
    throw new OracleError("TSO_INVALID_OPTION", detail);
  }
}
