/** P1 to P7: promises, and the log that a new leader adopts. */
import type { NodeId } from "../../../../../src/lib/base/ids.ts";
import { compareBallots, sameBallot } from "../../../../../src/paxos/core/model/ballot.ts";
import type { Image } from "../../../../../src/paxos/core/model/image.ts";
import type { PaxosMessage, PromiseMessage } from "../../../../../src/paxos/core/model/messages.ts";
import type { Candidate, Leader, Recovery } from "../../../../../src/paxos/core/role-state.ts";
import { hasEntry } from "../../../../../src/testing/cluster/safety/log.ts";
import {
  type ClusterHistory,
  isQuorum,
  listVoters,
  must,
  type Rules,
  type TurnRecord,
  type Watched,
} from "./watched.ts";

type LogRank = Pick<Image, "accepted" | "last">;

export class ElectionRules implements Rules {
  readonly #watched: Watched;
  /** The promises that have arrived for the current campaign. */
  #promises: { readonly from: NodeId; readonly promise: PromiseMessage }[] = [];
  /** The latest selection of a log that has been checked. */
  #selection: Recovery | undefined;

  constructor(watched: Watched) {
    this.#watched = watched;
  }

  onTurn({ received, actions }: TurnRecord): void {
    const { state, before } = this.#watched;
    const campaign = before.role;
    if (campaign.type === "candidate") {
      for (const { from, message } of received) {
        if (message.type === "promise" && sameBallot(message.ballot, campaign.ballot)) {
          this.#promises.push({ from, promise: message });
        }
      }
      this.#checkSelection(campaign);
      if (state.role.type === "leader") this.#checkAdoption(campaign, state.role);
      if (state.role !== campaign) this.#promises = [];
    }
    this.#checkBallot();
    for (const { message } of actions.sends) this.#checkSent(message);
  }

  #checkBallot(): void {
    const { state, before, history } = this.#watched;
    const { role, promised } = state;
    const order = compareBallots(promised, before.image.promised);
    must(order >= 0, "a promise never goes down (P1)");
    if (role.type === "follower") return;
    must(
      sameBallot(role.ballot, promised),
      "a promise to another node ends a campaign or a leadership (P2)",
    );
    must(
      compareBallots(history.log.origin, role.ballot) <= 0,
      "a candidate or leader has no entry of a higher ballot (P7)",
    );
    must(state.room !== "none", "a node without disk space neither campaigns nor leads (F6)");
    if (role.type === "leader") return;
    must(role === before.role || order > 0, "each campaign has a new ballot (W4)");
    must(
      !sameBallot(state.accepted, role.ballot),
      "a candidate accepts its ballot only with the adopted log (P6)",
    );
  }

  /** Checks the promises that were counted, because later ones could hide a wrong count. */
  #checkSelection({ promises, recovery }: Candidate): void {
    if (recovery === undefined || recovery === this.#selection) return;
    this.#selection = recovery;
    const { node, before } = this.#watched;
    const newest = [...promises.values()]
      .map(({ configuration }) => configuration)
      .reduce((a, b) => (b.version > a.version ? b : a));
    const isCovered = (log: LogRank) => compareLogs(log, recovery.sourceLog) <= 0;
    const counts = (id: NodeId) =>
      id === node.id
        ? isCovered(before.image)
        : promises.has(id) &&
          this.#promises.some(({ from, promise }) => from === id && isCovered(promise));
    must(
      isQuorum(newest, counts),
      "a candidate selects the best log of a quorum of the newest configuration (P4, P5)",
    );
    must(
      listVoters(newest).includes(node.id),
      "a candidate that is no longer a voter gives up (P5)",
    );
  }

  #checkAdoption({ promises, recovery }: Candidate, leader: Leader): void {
    const { state, history, cluster } = this.#watched;
    must(recovery !== undefined, "a leader has selected a log (P5)");
    const { last, lastOrigin, accepted } = recovery.sourceLog;
    let adopted = history.log;
    while (sameBallot(adopted.origin, leader.ballot)) adopted = adopted.parent;
    cluster.historyOf(leader.ballot).adopted = adopted;
    const isSelected = adopted.slot === last && sameBallot(adopted.origin, lastOrigin);
    // P6. Facts may have replaced or extended the source's entries since its promise.
    const isOvertaken = adopted.slot >= last && hasEntry(cluster.chosen.tip, adopted);
    must(isSelected || isOvertaken, "a leader adopts the selected log, and nothing else (P6)");
    must(
      leader.adoptedLast === adopted.slot && sameBallot(leader.sourceAccepted, accepted),
      "a leader remembers which log it adopted (A1)",
    );
    must(sameBallot(state.accepted, leader.ballot), "a leader has accepted its own ballot (P6)");
    for (const { decidedThrough } of promises.values()) {
      must(
        state.decidedThrough >= decidedThrough,
        "a leader knows every decision, and so every configuration, that its promises report (P6)",
      );
    }
  }

  #checkSent(message: PaxosMessage): void {
    const { node, before, history } = this.#watched;
    if (message.type === "heartbeat-reply") {
      must(
        compareBallots(message.promised, before.image.promised) >= 0,
        "a heartbeat reply reports the newest promise (R3)",
      );
    } else if (message.type === "promise") {
      const { configuration, compactedThrough } = node.disk.image;
      must(
        message.configuration.version === configuration.version &&
          message.compactedThrough === compactedThrough,
        "a promise reports the configuration and the beginning of the log on the disk (P5)",
      );
      must(history.log === history.disk.log, "a promise waits until the whole log is stored (W2)");
    }
  }
}

/**
 * INV-6, INV-9. If the power failed now, every set of disks that could elect a leader (P5) would
 * adopt a log with all chosen entries.
 */
export function checkDisksRecover({ chosen, disks }: ClusterHistory): void {
  for (const best of disks.values()) {
    if (hasEntry(best.log, chosen.tip)) continue;
    const promisers = [...disks.values()].filter(
      ({ image }) => compareLogs(image, best.image) <= 0,
    );
    for (const {
      image: { configuration },
    } of promisers) {
      if (configuration.version < best.image.configuration.version) continue;
      const counts = (id: NodeId) =>
        promisers.some(
          ({ node, image }) => node === id && image.configuration.version <= configuration.version,
        );
      must(
        !isQuorum(configuration, counts),
        "every quorum of disks would recover every chosen entry (INV-6)",
      );
    }
  }
}

function compareLogs(a: LogRank, b: LogRank): number {
  return compareBallots(a.accepted, b.accepted) || a.last - b.last;
}
