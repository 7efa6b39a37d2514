/**
 * Finds the chosen entries by counting votes: an entry is chosen once a quorum of voters has
 * acknowledged it at one ballot. Votes are checked against the disks, and no node's own count is
 * used. A vote for a slot includes all slots before it, so one number for each voter and ballot is
 * enough.
 */
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import {
  type Ballot,
  compareBallots,
  formatBallot,
  sameBallot,
} from "../../../paxos/core/model/ballot.ts";
import {
  type Configuration,
  configurationCodec,
  isVoter,
  quorumOf,
} from "../../../paxos/core/model/configuration.ts";
import { type ObservedProcess, type ObservedVotes, Violation } from "../observed.ts";
import { ancestorAt, formatEntry, hasEntry, type LogNode, type LogTree } from "./log.ts";

/**
 * I3. A leader's record of a follower's disk is never lower than the acknowledgement that it
 * counts, comparing ballot, cut and last in that order. Otherwise the follower would not notice
 * that its disk has lost those entries.
 */
export function assertCountedIsClaimed(
  node: NodeId,
  { role, claims }: ObservedVotes,
  votes: readonly Pick<Votes, "node" | "cuts">[],
): void {
  if (role.type !== "leader") return;
  for (const { id, state, match } of role.peers.values()) {
    if (state !== "streaming") continue; // C4. Only a member that is in step completes a quorum.
    const claimed = claims.get(id);
    // The acknowledgement may have arrived after a claim with a later cut and a shorter log.
    const cuts = votes.find((each) => each.node === id)?.cuts;
    const cut = cuts?.findLast(({ after }) => after < match)?.cut ?? 0;
    const order =
      claimed === undefined
        ? -1
        : compareBallots(claimed.accepted, role.ballot) ||
          claimed.cut - cut ||
          claimed.last - match;
    if (order < 0) {
      throw new Violation("counted-claimed", "a leader remembers each acknowledgement it counts", {
        node,
        follower: id,
        counted: match,
        ballot: formatBallot(role.ballot),
        claimed: claimed && `${claimed.last}@${formatBallot(claimed.accepted)}`,
      });
    }
  }
}

/** What one disk has acknowledged to one leader. */
interface Votes {
  readonly node: NodeId;
  readonly storageId: string;
  through: Slot;
  /** The `cut` with which the slots after `after` were first acknowledged, in ascending order. */
  readonly cuts: { readonly after: Slot; readonly cut: number }[];
}

/** One leadership: its ballot, the leader's log, which only grows, and the votes for that log. */
export interface LeadershipRecord {
  readonly ballot: Ballot;
  /** Undefined for genesis, which no node led. */
  readonly leader: ObservedProcess | undefined;
  readonly votes: Votes[];
  /** The last decided configuration, whose voters choose the entries after `chosen`. */
  configuration: Configuration;
  voters: readonly Votes[];
  quorum: number;
  /** The end of the leader's log when it was last observed. */
  tip: LogNode;
  /** The last entry that a quorum voted for at this ballot. */
  chosen: LogNode;
}

export class ChosenLog {
  readonly #tree: LogTree;
  readonly #onChosen: (entry: LogNode) => void;
  /** The chosen entries, indexed by slot. */
  readonly #chosen: LogNode[];
  /** All leaderships, in the order of their ballots. */
  readonly #leaderships: LeadershipRecord[] = [];
  readonly #byNode = new Map<NodeId, LeadershipRecord[]>();
  /** Reused by `#quorumThrough`, which runs for every vote. */
  #scratch: number[] = [];

  constructor(tree: LogTree, onChosen: (entry: LogNode) => void) {
    this.#tree = tree;
    this.#onChosen = onChosen;
    this.#chosen = [tree.root];
  }

  /** The last entry that is chosen. */
  get tip(): LogNode {
    return this.#chosen[this.#chosen.length - 1] ?? this.#tree.root;
  }

  at(slot: Slot): LogNode | undefined {
    return this.#chosen[slot];
  }

