/** Carries messages to the leader through the log, so that nodes need no addresses. */
import type { Relay } from "../../log.ts";
import type { Context } from "./context.ts";
import { type Body, type LogRecord, OVERHEAD_BYTES, parseGeneration } from "./record.ts";

/** The largest record of messages, even if the backend accepts larger entries. */
const RECORD_BYTES_MAX = 512 * 1024;

export class LogRelay implements Relay {
  readonly #context: Context;
  readonly #onQueued: () => void;
  /**
   * The messages of the next record. Only one record waits: during an outage, a longer queue would
   * fill with copies and expired calls, and new calls would then wait behind those.
   */
  readonly #messages: Uint8Array[] = [];
  #bytes = 0;
  #receive: ((message: Uint8Array) => void) | undefined;

  constructor(context: Context, onQueued: () => void) {
    this.#context = context;
    this.#onQueued = onQueued;
  }

  send(message: Uint8Array): boolean {
    const { options, isStopped } = this.#context;
    const room = Math.min(options.maxEntryBytes, RECORD_BYTES_MAX) - OVERHEAD_BYTES.record;
    const bytes = this.#bytes + message.length + OVERHEAD_BYTES.command;
    if (isStopped || bytes > room) return false;
    this.#messages.push(message);
    this.#bytes = bytes;
    this.#onQueued();
    return true;
  }

  listen(receive: (message: Uint8Array) => void): void {
    this.#receive = receive;
  }

  /** Removes the waiting messages, and returns their record if there were any. */
  take(): Body | undefined {
    const messages = this.#messages.splice(0);
    this.#bytes = 0;
    return messages.length === 0 ? undefined : { type: "messages", messages };
  }

  /**
   * Delivers the messages that were sent to this node's current leadership. A message from before a
   * recovery could repeat a call whose session was lost, and which has already had its effect.
   */
  onRecord(record: LogRecord): void {
    const { epoch, generation, leader } = this.#context.replica.progress;
    if (record.body.type !== "messages" || leader?.writer !== this.#context.writer) return;
    if (record.seen.epoch !== epoch || parseGeneration(record) !== generation) return;
    for (const message of record.body.messages) this.#receive?.(message);
  }
}
