/** M2 to M6 and D2: which configuration a node uses, and when a leader may change it. */
import { isDeepStrictEqual } from "node:util";
import type { NodeId } from "../../../../../src/lib/base/ids.ts";
import { sameBallot } from "../../../../../src/paxos/core/model/ballot.ts";
import type { Configuration } from "../../../../../src/paxos/core/model/configuration.ts";
import type { ChangeResult } from "../../../../../src/paxos/core/model/effects.ts";
import type { Leader } from "../../../../../src/paxos/core/role-state.ts";
import {
  ancestorAt,
  hasEntry,
  type LogNode,
} from "../../../../../src/testing/cluster/safety/log.ts";
import { findAcknowledgement } from "./identity.ts";
import {
  isQuorum,
  listVoters,
  must,
  type Rules,
  type TurnRecord,
  type Watched,
} from "./watched.ts";

export class MemberRules implements Rules {
  readonly #watched: Watched;
  /** The configuration that was last compared with the log. */
  #checked: Configuration | undefined;
  /** The entry of each change that this process has appended, by request. */
  readonly #appended = new Map<number, LogNode>();
  /** The members that were `streaming` after the previous turn, if this node was the leader. */
  #streaming: readonly NodeId[] = [];

  constructor(watched: Watched) {
    this.#watched = watched;
    this.#checkConfiguration();
  }

  onTurn({ actions, received }: TurnRecord): void {
    const { node, state, history, before, led } = this.#watched;
    this.#checkConfiguration();
    const { config } = history.log;
    const leader = led.at(-1);
    if (
      before.role === leader &&
      config !== before.log.config &&
      sameBallot(config.origin, leader.ballot)
    ) {
      this.#checkChange(leader, config, received);
    }
    const peers = state.role.type === "leader" ? [...state.role.peers.values()] : [];
    this.#streaming = peers.filter((peer) => peer.state === "streaming").map(({ id }) => id);
    must(
      state.role.type !== "leader" || state.voters.includes(node.id),
      "a leader that is no longer a voter steps down (M4)",
    );
    for (const result of actions.changes ?? []) this.#checkResult(result);
  }

  /** Everything that a replica caches about its members equals what its log says. */
  #checkConfiguration(): void {
    const { state, history, cluster } = this.#watched;
    const decided = ancestorAt(history.log, state.decidedThrough);
    if (state.configuration !== this.#checked || decided.config.slot !== this.#checked.slot) {
      const expected = cluster.configurationAt(decided);
      const voters = listVoters(expected);
      const quorum = Math.floor(voters.length / 2) + 1;
      must(
        isDeepStrictEqual(
          [state.configuration, state.voters, state.quorum],
          [expected, voters, quorum],
        ),
        "the configuration is that of the last decided slot (D2)",
      );
      this.#checked = state.configuration;
    }
    const { slot } = history.log.config;
    must(
      state.pendingConfig === (slot > state.decidedThrough ? slot : undefined),
      "a node knows the undecided configuration in its log (M3)",
    );
  }

  #checkChange({ ballot, change }: Leader, entry: LogNode, received: TurnRecord["received"]): void {
    const { node, before, cluster } = this.#watched;
    if (change !== undefined) this.#appended.set(change.id, entry);
    must(
      sameBallot(ancestorAt(entry, before.image.decidedThrough).origin, ballot),
      "a leader decides one of its own entries before a change (M2)",
    );
    const previous = cluster.configurationAt(entry.parent);
    must(this.#isComplete(previous), "a change starts after the previous one is complete (M6)");
    const next = cluster.configurationAt(entry);
    must(listVoters(next).includes(node.id), "a leader never removes or demotes itself (M2)");
    // M2, A1. A member is in step while it is `streaming`, which it becomes by acknowledging the
    // ballot. The change may follow such an acknowledgement within one turn.
    const acknowledgers = received.flatMap(({ from, message }) => {
      const vote = findAcknowledgement(message);
      return vote !== undefined && sameBallot(vote.ballot, ballot) ? [from] : [];
    });
    const { acknowledged } = cluster.historyOf(ballot);
    const wasInStep = (id: NodeId) =>
      id === node.id ||
      acknowledgers.includes(id) ||
      (this.#streaming.includes(id) && acknowledged[id] !== undefined);
    const promoted = listVoters(next).filter((id) => !listVoters(previous).includes(id));
    must(
      isQuorum(next, wasInStep) && promoted.every(wasInStep),
      "a new voter, and a quorum of the new configuration, are in step (M2)",
    );
  }

  #checkResult(result: ChangeResult): void {
    const entry = this.#appended.get(result.id);
    if (result.type === "refused") {
      must(entry === undefined, "a refused change was not appended (M2)");
    }
    if (result.type !== "complete") return;
    must(
      entry?.slot === result.configuration.slot &&
        hasEntry(this.#watched.cluster.chosen.tip, entry) &&
        this.#isComplete(result.configuration),
      "a complete change is decided on the disks of a quorum (M6)",
    );
  }

  #isComplete(configuration: Configuration): boolean {
    const { disks } = this.#watched.cluster;
    return isQuorum(
      configuration,
      (id) => (disks.get(id)?.image.decidedThrough ?? 0) >= configuration.slot,
    );
  }
}
