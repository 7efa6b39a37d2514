/**
 * Checks the invariants between nodes (docs/internals/protocol.md) without the core's own code. It remembers
 * as little as possible of each node's history: the ballots with which it led and the log of each,
 * how much of these logs its disk has ever held, what it has acknowledged, and what it takes to be
 * decided.
 */
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { type Ballot, compareBallots, sameBallot } from "../../../src/paxos/core/model/ballot.ts";
import { votersOf } from "../../../src/paxos/core/model/configuration.ts";
import { Violation } from "../../../src/testing/cluster/observed.ts";
import { ballotOf, entriesText } from "../paxos/paxos-text.ts";
import type { Disk } from "./frozen.ts";
import type { Local, Message, Outcome } from "./local.ts";
import { commonPrefix, configAt, findConflict, type Log, prefix, startsWith } from "./logs.ts";

/** A log, and the ballot under which a node led, held or acknowledged it. */
interface BallotLog {
  readonly ballot: Ballot;
  readonly log: Log;
}

export interface NodeHistory {
  readonly id: number;
  readonly node: NodeId;
  /** The log of each leadership, which only grows. */
  readonly leaderLogs: readonly BallotLog[];
  /** The logs that the disk has held under each accepted ballot. */
  readonly votes: readonly BallotLog[];
  /** The entries that the disk held in the acknowledged slots when the node acknowledged them. */
  readonly acks: readonly BallotLog[];
  /** Payloads that were answered with "not applied". */
  readonly refused: readonly string[];
  /**
   * The entries that the node knows to be decided or, while it is down, those that its disk does.
   */
  readonly decided: Log;
}

/** Three IDs below this limit fit into one safe integer, which is the key of `#sound`. */
const HISTORIES_MAX = 0x2_0000;

export class HistoryChecker {
  readonly #genesis: Log;
  readonly #histories = new Map<string, NodeHistory>();
  readonly #sound = new Set<number>();

  constructor(genesis: Log) {
    this.#genesis = genesis;
  }