  /** The configuration in force at a chosen slot. */
  configurationAt(slot: Slot): Configuration {
    const entry = this.#chosen[slot]?.config;
    if (entry?.kind === "config") return configurationCodec.decode(entry.payload);
    throw new Violation("config-lemma", "a cluster begins with a configuration", { slot });
  }

  /** The leadership with the highest ballot so far. */
  get newest(): LeadershipRecord | undefined {
    return this.#leaderships[this.#leaderships.length - 1];
  }

  leadershipWith(ballot: Ballot): LeadershipRecord | undefined {
    const own = this.#byNode.get(ballot.node);
    if (own === undefined) return undefined;
    for (let i = own.length - 1; i >= 0; i--) if (sameBallot(own[i]?.ballot, ballot)) return own[i];
    return undefined;
  }

  /** The log with which every disk of a new cluster begins, decided from the start (rule I7). */
  genesis(ballot: Ballot, tip: LogNode, decidedThrough: Slot, configuration: Configuration): void {
    const leadership = this.#add(ballot, undefined, tip, configuration);
    this.#choose(leadership, ancestorAt(tip, decidedThrough));
  }

  /** `process` begins to lead with `ballot`. `tip` is the last entry of its log. */
  begin(
    ballot: Ballot,
    process: ObservedProcess,
    tip: LogNode,
    configuration: Configuration,
  ): LeadershipRecord {
    const { node, storageId, boot } = process;
    const details = { ballot: formatBallot(ballot), node, boot };
    const earlier = this.leadershipWith(ballot);
    if (earlier !== undefined) {
      throw new Violation("one-leader-per-ballot", "a ballot has one leader, once", {
        ...details,
        earlier: earlier.leader?.node,
        earlierBoot: earlier.leader?.boot,
      });
    }
    if (ballot.node !== node) {
      throw new Violation(
        "one-leader-per-ballot",
        "a node leads only with its own ballots",
        details,
      );
    }
    if (!sameBallot(process.disk.image.promised, ballot)) {
      throw new Violation("ack-durable", "a leader has promised its ballot on its own disk", {
        ...details,
        promised: formatBallot(process.disk.image.promised),
      });
    }
    if (!isVoter(configuration, node, storageId)) {
      throw new Violation(
        "identity",
        "a leader is a voter of its configuration, on the disk that it lists",
        details,
      );
    }
    for (const leadership of this.#leaderships) {
      if (compareBallots(leadership.ballot, ballot) < 0) {
        assertComplete(tip, ballot, leadership.chosen, leadership.ballot);
      }
    }
    return this.#add(ballot, process, tip, configuration);
  }

  /** The leader's log has grown. `tip` is its last entry now. */
  extend(leadership: LeadershipRecord, tip: LogNode): void {
    if (tip === leadership.tip) return;
    if (!hasEntry(tip, leadership.tip)) {
      throw new Violation("prefix", "a leader's log only grows", {
        ballot: formatBallot(leadership.ballot),
        before: formatEntry(leadership.tip),
        after: formatEntry(tip),
      });
    }
    leadership.tip = tip;
  }

  /**
   * Records that the disk of `node` holds the leader's log through `through`. The vote counts only
   * for entries decided by a configuration that lists this disk as a voter (rules I1 and M3).
   */
  vote(
    leadership: LeadershipRecord,
    node: NodeId,
    storageId: string,
    { through, cut }: { readonly through: Slot; readonly cut: number },
  ): void {
    const votes = votesOf(leadership, node, storageId);
    if (through <= votes.through) return;
    if (cut !== votes.cuts.at(-1)?.cut) votes.cuts.push({ after: votes.through, cut });
    votes.through = through;
    if (through > leadership.chosen.slot && leadership.voters.includes(votes)) {
      this.#count(leadership);
    }
  }

