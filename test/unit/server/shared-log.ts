/**
 * A log for the nodes of a `SharedWorld`. It uses the freedoms that a store does not have: an entry
 * can be decided after its outcome was reported as unknown, a confirmation can overtake an entry,
 * and a node's machine lags until a barrier or one of its own entries makes it catch up.
 */
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import type { AppliedAt, Leadership, ProposalOutcome, ReplicatedLog } from "../../../src/log.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { SharedProcess, SharedRow } from "../../support/oracle/shared-store.ts";

export type LogFailure = Exclude<ProposalOutcome, { type: "applied" }>;
export type UnknownOutcome = Extract<ProposalOutcome, { type: "unknown" }>;

export interface DecidedEntry {
  readonly command: Uint8Array;
  readonly at: AppliedAt;
}

interface SharedLogParts {
  /** Its tables hold the state after the last decided entry. */
  readonly row: SharedRow;
  readonly decided: DecidedEntry[];
  /** Supplies the node's role. Its commit faults apply to entries, and its open faults to barriers. */
  readonly process: SharedProcess;
  /** The outcome of an entry that fails. */
  readonly failure: LogFailure;
  /** The outcome of an entry whose answer is lost or late. */
  readonly unknown: UnknownOutcome;
  /** Waits for an answer to travel, and returns whether it arrived. */
  readonly deliver: () => Promise<boolean>;
}

export class SharedLog implements ReplicatedLog {
  readonly machine = new OracleMachine();
  readonly membersWithoutFormat = () => [];
  readonly #parts: SharedLogParts;
  readonly #proposers: ((outcome: ProposalOutcome) => void)[] = [];
  #lastProposal: Promise<void> = Promise.resolve();
  #appliedThrough = 0;

  constructor(parts: SharedLogParts) {
    this.#parts = parts;
  }

  async propose(
    command: Uint8Array,
    options: { readonly epoch?: Epoch | undefined } = {},
  ): Promise<ProposalOutcome> {
    const epoch = this.#establishEpoch();
    if (epoch === undefined) return { type: "not-applied", reason: "not-leader" };
    if ((options.epoch ?? epoch) !== epoch) return { type: "not-applied", reason: "epoch-differs" };
    const { promise, resolve } = Promise.withResolvers<ProposalOutcome>();
    this.#proposers.push(resolve);
    this.#lastProposal = this.#lastProposal.then(() => this.#decide(command, epoch)).then(resolve);
    return promise;
  }

  /** Reports every unanswered proposal as unknown. Its entry stays in flight. */
  timeOut(): void {
    for (const resolve of this.#proposers.splice(0)) resolve(this.#parts.unknown);
  }

  async barrier(): Promise<void> {
    this.#establishEpoch();
    const { decided, process } = this.#parts;
    const through = decided.length;
    const fault = await process.openFaults.shift()?.();
    if (fault instanceof Error) throw fault;
    this.#applyThrough(through);
  }

  async confirm(epoch: Epoch): Promise<boolean> {
    const leads = this.#establishEpoch() === epoch && this.#parts.row.fence === epoch;
    return (await this.#parts.deliver()) && leads;
  }

  async *leadership(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncIterable<Leadership> {
    for await (const event of this.#parts.process.leadership(options)) {
      yield event.role === "leader" ? event : { role: event.role };
    }
  }

  /** Returns the epoch in which this node believes that it leads, and fences all earlier ones. */
  #establishEpoch(): Epoch | undefined {
    const { row, process } = this.#parts;
    const leadership = process.watched.value;
    if (leadership.role !== "leader") return undefined;
    if (leadership.epoch > row.fence) row.fence = leadership.epoch;
    return leadership.epoch;
  }

  async #decide(command: Uint8Array, epoch: Epoch): Promise<ProposalOutcome> {
    const { row, decided, process, failure, unknown, deliver } = this.#parts;
    const fault = await process.faults.shift()?.();
    if (fault instanceof Error) return failure;
    if (fault === "fenced" || epoch !== row.fence) {
      return { type: "not-applied", reason: "superseded" };
    }
    const at = { slot: slot(decided.length + 1), epoch, earlier: [] };
    decided.push({ command, at });
    const result = new OracleMachine(row.tables).apply(command, at);
    if (fault === "stored" || !(await deliver())) return unknown;
    this.#applyThrough(at.slot);
    return { type: "applied", slot: at.slot, epoch, result };
  }

  #applyThrough(through: number): void {
    for (const { command, at } of this.#parts.decided.slice(this.#appliedThrough, through)) {
      this.machine.apply(command, at);
      this.#appliedThrough = at.slot;
    }
  }
}
