/** D4 and Q2: what a process tells its callers. The payload of a proposal is its request number. */
import type { Leadership } from "../../../../../src/log.ts";
import { epochOf, sameBallot } from "../../../../../src/paxos/core/model/ballot.ts";
import type { Actions, Settled } from "../../../../../src/paxos/turn/actions.ts";
import {
  ancestorAt,
  hasEntry,
  type LogNode,
} from "../../../../../src/testing/cluster/safety/log.ts";
import {
  ABORTED_THEN_DECIDED,
  LOST_TRACK,
  must,
  type Rules,
  type TurnRecord,
  type Watched,
} from "./watched.ts";

const DECODER = new TextDecoder();
const WAYS: Record<string, keyof typeof LOST_TRACK> = { snapshot: "covered", aborted: "aborted" };

export class OutcomeRules implements Rules {
  readonly #watched: Watched;
  /** The entry of each proposal that this process has appended. */
  readonly #appended = new Map<number, LogNode>();
  readonly #refused = new Set<number>();
  #reported: Leadership = { role: "unknown" };

  constructor(watched: Watched) {
    this.#watched = watched;
  }

  onTurn({ actions }: TurnRecord): void {
    const { settled, answered, changes = [], transfers = [], leadership } = actions;
    this.#checkAppended();
    this.#markLostTrack(actions);
    for (const each of settled) this.#checkSettled(each);
    for (const { id } of answered) this.#end(id);
    for (const { id } of changes) this.#end(id);
    // A leader with slow links also transfers without a request (T4).
    for (const { id } of transfers) if (id !== 0) this.#end(id);
    this.#checkLeadership(leadership);
    for (const each of settled) this.#noteAbort(each);
    this.#markDecidedAborts();
  }

  /** Checks the outcomes with which a process that stops ends its open proposals. */
  onStop(settled: readonly Settled[]): void {
    this.#markLostTrack({ settled });
    for (const each of settled) this.#checkSettled(each);
    for (const { input } of this.#watched.requests.values()) {
      must(input.type !== "propose", "a process that stops ends all its proposals (D4)");
    }
  }

  #end(id: number): void {
    must(this.#watched.requests.delete(id), "a request ends once (D4)");
  }

  #checkAppended(): void {
    const { state, history, before, requests, led } = this.#watched;
    const leader = led.at(-1);
    if (history.log === before.log || (leader !== before.role && leader !== state.role)) return;
    for (
      let entry = history.log;
      sameBallot(entry.origin, leader.ballot) && entry !== before.log;
      entry = entry.parent
    ) {
      if (entry.kind !== "app") continue;
      const id = Number(DECODER.decode(entry.payload));
      must(
        (this.#appended.get(id) ?? entry) === entry && !this.#refused.has(id),
        "a proposal is appended once, and not after its refusal (D4)",
      );
      this.#appended.set(id, entry);
      const input = requests.get(id)?.input;
      const epoch = input?.type === "propose" ? input.epoch : undefined;
      must(
        epoch === undefined || epoch === epochOf(entry.origin),
        "a proposal for one epoch is appended only in that epoch",
      );
    }
  }

  /** An `unknown` outcome claims nothing, under the limit of "Proposal outcomes are final". */
  #checkSettled({ id, outcome }: Settled): void {
    this.#end(id);
    if (outcome.type === "applied") {
      must(
        DECODER.decode(outcome.result) === `${id}`,
        "a caller gets the result of its own proposal (D4)",
      );
    } else if (outcome.type === "not-applied") {
      this.#refused.add(id);
      const entry = this.#appended.get(id);
      must(
        entry === undefined || this.#isKnownToBeLost(entry),
        "an appended proposal is reported as not applied only if the node's facts rule it out (D4)",
      );
    }
  }

  #isKnownToBeLost(entry: LogNode): boolean {
    const { history } = this.#watched;
    const through = Math.min(entry.slot, history.decidedThrough);
    return ancestorAt(entry, through) !== ancestorAt(history.log, through);
  }

  /** Notes what has happened to the open proposals of an earlier leadership. */
  #markLostTrack({ settled, installed }: Pick<Actions, "settled"> & Partial<Actions>): void {
    const { requests, state, cluster, before } = this.#watched;
    const { version } = state.configuration;
    const mark = (way: keyof typeof LOST_TRACK) => cluster.marks.add(LOST_TRACK[way]);
    for (const [id, arrival] of requests) {
      const entry = this.#appended.get(id);
      if (entry === undefined || sameBallot(entry.origin, cluster.chosen.tip.origin)) continue;
      const isAfterSnapshot = installed !== undefined && entry.slot > installed.slot;
      if (cluster.chosen.at(entry.slot) !== entry) {
        if (isAfterSnapshot) mark("replaced");
        continue;
      }
      if (isAfterSnapshot && !sameBallot(state.promised, entry.origin)) mark("inside");
      if (state.log.compactedThrough > before.image.compactedThrough) mark("compacted");
      if (version > arrival.version) mark("members");
      const outcome = settled.find((each) => each.id === id)?.outcome;
      if (outcome?.type === "applied") mark("leader");
      if (outcome?.type === "unknown") mark(WAYS[outcome.reason] ?? "stopped");
    }
  }

  /** An abort takes effect between two turns, so the log before this turn is the one that counts. */
  #noteAbort({ id, outcome }: Settled): void {
    if (outcome.type === "applied" || outcome.reason !== "aborted") return;
    const { before, cluster } = this.#watched;
    const entry = this.#appended.get(id);
    if (entry === undefined || hasEntry(before.log, entry)) return;
    if (cluster.chosen.at(entry.slot) === undefined) cluster.abortedAfterRemoval.add(entry);
  }

  /** `SafetyChecker` fails if such a proposal was reported as not applied. */
  #markDecidedAborts(): void {
    const { node, history, cluster } = this.#watched;
    for (const entry of cluster.abortedAfterRemoval) {
      if (entry.slot > history.decidedThrough) continue;
      cluster.abortedAfterRemoval.delete(entry);
      if (cluster.chosen.at(entry.slot) === entry && entry.origin.node !== node.id) {
        cluster.marks.add(ABORTED_THEN_DECIDED);
      }
    }
  }

  #checkLeadership(change: Leadership | undefined): void {
    const { turn, state, history } = this.#watched;
    this.#reported = change ?? this.#reported;
    if (this.#reported.role !== "leader") return;
    const { epoch } = this.#reported;
    must(
      state.role.type === "leader" && state.role.epoch === epoch,
      "a node reports the end of its leadership (Q2)",
    );
    if (change === undefined) return;
    must(
      epochOf(ancestorAt(history.log, turn.appliedThrough).origin) === epoch,
      "a node reports that it leads only after applying its start entry (Q2)",
    );
  }
}