  /**
   * Marks what a quorum has voted for as chosen. A configuration entry is chosen by the voters of
   * the previous configuration, and later entries by the voters of the new one.
   */
  #count(leadership: LeadershipRecord): void {
    for (;;) {
      const through = this.#quorumThrough(leadership);
      if (through <= leadership.chosen.slot) return;
      const last = ancestorAt(leadership.tip, through);
      const change = configAfter(last, leadership.configuration.slot);
      this.#choose(leadership, change ?? last);
      if (change === undefined) return;
      elect(leadership, configurationCodec.decode(change.payload));
    }
  }

  /** The last slot that a quorum has acknowledged: the quorum-th largest vote. */
  #quorumThrough({ voters, quorum }: LeadershipRecord): Slot {
    const sorted = this.#scratch;
    sorted.length = 0;
    for (const { through } of voters) {
      let place = sorted.length;
      while (place > 0 && (sorted[place - 1] ?? 0) < through) {
        sorted[place] = sorted[place - 1] ?? 0;
        place -= 1;
      }
      sorted[place] = through;
    }
    return (sorted[quorum - 1] ?? 0) as Slot;
  }

  #choose(leadership: LeadershipRecord, node: LogNode): void {
    if (node.slot <= leadership.chosen.slot) return;
    const before = this.tip;
    const agrees =
      node.slot <= before.slot ? this.#chosen[node.slot] === node : hasEntry(node, before);
    if (!agrees) {
      const other = this.#chosen[Math.min(node.slot, before.slot)] ?? before;
      throw new Violation("agreement", "only one entry is chosen for a slot", {
        ballot: formatBallot(leadership.ballot),
        chosen: formatEntry(other),
        now: formatEntry(ancestorAt(node, other.slot)),
      });
    }
    leadership.chosen = node;
    for (let i = this.#leaderships.length - 1; i >= 0; i--) {
      const later = this.#leaderships[i];
      if (later === undefined || compareBallots(later.ballot, leadership.ballot) <= 0) break;
      assertComplete(later.tip, later.ballot, node, leadership.ballot);
    }
    for (let at = node; at.slot > before.slot; at = at.parent) this.#chosen[at.slot] = at;
    for (let at = before.slot + 1; at <= node.slot; at++) {
      const chosen = this.#chosen[at];
      if (chosen !== undefined) this.#onChosen(chosen);
    }
  }

  #add(
    ballot: Ballot,
    leader: ObservedProcess | undefined,
    tip: LogNode,
    configuration: Configuration,
  ): LeadershipRecord {
    const leadership: LeadershipRecord = {
      ballot,
      leader,
      votes: [],
      configuration,
      voters: [],
      quorum: 0,
      tip,
      chosen: this.#tree.root,
    };
    elect(leadership, configuration);
    const place =
      this.#leaderships.findLastIndex((other) => compareBallots(other.ballot, ballot) < 0) + 1;
    this.#leaderships.splice(place, 0, leadership);
    const own = this.#byNode.get(ballot.node);
    if (own === undefined) this.#byNode.set(ballot.node, [leadership]);
    else own.push(leadership);
    return leadership;
  }
}

function votesOf({ votes }: LeadershipRecord, node: NodeId, storageId: string): Votes {
  for (const known of votes) if (known.node === node && known.storageId === storageId) return known;
  const added = { node, storageId, through: 0 as Slot, cuts: [] };
  votes.push(added);
  return added;
}

/** Switches to counting the votes of this configuration's voters. */
function elect(leadership: LeadershipRecord, configuration: Configuration): void {
  leadership.configuration = configuration;
  leadership.voters = configuration.members
    .filter(({ role }) => role === "voter")
    .map(({ id, storageId }) => votesOf(leadership, id, storageId));
  leadership.quorum = quorumOf(configuration);
}

/** The first configuration after slot `after` in the log that ends with `last`. */
function configAfter(last: LogNode, after: Slot): LogNode | undefined {
  let config = last.config;
  if (config.slot <= after) return undefined;
  while (config.parent.config.slot > after) config = config.parent.config;
  return config;
}

function assertComplete(tip: LogNode, ballot: Ballot, chosen: LogNode, chosenAt: Ballot): void {
  if (hasEntry(tip, chosen)) return;
  throw new Violation(
    "completeness",
    "a leader's log has everything that was chosen at a lower ballot",
    {
      ballot: formatBallot(ballot),
      last: formatEntry(tip),
      chosen: formatEntry(chosen),
      chosenAt: formatBallot(chosenAt),
    },
  );
}
