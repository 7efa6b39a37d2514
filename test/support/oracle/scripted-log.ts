/** A log whose answers the test controls. */
import { setImmediate as turnOver } from "node:timers/promises";
import { entryOutcomeCodec, frameCodec, type Part } from "../../../src/envelope/frame.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog } from "../../../src/log.ts";

type ProposeOptions = Parameters<ReplicatedLog["propose"]>[1];

interface Proposed {
  readonly parts: readonly Part[];
  readonly options: ProposeOptions;
  readonly answer: PromiseWithResolvers<ProposalOutcome>;
}

export class ScriptedLog implements ReplicatedLog {
  /** Every proposed entry, in order. */
  readonly proposed: Proposed[] = [];
  /** Barriers and confirmations that have no answer yet. */
  readonly reads: PromiseWithResolvers<boolean>[] = [];
  /** Channels that a member lacks. */
  readonly unknown = new Set<string>();
  #settled = 0;

  /** Entries that have no answer yet. */
  get open(): number {
    return this.proposed.length - this.#settled;
  }

  propose(entry: Uint8Array, options?: ProposeOptions): Promise<ProposalOutcome> {
    const answer = Promise.withResolvers<ProposalOutcome>();
    this.proposed.push({ parts: frameCodec.decode(entry), options, answer });
    return answer.promise;
  }

  /** Answers the oldest open entry: by default as applied, with its commands as results. */
  async settle(outcome?: ProposalOutcome): Promise<void> {
    const next = this.proposed[this.#settled];
    if (next === undefined) throw new Error("nothing is open");
    this.#settled += 1;
    const result = entryOutcomeCodec.encode({
      type: "applied",
      results: next.parts.map(({ command }) => command),
    });
    next.answer.resolve(
      outcome ?? { type: "applied", slot: slot(this.#settled), epoch: epoch(1n), result },
    );
    await turnOver();
  }

  async barrier(): Promise<void> {
    await this.confirm();
  }

  confirm(): Promise<boolean> {
    const read = Promise.withResolvers<boolean>();
    this.reads.push(read);
    return read.promise;
  }

  async *leadership(): AsyncGenerator<Leadership> {
    yield { role: "leader", epoch: epoch(1n) };
  }

  membersWithoutChannel(channel: string): readonly NodeId[] {
    return this.unknown.has(channel) ? [2 as NodeId] : [];
  }
}
