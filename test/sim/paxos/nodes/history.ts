/** What all nodes have applied and told their callers. */
import assert from "node:assert/strict";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import type { ProposalOutcome } from "../../../../src/log.ts";

export interface Applied {
  readonly command: string;
  readonly slot: number;
  readonly epoch: Epoch;
}

export interface Proposal {
  readonly epoch: Epoch | undefined;
  outcome?: ProposalOutcome;
  /** The index of the command in `History.applied`. */
  index?: number;
}

export class History {
  readonly applied: Applied[] = [];
  readonly proposals = new Map<string, Proposal>();
  readonly reached = new Set<string>();
  /** When each reply was last sent, as a value of `stamp`. */
  readonly repliedAt = new Map<string, number>();
  /** The highest epoch under which a node has reported that it leads. */
  newestEpoch = 0n;
  /** A lower bound on the number of voters in any configuration so far. */
  fewestVoters: number;
  readonly #epochs = new Set<Epoch>();
  readonly #violations: unknown[] = [];
  #events = 0;

  constructor(voters: number) {
    this.fewestVoters = voters;
  }

  /** Orders events, including those at the same virtual time. */
  stamp(): number {
    return ++this.#events;
  }

  readonly report = (violation: unknown): void => void this.#violations.push(violation);

  /** Runs assertions within a node's callback, where the node would catch their errors. */
  check(assertions: () => void): void {
    try {
      assertions();
    } catch (error) {
      this.report(error);
    }
  }

  throwIfViolated(): void {
    if (this.#violations.length > 0) throw this.#violations[0];
  }

  commandsThrough(slot: number): readonly string[] {
    return this.applied.filter((each) => each.slot <= slot).map(({ command }) => command);
  }

  onApplied(index: number, entry: Applied): void {
    if (index < this.applied.length) {
      return assert.deepEqual(entry, this.applied[index], "all nodes apply the same entries");
    }
    const proposal = this.proposals.get(entry.command);
    assert(proposal !== undefined, "an applied command was proposed");
    assert(proposal.index === undefined, "a command is applied once");
    assert(proposal.outcome?.type !== "not-applied", "a refused command is never applied");
    assert((proposal.epoch ?? entry.epoch) === entry.epoch, "a fenced command keeps its epoch");
    assert(entry.epoch >= this.newestEpoch, "a leader has applied all entries of earlier leaders");
    assert(entry.slot > (this.applied.at(-1)?.slot ?? 0), "slots increase");
    if (proposal.outcome?.type === "unknown") {
      this.reached.add(`applied late: ${proposal.outcome.reason}`);
    }
    proposal.index = index;
    this.applied.push(entry);
  }

  /** @param count the number of commands that the leader has applied */
  onLeader(epoch: Epoch, count: number): void {
    assert(!this.#epochs.has(epoch), "each leadership has a new epoch");
    const missing = this.applied[count]?.epoch ?? epoch;
    assert(missing >= epoch, "a leader has applied all entries of earlier leaders");
    this.#epochs.add(epoch);
    if (epoch > this.newestEpoch) this.newestEpoch = epoch;
  }
}
