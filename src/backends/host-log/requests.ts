/** The proposals and barriers that wait for this node's next record. */
import type { ProposalOutcome } from "../../log.ts";
import type { Context } from "./context.ts";
import { OVERHEAD_BYTES } from "./record.ts";

export interface Proposal {
  readonly command: Uint8Array;
  readonly settle: (outcome: ProposalOutcome) => void;
}

export type Barrier = PromiseWithResolvers<void>;

const WAITING_MAX = { count: 16_384, bytes: 64 * 1024 * 1024 };

export class Requests {
  readonly #context: Context;
  readonly #proposals = new Set<Proposal>();
  #bytes = 0;
  /** The barrier that all callers share until the next record is sent. */
  #barrier: Barrier | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  get isEmpty(): boolean {
    return this.#proposals.size === 0 && this.#barrier === undefined;
  }

  addProposal(given: Uint8Array, signal: AbortSignal | undefined): Promise<ProposalOutcome> {
    const max = this.#roomBytes - OVERHEAD_BYTES.command;
    if (given.length > max) {
      const detail = `the command has ${given.length} bytes, but maxEntryBytes allows ${max}`;
      return Promise.resolve({ type: "not-applied", reason: "too-large", detail });
    }
    if (this.#proposals.size >= WAITING_MAX.count || this.#bytes >= WAITING_MAX.bytes) {
      return Promise.resolve({ type: "not-applied", reason: "overloaded" });
    }
    const { promise, resolve: settle } = Promise.withResolvers<ProposalOutcome>();
    const proposal = { command: new Uint8Array(given), settle };
    this.#proposals.add(proposal);
    this.#bytes += given.length;
    if (signal === undefined) return promise;
    const forget = this.#context.aborts.on(signal, () =>
      settle({ type: this.#remove(proposal) ? "not-applied" : "unknown", reason: "aborted" }),
    );
    return promise.finally(forget);
  }

  addBarrier(): Promise<void> {
    this.#barrier ??= Promise.withResolvers<void>();
    return this.#barrier.promise;
  }

  /** Removes the oldest proposals that fit into one record. */
  takeProposals(): readonly Proposal[] {
    const taken: Proposal[] = [];
    let room = this.#roomBytes;
    for (const proposal of this.#proposals) {
      room -= proposal.command.length + OVERHEAD_BYTES.command;
      if (room < 0) break;
      this.#remove(proposal);
      taken.push(proposal);
    }
    return taken;
  }

  takeBarrier(): Barrier | undefined {
    const barrier = this.#barrier;
    this.#barrier = undefined;
    return barrier;
  }

  refuseProposals(outcome: ProposalOutcome): void {
    for (const proposal of this.#proposals) {
      this.#remove(proposal);
      proposal.settle(outcome);
    }
  }

  get #roomBytes(): number {
    return this.#context.options.maxEntryBytes - OVERHEAD_BYTES.record;
  }

  #remove(proposal: Proposal): boolean {
    const wasWaiting = this.#proposals.delete(proposal);
    if (wasWaiting) this.#bytes -= proposal.command.length;
    return wasWaiting;
  }
}