  begin(local: Local): NodeHistory {
    return this.#intern({
      node: local.node,
      leaderLogs: [],
      votes: [],
      acks: [],
      refused: [],
      decided: decidedOf(local),
    });
  }

  /** The history after one more step of the node. @throws Violation */
  after(history: NodeHistory, before: Local, { next, led, sends, refused }: Outcome): NodeHistory {
    return this.#intern({
      node: history.node,
      leaderLogs: withLeaderLog(history, next, led),
      votes: next.disk === before.disk ? history.votes : withVote(history.votes, next.disk),
      acks: withAcks(history.acks, next.disk, sends),
      refused: [...new Set([...history.refused, ...refused])].sort(),
      decided: decidedOf(next),
    });
  }

  /** Checks the histories of all nodes against each other. @throws Violation */
  check(histories: readonly NodeHistory[]): void {
    const key = histories.reduce((sum, { id }) => sum * HISTORIES_MAX + id, 0);
    if (this.#sound.has(key)) return;
    assertInvariants(histories, this.#genesis);
    this.#sound.add(key);
  }

  #intern(history: Omit<NodeHistory, "id">): NodeHistory {
    const { node, leaderLogs, votes, acks, refused, decided } = history;
    const logs = [leaderLogs, votes, acks].map((list) =>
      list.map(({ ballot, log }) => `${ballotOf(ballot)}=${log.id}`),
    );
    const text = `${node} ${logs.join(" ")} ${refused} ${decided.id}`;
    const known = this.#histories.get(text);
    if (known !== undefined) return known;
    const fresh = { ...history, id: this.#histories.size };
    if (fresh.id >= HISTORIES_MAX) {
      throw new RangeError(
        `this scope has more than ${HISTORIES_MAX} histories of a node: three numbers no longer fit into one key`,
      );
    }
    this.#histories.set(text, fresh);
    return fresh;
  }
}

function decidedOf({ up, disk }: Local): Log {
  return up === undefined
    ? prefix(disk.log, disk.image.decidedThrough)
    : prefix(up.log, up.memory.decidedThrough);
}

function withLeaderLog(
  { node, leaderLogs }: NodeHistory,
  { up }: Local,
  led: Ballot | undefined,
): readonly BallotLog[] {
  if (up === undefined) return leaderLogs;
  const ballot = led ?? (up.role.type === "leader" ? up.role.ballot : undefined);
  if (ballot === undefined) return leaderLogs;
  const others = leaderLogs.filter((leaderLog) => !sameBallot(leaderLog.ballot, ballot));
  if (led !== undefined && (others.length < leaderLogs.length || ballot.node !== node)) {
    throw new Violation(
      "one-leader-per-ballot",
      "a ballot has one leader, once, which is its own node",
      {
        node,
        ballot: ballotOf(ballot),
      },
    );
  }
  return [...others, { ballot, log: up.log }].sort((a, b) => compareBallots(a.ballot, b.ballot));
}

function withVote(votes: readonly BallotLog[], { image, log }: Disk): readonly BallotLog[] {
  // I7.5: the first configuration is decided without a leader.
  if (image.accepted.round === 0) return votes;
  return withLongest(votes, { ballot: image.accepted, log });
}

function withAcks(
  acks: readonly BallotLog[],
  disk: Disk,
  sends: readonly Message[],
): readonly BallotLog[] {
  let result = acks;
  for (const { message } of sends) {
    if (message.type !== "accepted") continue;
    const log = prefix(disk.log, message.through);
    result = withLongest(result, { ballot: message.ballot, log });
  }
  return result;
}

/** Adds a log. Of the logs of one ballot, only those that no other one continues are kept. */
function withLongest(logs: readonly BallotLog[], added: BallotLog): readonly BallotLog[] {
  const covers = (longer: BallotLog, shorter: BallotLog): boolean =>
    sameBallot(longer.ballot, shorter.ballot) && startsWith(longer.log, shorter.log);
  if (logs.some((known) => covers(known, added))) return logs;
  return [...logs.filter((known) => !covers(added, known)), added].sort(
    (a, b) => compareBallots(a.ballot, b.ballot) || a.log.id - b.log.id,
  );
}

/**
 * The part of a leader's log that is chosen by the votes of a quorum. The voters are those of the
 * last configuration that is chosen, so they change on the way (M3).
 * @param before what was chosen at lower ballots
 */
function chosenOf({ ballot, log }: BallotLog, histories: readonly NodeHistory[], before: Log): Log {
  const held = new Map(
    histories.map(({ node, votes }) => {
      const own = votes
        .filter((vote) => sameBallot(vote.ballot, ballot))
        .map((vote) => commonPrefix(vote.log, log).last);
      return [node, Math.max(0, ...own)];
    }),
  );
  let chosen = commonPrefix(log, before);
  for (;;) {
    const voters = votersOf(configAt(chosen, chosen.last));
    const through = voters.map((id) => held.get(id) ?? 0).sort((a, b) => b - a);
    const last = through[Math.floor(voters.length / 2)] ?? 0;
    if (last <= chosen.last) return chosen;
    const change = log.entries.find(
      ({ slot: at, kind }) => kind === "config" && at > chosen.last && at <= last,
    );
    chosen = prefix(log, change?.slot ?? slot(last));
    if (change === undefined) return chosen;
  }
}

function assertInvariants(histories: readonly NodeHistory[], genesis: Log): void {
  const leaderLogs = histories
    .flatMap((history) => history.leaderLogs)
    .sort((a, b) => compareBallots(a.ballot, b.ballot));
  for (const history of histories) assertVotes(history, leaderLogs);
  let chosen = genesis;
  for (const [index, leaderLog] of leaderLogs.entries()) {
    const now = chosenOf(leaderLog, histories, chosen);
    if (!startsWith(now, chosen) && !startsWith(chosen, now)) {
      throw new Violation("agreement", "only one entry is chosen for a slot", {
        chosen: logText(chosen),
        ballot: ballotOf(leaderLog.ballot),
        now: logText(now),
      });
    }
    for (const later of leaderLogs.slice(index + 1)) {
      if (!startsWith(later.log, now)) {
        throw new Violation(
          "completeness",
          "a leader's log has everything that was chosen at a lower ballot",
          {
            ballot: ballotOf(later.ballot),
            log: logText(later.log),
            chosenAt: ballotOf(leaderLog.ballot),
            chosen: logText(now),
          },
        );
      }
    }
    if (now.last > chosen.last) chosen = now;
  }
  for (const { node, decided, refused } of histories) {
    if (!startsWith(chosen, decided)) {
      throw new Violation("agreement", "an entry that a node knows to be decided is chosen", {
        node,
        decided: logText(decided),
        chosen: logText(chosen),
      });
    }
    const wrong = chosen.entries.find(
      ({ kind, payload }) => kind === "app" && refused.includes(Buffer.from(payload).toString()),
    );
    if (wrong !== undefined) {
      throw new Violation(
        "outcome",
        "a proposal that was reported as not applied is never chosen",
        {
          node,
          chosen: logText(chosen),
        },
      );
    }
  }
  assertUnique([...leaderLogs, ...histories.flatMap(({ votes }) => votes)]);
}

/** Checks INV-8: when a node acknowledges slots, its disk holds that leader's entries in them. */
function assertVotes({ node, votes, acks }: NodeHistory, leaderLogs: readonly BallotLog[]): void {
  const findLog = (ballot: Ballot): Log | undefined =>
    leaderLogs.find((leaderLog) => sameBallot(leaderLog.ballot, ballot))?.log;
  for (const { ballot } of votes) {
    if (findLog(ballot) === undefined) {
      throw new Violation("ack-durable", "a node accepts only a ballot that has had a leader", {
        node,
        ballot: ballotOf(ballot),
      });
    }
  }
  for (const { ballot, log } of acks) {
    const led = findLog(ballot);
    if (led === undefined || !startsWith(led, log)) {
      throw new Violation("ack-durable", "a node acknowledges only entries of the leader's log", {
        node,
        ballot: ballotOf(ballot),
        acknowledged: logText(log),
        leader: led === undefined ? undefined : logText(led),
      });
    }
  }
}

/** Checks INV-2: no two logs have different entries with the same slot and origin. */
function assertUnique(logs: readonly { readonly log: Log }[]): void {
  for (const [index, { log: a }] of logs.entries()) {
    for (const { log: b } of logs.slice(index + 1)) {
      const both = findConflict(a, b);
      if (both !== undefined) {
        throw new Violation("slot-origin-unique", "a slot and an origin identify one entry", {
          slot: both.slot,
          origin: ballotOf(both.origin),
        });
      }
    }
  }
}

function logText({ entries }: Log): string {
  return entriesText(entries.slice(1));
}
