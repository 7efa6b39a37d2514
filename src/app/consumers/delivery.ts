/** Delivers the changes of one consumer, for as long as this node owns its cursor. */

import { Backoff } from "../../base/backoff.ts";
import { OracleError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { CallLimits } from "../../client/limits.ts";
import type { HeldLease } from "../../client/with-lease.ts";
import type { RunInContext } from "../../context.ts";
import type { CursorInput, Progress, StoredConsumer } from "../../machine/built-ins/cursors.ts";
import { findHead, findOldest, formatCursor, hasCursor, parseCursor } from "../../machine/feed.ts";
import { isBeforeRestore } from "../../machine/origins.ts";
import { describeThrown } from "../../machine/transaction.ts";
import type { Timers } from "../../timers.ts";
import type { Reads } from "../calls/reads.ts";
import { followFeed, isMigration, toChange } from "../feed/changes.ts";
import { openScan } from "../feed/scan.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import type { ConsumeOptions, ConsumerContext, ConsumerHandler } from "./options.ts";

export interface DeliveryParts {
  readonly machine: DefinedMachine;
  readonly reads: Reads;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly deadlineMs: number;
  /** A signal that is aborted once the node can make no more calls. */
  readonly stopped: AbortSignal;
  readonly call: (input: CursorInput) => Promise<unknown>;
}

export interface Subscription {
  readonly name: string;
  readonly handler: ConsumerHandler;
  readonly options: ConsumeOptions;
  readonly runAsCaller: RunInContext;
}

/** The pause between two writes of the cursor, in ms. A crash repeats the changes of that time. */
const SAVE_MS = 250;
/** The pause after a failure. */
const RETRY = { baseMs: 100, maxMs: 30_000 };
const ERROR_LENGTH_MAX = 500;

export class Delivery {
  readonly #parts: DeliveryParts;
  readonly #subscription: Subscription;
  readonly #lease: HeldLease;
  readonly #ownerToken: bigint;
  readonly #ended = new AbortController();
  readonly #context: ConsumerContext = Object.freeze({ signal: this.#ended.signal });
  readonly #limits: CallLimits;
  #progress: Progress;
  #saved: Progress;
  #hasRebuilt = false;
  readonly #backoff = new Backoff(RETRY);

  constructor(
    parts: DeliveryParts,
    subscription: Subscription,
    lease: HeldLease,
    acquired: StoredConsumer,
  ) {
    this.#parts = parts;
    this.#subscription = subscription;
    this.#lease = lease;
    this.#ownerToken = acquired.claim;
    this.#limits = { deadlineMs: parts.deadlineMs, signal: this.#ended.signal };
    this.#progress = acquired;
    this.#saved = acquired;
  }

  /**
   * Delivers changes until the lease ends. The cursor is saved concurrently, so the handler never
   * waits for it.
   */
  async run(): Promise<void> {
    const { timers, stopped } = this.#parts;
    const { signal } = this.#lease;
    if (signal.aborted) return;
    signal.addEventListener("abort", () => this.#end(signal.reason), { once: true });
    const delivered = new AbortController();
    const delivery = this.#keepDelivering().finally(() => delivered.abort());
    for (let isLast = false; !isLast && !stopped.aborted; ) {
      await timers.wait(SAVE_MS, delivered.signal);
      isLast = delivered.signal.aborted;
      if (this.#progress !== this.#saved && !stopped.aborted) await this.#save();
    }
    await delivery;
  }

  #end(reason: unknown): void {
    this.#subscription.runAsCaller(() => this.#ended.abort(reason));
  }

  async #save(): Promise<void> {
    const progress = this.#progress;
    const { name } = this.#subscription;
    try {
      await this.#parts.call({ ...progress, type: "save", name, claim: this.#ownerToken });
      this.#saved = progress;
    } catch (error) {
      // Any other failure is retried with the next save.
      if (!(error instanceof OracleError) || error.refusal?.code !== "fenced") return;
      this.#saved = progress;
      this.#end(new OracleError("TSO_LEASE_LOST", `consumer ${name}: ${error.detail}`));
    }
  }

  async #keepDelivering(): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      try {
        await this.#deliver();
      } catch (thrown) {
        if (signal.aborted) return;
        const error = describeThrown(thrown).slice(0, ERROR_LENGTH_MAX).toWellFormed();
        if (error !== this.#progress.error) this.#progress = { ...this.#progress, error };
        const delayMs = this.#backoff.next();
        this.#log("warn", "consumer-failed", `retries in ${delayMs} ms: ${error}`);
        await this.#parts.timers.wait(delayMs, signal);
      }
    }
  }

  /**
   * Passes changes to the handler. Returns at the end of the delivery, or after the cursor has
   * moved other than by a change.
   */
  async #deliver(): Promise<void> {
    const { machine, reads } = this.#parts;
    const { name, handler, options } = this.#subscription;
    const { cursor } = this.#progress;
    const after = parseCursor(cursor);
    // This replica has applied the acquisition of the cursor, so it is not behind it.
    const { rows } = machine.openFeed();
    if (after === undefined || !hasCursor(rows, after)) {
      if (options.rebuild !== undefined) return this.#rebuild();
      if (cursor === options.acceptLoss) {
        const oldest = formatCursor(findOldest(rows));
        this.#log("warn", "consumer-skipped", `skips the lost changes from ${cursor} to ${oldest}`);
        return this.#advance(oldest);
      }
    }
    // A copy may contain changes that a restore has discarded, which no cursor can show.
    if (
      options.rebuild !== undefined &&
      after !== undefined &&
      !this.#hasRebuilt &&
      isBeforeRestore(machine.state, name, after.position)
    ) {
      return this.#rebuild();
    }
    // Without a pending change, no success would clear an earlier error.
    if (cursor === formatCursor(findHead(rows)) && this.#progress.error !== undefined) {
      this.#advance(cursor);
    }
    for await (const item of followFeed(machine, reads, cursor, this.#limits)) {
      if (isMigration(item)) {
        if (options.rebuild !== undefined) return this.#rebuild();
        this.#log("info", "consumer-migrated", "continues after a migration");
      } else {
        await this.#invoke(() => handler(toChange(item, machine.definition), this.#context));
      }
      this.#advance(formatCursor(item.cursor));
    }
  }

  async #rebuild(): Promise<void> {
    const { machine, reads } = this.#parts;
    const open = () => openScan(machine, reads.createPace(this.#ended.signal));
    const scan = await reads.until(open, () => true, this.#limits);
    this.#log("info", "consumer-rebuilding", `rebuilds from a scan at ${scan.cursor}`);
    await this.#invoke(() => this.#subscription.options.rebuild?.(scan, this.#context));
    this.#hasRebuilt = true;
    this.#advance(scan.cursor);
  }

  /**
   * Runs a callback of the user if the lease is still held. After a pause of the process, the lease
   * may have expired before its signal says so.
   */
  #invoke(callback: () => unknown): unknown {
    this.#lease.assertHeld();
    this.#ended.signal.throwIfAborted();
    return this.#subscription.runAsCaller(callback);
  }

  #advance(cursor: string | undefined): void {
    this.#progress = { cursor, error: undefined };
    this.#backoff.reset();
  }

  #log(level: "info" | "warn", event: string, what: string): void {
    const { name: machine } = this.#parts.machine;
    const { name: consumer } = this.#subscription;
    const message = `consumer ${consumer} of machine ${machine} ${what}`;
    this.#parts.logger[level]({ event, machine, consumer }, message);
  }
}
