import type { Epoch } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { DiskReadings } from "../../base/measures.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import type {
  ConfirmOptions,
  ConsensusDriver,
  FencedStore,
  OracleView,
  ServedLeadership,
  Submitted,
} from "../driver.ts";
import { isClaimCommand } from "../rules/codec.ts";
import type { OracleCommand } from "../rules/command.ts";
import { OracleMachine, type Transaction } from "../rules/machine.ts";
import { type OracleChange, OracleTables } from "../rules/state.ts";
import type { StoreStatus } from "../store-status.ts";
import { LeaderChecks } from "./leader-checks.ts";

/** The default maximum number of queued commands. */
const QUEUE_MAX = 16_384;
/** No more commands are added to a commit once its commands have made this many changes. */
const BATCH_CHANGES = 8_192;

/** The options of {@link storeDriver}. */
export interface StoreDriverOptions {
  /**
   * The maximum number of queued commands. Further commands are refused as overloaded.
   * @defaultValue 16384
   */
  readonly queueMax?: number | undefined;
}

/**
 * Creates a driver on a `FencedStore`. It uses group commit: commands that arrive while a commit is
 * in flight are executed together and stored by the next commit, so many callers share one flush
 * without a timer. `view()` reflects a change only after its commit has returned.
 */
export function storeDriver(store: FencedStore, options: StoreDriverOptions = {}): ConsensusDriver {
  warnOfUnknownOptions("storeDriver", options, { queueMax: true });
  return new StoreDriver(store, options.queueMax ?? QUEUE_MAX);
}

/**
 * The result of `open` for a store that already has its state in tables. The driver adopts the
 * tables and applies each commit to them, so that a large state is not held in memory twice.
 */
export class HandedOver implements Iterable<OracleChange> {
  readonly tables: OracleTables;

  constructor(tables: OracleTables) {
    this.tables = tables;
  }

  [Symbol.iterator](): Iterator<OracleChange> {
    return this.tables.capture()[Symbol.iterator]();
  }
}

/**
 * A command, or a check that `epoch` still leads. Any successful commit that begins after a check
 * was queued confirms it.
 */
type Waiting =
  | {
      readonly type: "command";
      readonly command: OracleCommand;
      settle(submitted: Submitted): void;
    }
  | { readonly type: "check"; readonly epoch: Epoch; settle(leads: boolean): void };

class StoreDriver implements ConsensusDriver {
  readonly claims: boolean;
  readonly #store: FencedStore;
  readonly #queueMax: number;
  #queue: Waiting[] = [];
  #working: Promise<void> | undefined;
  /** This node's epoch as last reported by the store, or `undefined` if it is not the leader. */
  #epoch: Epoch | undefined;
  /**
   * The state that was read after the fence was raised to `epoch`. Dropped whenever it may differ
   * from what the store holds.
   */
  #opened: { readonly epoch: Epoch; readonly machine: OracleMachine } | undefined;
  /**
   * The state that `view()` returns. It is retained while the store is being reopened, so that
   * readers never see an older state after a newer one.
   */
  #published = new OracleTables();
  /** Applies the last commit to the state. It is deferred, but always runs before a read. */
  #publish: (() => void) | undefined;
  /** The queued leadership check. Calls to `confirm` share it until a commit begins. */
  #proof: { readonly epoch: Epoch; readonly answer: Promise<boolean> } | undefined;
  /** Present if the store can confirm leadership concurrently with its commits. */
  readonly #leaderChecks: LeaderChecks | undefined;
  #subscribed = false;
  #closing: Promise<void> | undefined;
  /** Set once the store has failed permanently. */
  #failure: Error | undefined;
  /** Wakes the subscriber, which then finds the reason in `#failure` or its signal. */
  #interrupt: (() => void) | undefined;

