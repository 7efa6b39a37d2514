/**
 * A log that an application already has, and the class that makes it a `ReplicatedLog`.
 *
 * `SharedLog` represents a log that all nodes can reach, such as a table, a stream or a file. It is
 * totally ordered and fenced by terms: only the node that began the newest term can append. This
 * log is in memory, so it is not durable. `LogNode` is the part to copy. To support claims, add
 * `membersWithoutFormat` to it: see `docs/guides/piggybacking.md`.
 */
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import {
  type Epoch,
  epoch,
  type Leadership,
  type NodeId,
  OracleError,
  type ProposalOutcome,
  type ReplicatedLog,
  type Slot,
  type StateMachine,
} from "tsoracle";

interface Line {
  readonly term: bigint;
  readonly node: number;
  /** A unique ID by which the writer recognises its line. */
  readonly id: string;
  /** Absent in the line that begins a term. */
  readonly command?: Uint8Array;
}

export class SharedLog {
  readonly #lines: Line[] = [];
  readonly #events = new EventEmitter().setMaxListeners(0);

  /** Begins a term. From now on nothing is appended under an earlier one. */
  async begin(node: number, id: string): Promise<void> {
    this.#push({ term: this.#term + 1n, node, id });
  }

  /** Returns false if a later term has begun: the line is not in the log and never will be. */
  async append(line: Line): Promise<boolean> {
    if (line.term !== this.#term) return false;
    this.#push(line);
    return true;
  }

  async end(): Promise<{ readonly term: bigint; readonly lines: number }> {
    return { term: this.#term, lines: this.#lines.length };
  }

  /** Returns all lines after the first `count`. Waits until there is at least one. */
  async read(count: number): Promise<readonly Line[]> {
    while (this.#lines.length <= count) await once(this.#events, "line");
    return this.#lines.slice(count);
  }

  get #term(): bigint {
    return this.#lines.at(-1)?.term ?? 0n;
  }

  #push(line: Line): void {
    this.#lines.push(line);
    this.#events.emit("line");
  }
}

export interface LogNodeOptions {
  readonly node: number;
  readonly log: SharedLog;
  readonly machine: StateMachine;
}

type WaitOptions = { readonly signal?: AbortSignal | undefined };

export class LogNode implements ReplicatedLog {
  /** Rejects if the state machine throws. The node has then stopped, and should exit. */
  readonly done: Promise<void>;
  readonly #options: LogNodeOptions;
  /** Identifies this start. After a restart, a node no longer leads the term that it had begun. */
  readonly #start = randomUUID();
  /** Pending proposals, by the ID of their line. */
  readonly #open = new Map<string, (outcome: ProposalOutcome) => void>();
  readonly #events = new EventEmitter().setMaxListeners(0);
  #leadership: Leadership = { role: "unknown" };
  #applied = 0;
  #isClosed = false;

  constructor(options: LogNodeOptions) {
    this.#options = options;
    this.done = this.#follow().finally(() => this.close());
    this.done.catch(() => undefined); // an application that does not await it must not crash
  }

  /**
   * Makes this node the leader. The application decides when, for example with a lock or an
   * election. The log ensures that there is only one leader at a time.
   */
  async lead(): Promise<void> {
    await this.#options.log.begin(this.#options.node, this.#start);
  }

  async propose(
    command: Uint8Array,
    { epoch: required, signal }: Parameters<ReplicatedLog["propose"]>[1] = {},
  ): Promise<ProposalOutcome> {
    if (!(command instanceof Uint8Array)) {
      throw new OracleError("TSO_INVALID_ARGUMENT", "a command must be a Uint8Array");
    }
    if (this.#isClosed) return { type: "not-applied", reason: "closed" };
    if (signal?.aborted === true) return { type: "not-applied", reason: "aborted" };
    const leadership = this.#leadership;
    if (leadership.role === "unknown") return { type: "not-applied", reason: "not-leader" };
    if (leadership.role === "follower") {
      return { type: "not-applied", reason: "not-leader", leader: leadership.leader?.node };
    }
    if (required !== undefined && required !== leadership.epoch) {
      return { type: "not-applied", reason: "epoch-differs" };
    }

    const id = randomUUID();
    const { node, log } = this.#options;
    const outcome = new Promise<ProposalOutcome>((resolve) => this.#open.set(id, resolve));
    const settle = (settled: ProposalOutcome): void => this.#open.get(id)?.(settled);
    // the line may be in the log already
    const abort = (): void => settle({ type: "unknown", reason: "aborted" });
    signal?.addEventListener("abort", abort);
    log.append({ term: leadership.epoch, node, id, command: new Uint8Array(command) }).then(
      (isAppended) => isAppended || settle({ type: "not-applied", reason: "not-leader" }),
      () => settle({ type: "unknown", reason: "deadline" }), // the append may have succeeded
    );
    return outcome.finally(() => {
      this.#open.delete(id);
      signal?.removeEventListener("abort", abort);
    });
  }

  async barrier({ signal }: WaitOptions = {}): Promise<void> {
    signal?.throwIfAborted();
    const { lines } = await this.#options.log.end(); // this node's own position may be stale
    while (!this.#isClosed && this.#applied < lines) {
      await once(this.#events, "change", { signal }).catch(() => signal?.throwIfAborted());
    }
    if (this.#isClosed) throw new OracleError("TSO_CLOSED", "this node has stopped");
  }

  async confirm(required: Epoch): Promise<boolean> {
    // query the log for each call: a later term may have begun since an earlier response
    const end = await this.#options.log.end().catch(() => undefined);
    const own = this.#leadership;
    return (
      end?.term === required && own.role === "leader" && own.epoch === required && !this.#isClosed
    );
  }

  async *leadership({ signal }: WaitOptions = {}): AsyncGenerator<Leadership> {
    let latest: Leadership | undefined;
    while (signal?.aborted !== true && !this.#isClosed) {
      if (latest === this.#leadership) {
        await once(this.#events, "change", { signal }).catch(() => undefined); // aborted
        continue;
      }
      latest = this.#leadership;
      yield latest;
    }
  }

  /** Settles pending proposals as unknown, because they may already be in the log. */
  close(): void {
    this.#isClosed = true;
    for (const settle of this.#open.values()) settle({ type: "unknown", reason: "closed" });
    this.#events.emit("change");
  }

  async #follow(): Promise<void> {
    while (!this.#isClosed) {
      for (const line of await this.#options.log.read(this.#applied)) {
        if (this.#isClosed) return;
        this.#apply(line);
        this.#events.emit("change");
      }
    }
  }

  /** Applies the next line. Terms begin here, so a new leader has applied all earlier lines. */
  #apply({ term, node, id, command }: Line): void {
    const at = { slot: (this.#applied + 1) as Slot, epoch: epoch(term) };
    if (command === undefined) {
      if (id === this.#start) {
        this.#leadership = { role: "leader", epoch: at.epoch };
      } else if (node === this.#options.node) {
        this.#leadership = { role: "unknown" }; // before a restart
      } else {
        this.#leadership = { role: "follower", leader: { node: node as NodeId, epoch: at.epoch } };
      }
    } else {
      const result = this.#options.machine.apply(command, { ...at, earlier: [] });
      if (!(result instanceof Uint8Array)) throw new TypeError("apply must return a Uint8Array");
      this.#open.get(id)?.({ type: "applied", ...at, result });
    }
    this.#applied += 1;
  }
}
