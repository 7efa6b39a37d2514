/**
 * Appends one record at a time, repeatedly, until this node reads it back. Only the log decides what
 * has happened: the reply to an append never settles a record.
 */
import { Backoff } from "../../lib/base/backoff.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { ProposalOutcome } from "../../log.ts";
import type { Context } from "./context.ts";
import { checkPosition, createChangedLogError } from "./faults.ts";
import type { Reader } from "./reader.ts";
import { type Body, encodeRecord, type LogRecord } from "./record.ts";

export type SendResult =
  /** `outcomes` is empty if the record had no effect. */
  | {
      readonly status: "read";
      readonly outcomes: readonly ProposalOutcome[];
      /** The time of the record's first append. */
      readonly sentAt: number;
    }
  /** The record may have taken effect, or may still do so. */
  | { readonly status: "deadline" | "snapshot" | "closed" };

interface Sending {
  readonly serial: number;
  readonly bytes: Uint8Array;
  /** The last position that this node had read before it created the record. */
  readonly after: number;
  readonly sentAt: number;
  readonly settle: (result: SendResult) => void;
  /** The time of the next append, or Infinity once one is acknowledged. */
  appendAt: number;
  /** The reader's position, and the time by which it must advance. */
  watch: { readonly position: number; readonly until: number };
}

/** The pause after a failed append. */
const RETRY = { baseMs: 50, maxMs: 1_000 };
/** The wait for an append or a read that is silent. It grows up to `deadlineMs`. */
const SILENCE_MS = 1_000;
/** Logical replication does not copy a sequence, and a recovery would not help. */
const MOVE_ADVICE =
  "If the log was just moved to another PostgreSQL server, set its sequence (docs/guides/postgres-log.md), and ignore the rest of this message";

export class RecordSender {
  /** The position of the last acknowledged append. */
  appendedAt = 0;
  readonly #context: Context;
  readonly #reader: Reader;
  readonly #retry = new Backoff(RETRY);
  readonly #silence: Backoff;
  #serial = 0;
  #sending: Sending | undefined;

  constructor(context: Context, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
    const maxMs = Math.max(SILENCE_MS, context.options.deadlineMs);
    this.#silence = new Backoff({ baseMs: SILENCE_MS, maxMs });
  }

  get isIdle(): boolean {
    return this.#sending === undefined;
  }

  send(body: Body, settle: Sending["settle"]): void {
    const { replica, world } = this.#context;
    invariant(this.isIdle, "a node has one record in flight");
    const seen = replica.progress;
    const serial = ++this.#serial;
    const bytes = encodeRecord({ writer: this.#context.writer, serial, seen, body });
    this.#sending = {
      serial,
      bytes,
      after: seen.position,
      sentAt: world.timers.now(),
      settle,
      appendAt: 0,
      watch: this.#watch(),
    };
    this.#append(this.#sending);
  }

  onRecord({ writer, serial }: LogRecord, outcomes: readonly ProposalOutcome[]): void {
    if (writer !== this.#context.writer || serial !== this.#sending?.serial) return;
    this.#retry.reset();
    // A log that is still slow keeps its longer wait, or the next read would be interrupted too.
    if (this.#context.world.timers.now() - this.#sending.sentAt < SILENCE_MS) this.#silence.reset();
    this.#context.failures.onSuccess("append()");
    this.#context.failures.onSuccess("a round trip");
    this.end({ status: "read", outcomes, sentAt: this.#sending.sentAt });
  }

  onTick(now: number): void {
    const sending = this.#sending;
    if (sending === undefined) return;
    if (now >= sending.appendAt) this.#append(sending);
    const isLate = now >= sending.sentAt + this.#context.options.deadlineMs;
    if (!isLate && now < sending.watch.until) return;
    if (this.#reader.position === sending.watch.position) {
      this.#reader.interrupt();
      this.#silence.next();
    }
    sending.watch = this.#watch();
    if (isLate) this.end({ status: "deadline" });
  }

  /** Settles the record in flight, if there is one. */
  end(result: SendResult): void {
    const sending = this.#sending;
    this.#sending = undefined;
    sending?.settle(result);
  }

  #watch(): Sending["watch"] {
    return {
      position: this.#reader.position,
      until: this.#context.world.timers.now() + this.#silence.delayMs,
    };
  }

  #append(sending: Sending): void {
    const { options, world, stopping } = this.#context;
    sending.appendAt = world.timers.now() + this.#silence.delayMs;
    const append = async () => options.backend.append(sending.bytes);
    const onFailure = (error: unknown): void => {
      // An idle follower appends nothing more, so it would report a late failure indefinitely.
      if (!this.isIdle) this.#context.failures.onFailure("append()", error);
      if (sending === this.#sending) sending.appendAt = world.timers.now() + this.#retry.next();
    };
    append()
      .then((position) => this.#onAppended(sending, position), onFailure)
      .catch((error) => stopping.abort(error));
  }

  #onAppended(sending: Sending, position: number): void {
    checkPosition("append", position);
    if (position <= sending.after) {
      if (this.#reader.isMatched) this.#context.tail = "lost";
      throw createChangedLogError(
        `a new entry received position ${position}, although the log had reached position ${sending.after}. ${MOVE_ADVICE}`,
      );
    }
    sending.appendAt = Number.POSITIVE_INFINITY;
    this.appendedAt = position;
    this.#context.failures.onSuccess("append()");
    this.#reader.wake();
  }
}