  constructor(store: FencedStore, queueMax: number) {
    this.#store = store;
    this.claims = store.claims === true;
    this.#queueMax = queueMax;
    if (store.confirm !== undefined)
      this.#leaderChecks = new LeaderChecks(
        async (epoch) => store.confirm?.(epoch),
        (epoch) => this.#proveByCommit(epoch),
      );
  }

  async *leadership({
    signal,
  }: {
    readonly signal?: AbortSignal | undefined;
  } = {}): AsyncGenerator<ServedLeadership, void, void> {
    if (this.#subscribed)
      throw new OracleError(
        "TSO_ALREADY_SUBSCRIBED",
        "another server is already using this driver: create a separate driver for each server",
      );
    this.#subscribed = true;
    const leaving = new AbortController();
    const events = this.#store.leadership({ signal: leaving.signal })[Symbol.asyncIterator]();
    const end = (): void => this.#interrupt?.();
    signal?.addEventListener("abort", end);
    try {
      for (;;) {
        const event = await this.#nextEvent(events, signal);
        if (event?.done !== false) return;
        this.#epoch = event.value.role === "leader" ? event.value.epoch : undefined;
        yield event.value;
      }
    } finally {
      signal?.removeEventListener("abort", end);
      this.#epoch = undefined;
      this.#subscribed = false;
      // `return` alone would wait for the next event, and the store would keep leading until then.
      leaving.abort();
      // Neither awaited nor checked: a store that hangs must not keep its server from closing.
      void Promise.resolve(events.return?.()).catch(() => undefined);
    }
  }

  /**
   * Returns the store's next event, or `undefined` once the subscriber has left.
   * @throws The store's fatal error.
   */
  async #nextEvent(
    events: AsyncIterator<ServedLeadership>,
    signal: AbortSignal | undefined,
  ): Promise<IteratorResult<ServedLeadership> | undefined> {
    const interrupted = new Promise<undefined>((resolve) => {
      this.#interrupt = () => resolve(undefined);
      if (signal?.aborted === true || this.#failure !== undefined) resolve(undefined);
    });
    const event = await Promise.race([events.next(), interrupted]);
    if (this.#failure !== undefined) throw this.#failure;
    return event;
  }

  submit(command: OracleCommand): Promise<Submitted> {
    if (this.#closing !== undefined)
      return Promise.resolve({ type: "not-applied", reason: "closed" });
    if (!this.claims && isClaimCommand(command))
      return Promise.resolve({
        type: "not-applied",
        reason: "unavailable",
        detail: "this store cannot keep claims",
      });
    if (this.#queue.length >= this.#queueMax) {
      return Promise.resolve({
        type: "not-applied",
        reason: "overloaded",
        detail: `${this.#queue.length} commands wait (limit ${this.#queueMax})`,
      });
    }
    return new Promise((settle) => this.#enqueue({ type: "command", command, settle }));
  }

  confirm(epoch: Epoch, { view = false }: ConfirmOptions = {}): Promise<boolean> {
    if (this.#epoch !== epoch || this.#failure !== undefined || this.#closing !== undefined)
      return Promise.resolve(false);
    // An exclusive store's lock proves leadership, but the state may not have been read yet.
    const isRead = this.#opened?.epoch === epoch;
    if (this.#store.exclusive === true && (!view || isRead)) return Promise.resolve(true);
    if (this.#leaderChecks !== undefined && isRead) return this.#leaderChecks.check(epoch);
    return this.#proveByCommit(epoch);
  }

  #proveByCommit(epoch: Epoch): Promise<boolean> {
    if (this.#proof?.epoch !== epoch) {
      this.#proof = {
        epoch,
        answer: new Promise((settle) => this.#enqueue({ type: "check", epoch, settle })),
      };
    }
    return this.#proof.answer;
  }

  view(): OracleView {
    this.#publish?.();
    return this.#published;
  }

  /** A store holds changes instead of commands, so no member has to support a command format. */
  readonly membersWithoutFormat = (): readonly NodeId[] => [];
  readonly notReading = this.membersWithoutFormat;

  disk(): DiskReadings | undefined {
    return this.#store.disk?.();
  }

  storeStatus(): StoreStatus | undefined {
    return this.#store.status?.();
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      await this.#working;
      await this.#store.close();
    })();
    return this.#closing;
  }

  #enqueue(waiting: Waiting): void {
    this.#queue.push(waiting);
    this.#working ??= this.#work();
  }

  /** Processes the queue until it is empty: one batch and one commit at a time. */
  async #work(): Promise<void> {
    await undefined; // commands submitted in the same event loop turn form one batch
    while (this.#queue.length > 0) {
      const waiting = this.#queue;
      this.#queue = [];
      // The commit that begins now cannot confirm leadership for later calls to `confirm`.
      this.#proof = undefined;
      try {
        await this.#process(waiting);
      } catch (error) {
        // Only a bug can throw here. The leadership subscriber receives the error, and every
        // waiting call receives an unknown outcome.
        this.#fail(error instanceof Error ? error : new Error(messageOf(error)));
        settleAll(waiting.splice(0), {
          type: "unknown",
          reason: "storage",
          detail: messageOf(error),
        });
      }
    }
    this.#working = undefined;
  }

  async #process(waiting: Waiting[]): Promise<void> {
    const epoch = this.#epoch;
    if (this.#failure !== undefined) return settleAll(waiting, storageFailed(this.#failure));
    if (epoch === undefined)
      return settleAll(waiting, { type: "not-applied", reason: "not-leader" });
    const machine = await this.#openedMachine(epoch);
    if (!(machine instanceof OracleMachine)) return settleAll(waiting, machine);
    while (waiting.length > 0) await this.#commitBatch(machine, epoch, waiting);
  }

  /**
   * Executes as many commands as fit in one commit, commits them, and responds to the callers.
   * Removes those commands from `waiting`.
   */
  async #commitBatch(machine: OracleMachine, epoch: Epoch, waiting: Waiting[]): Promise<void> {
    this.#publish?.();
    const transaction = machine.begin({ epoch });
    const batch: Waiting[] = [];
    const answers: (() => void)[] = [];
    const size = new BatchSize(transaction, this.#store.batchBytes);
    for (const next of waiting) {
      if (size.isReached()) break;
      batch.push(next);
      if (next.type === "check") {
        answers.push(() => next.settle(next.epoch === epoch));
      } else {
        const outcome = transaction.apply(next.command);
        answers.push(() =>
          next.settle(outcome.type === "fenced" ? outcome : { type: "applied", outcome }),
        );
      }
    }
    waiting.splice(0, batch.length);
    // A batch without changes may be answered from memory only if no other process can have changed
    // the store.
    const isProven = this.#leaderChecks?.beginCommit(epoch);
    const mustCommit = transaction.changes.length > 0 || this.#store.exclusive !== true;
    const committed = mustCommit ? await this.#commit(transaction.changes, epoch) : "committed";
    if (committed === "committed") {
      if (mustCommit) isProven?.();
      const publish = (): void => {
        if (this.#publish !== publish) return;
        this.#publish = undefined;
        transaction.commit();
      };
      this.#publish = publish;
      setImmediate(publish); // deferred, so that the responses are sent first
      for (const answer of answers) answer();
      return;
    }
    transaction.abandon();
    if (committed.type === "not-applied") return settleAll(batch, committed);
    this.#opened = undefined; // the contents of the store are unknown now
    settleAll(batch, committed);
    settleAll(
      waiting.splice(0),
      committed.type === "fenced"
        ? committed
        : { type: "not-applied", reason: "unavailable", detail: committed.detail },
    );
  }

  async #commit(
    changes: readonly OracleChange[],
    epoch: Epoch,
  ): Promise<"committed" | Exclude<Submitted, { type: "applied" }>> {
    try {
      const committed = await this.#store.commit(changes, epoch);
      if (committed === "committed") return committed;
      return typeof committed === "object"
        ? { type: "not-applied", reason: "unavailable", detail: committed.notApplied }
        : { type: "fenced" };
    } catch (error) {
      this.#failIfFinal(error);
      return {
        type: "unknown",
        reason: this.#failure === undefined ? "unavailable" : "storage",
        detail: messageOf(error),
      };
    }
  }

  /** Raises the store's fence to this epoch and reads the state, unless it is already open. */
  async #openedMachine(epoch: Epoch): Promise<OracleMachine | Submitted> {
    if (this.#opened?.epoch === epoch) return this.#opened.machine;
    this.#opened = undefined;
    try {
      const state = await this.#store.open(epoch);
      const tables = tablesOf(state);
      const machine = new OracleMachine(tables);
      this.#opened = { epoch, machine };
      this.#published = tables;
      return machine;
    } catch (error) {
      if (error instanceof OracleError && error.code === "TSO_FENCED") return { type: "fenced" };
      this.#failIfFinal(error);
      return this.#failure === undefined
        ? { type: "not-applied", reason: "unavailable", detail: messageOf(error) }
        : storageFailed(this.#failure);
    }
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#interrupt?.();
  }

  #failIfFinal(error: unknown): void {
    if (isFinal(error)) this.#fail(error);
  }
}

/** Detects when a commit has reached its size limit. */
class BatchSize {
  readonly #transaction: Transaction;
  readonly #bytesMax: number;
  #counted = 0;
  #bytes = 0;

  constructor(transaction: Transaction, bytesMax = Number.POSITIVE_INFINITY) {
    this.#transaction = transaction;
    this.#bytesMax = bytesMax;
  }

  isReached(): boolean {
    if (this.#transaction.made() >= BATCH_CHANGES) return true;
    if (this.#bytesMax === Number.POSITIVE_INFINITY) return false;
    const { changes } = this.#transaction;
    for (; this.#counted < changes.length; this.#counted++)
      this.#bytes += bytesOf(changes[this.#counted]);
    return this.#bytes >= this.#bytesMax;
  }
}

/** Estimates the number of bytes that a store writes for a change. */
function bytesOf(change: OracleChange | undefined): number {
  const text =
    change?.type === "sequence"
      ? 2 * change.key.length
      : change?.type === "lease"
        ? change.lease.holder.length
        : 0;
  return 100 + text;
}

function tablesOf(state: Iterable<OracleChange>): OracleTables {
  if (state instanceof HandedOver) return state.tables;
  const tables = new OracleTables();
  for (const change of state) tables.change(change);
  return tables;
}

function isFinal(error: unknown): error is OracleError {
  return (
    error instanceof OracleError &&
    (error.code === "TSO_STORAGE" ||
      error.code === "TSO_WRONG_FORMAT" ||
      error.code === "TSO_LOCKED")
  );
}

/**
 * Reports `unavailable` although this store has failed permanently, because the command may succeed
 * on another node, or on this one after a restart.
 */
function storageFailed(failure: Error): Submitted {
  return { type: "not-applied", reason: "unavailable", detail: failure.message };
}

function settleAll(waiting: readonly Waiting[], submitted: Submitted): void {
  for (const next of waiting) {
    if (next.type === "check") next.settle(false);
    else next.settle(submitted);
  }
}
