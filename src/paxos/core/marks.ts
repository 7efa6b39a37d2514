/**
 * Coverage marks name rare code paths, and a simulation reports which of them its runs reached.
 * Line coverage cannot show whether a rare combination of events was tested.
 */
import { invariant } from "../../lib/base/invariant.ts";

/** The event that each mark represents. Rule IDs refer to `docs/internals/protocol.md`. */
export const MARKS = {
  "single-voter-election": "the only voter of a cluster campaigns",
  "candidate-yields": "a candidate promises a higher ballot",
  "candidate-refused": "a campaign ends because too many voters have refused (E5)",
  "candidate-timeout": "a campaign is not won in time (E5)",
  "hint-campaign": "a node campaigns early because it has lost its leader (E6)",
  "leader-silent": "a follower has had no message from its leader for an election timeout (E9)",
  rebid: "a leader campaigns again because a member has promised a higher ballot (Q3)",
  "transfer-ok": "a leader steps down for the follower that it asked to take over (T2)",
  "pause-announced": "a follower learns that its leader may be blocked (E7)",
  "transfer-refused": "a follower that is asked to take over cannot do so (T2)",
  "transfer-timeout": "a follower that is asked to take over is lost, or too slow (T3)",
  "transfer-given-up": "no voter takes over, so the leader continues to lead (T3)",
  "held-up":
    "a follower abandons a leader that decides nothing, because a quorum is connected without it (E3)",
  "sticky-reject": "a prepare is refused by a node that is a working leader or follows one (P1)",
  "grace-reject": "a prepare is refused by a node that has just promised another candidate (P1)",
  "probation-timeout": "a restarted node may vote again although few peers have responded (I4)",

  "promise-inline-tail": "a promise includes the entries that the candidate lacks (P3)",
  "promise-re-same-ballot": "a promise is repeated (P1)",
  "adopt-foreign-suffix": "a new leader takes entries from another node's log (P6)",
  "adopt-with-gap":
    "a new leader's log ended before the last entry that a promise reports as decided (P6)",
  "adopt-facts-first":
    "the first entries that a candidate fetches are decided and no longer in memory (C2)",
  "adopt-tail-mismatch":
    "a candidate's log is not a prefix of the source's, so it fetches from the last decided entry (P6)",
  "adopt-source-cut-short":
    "entries that a candidate fetches were replaced by a later leader's (P6)",
  "adopt-facts-from-above":
    "the best log lacks a decided entry, so a later leader has decided that entry (P5, P6)",

  "adopt-needs-snapshot": "a candidate lacks entries that the source of its log has compacted (P6)",

  "snapshot-pull": "a follower pulls a snapshot, because no peer has the entries (S1)",
  "snapshot-restart": "a follower abandons a pull and looks for another source (S1)",
  "snapshot-refused": "a pulled snapshot is damaged, so its source is notified (S1)",
  "snapshot-lost": "a damaged snapshot is discarded, and a new one is taken from memory (S5)",
  "snapshot-resume": "a pull continues where an earlier one of the same snapshot ended (S1)",
  "snapshot-install": "a snapshot replaces a log that ends before it (S2)",
  "snapshot-keeps-tail": "the log keeps the entries after an installed snapshot (S2)",
  "snapshot-drops-tail": "a snapshot replaces a log that has other entries at its end (S2)",
  "snapshot-discard": "a snapshot is no longer useful when it arrives (S2)",
  "snapshot-missing": "a node starts with a compacted log and no readable snapshot (S3)",
  compact: "the beginning of the log is deleted (S4)",
  "compact-waits": "the log is kept for a peer that is pulling a snapshot (S4)",
  "outcome-unknown-snapshot": "a snapshot replaces the slot of an open proposal (D4)",

  "sync-truncates": "a sync removes entries of the follower (A2)",
  "sync-same-ballot-extend": "a second sync under one ballot brings more entries (A2)",
  "sync-base-mismatch": "a sync starts at a slot where the follower has a different entry (A2)",
  "sync-reject-stale": "a sync contradicts decided entries, so its leader has been deposed (A2)",
  "accept-deferred": "entries for a peer outside the fastest quorum wait for the next tick (A7)",
  "accept-gap-nack": "an accept arrives before the entries that it follows (A4)",
  "accept-dup-prefix": "an accept starts with entries that the follower already has (A4)",
  "accept-vs-facts": "an accept contradicts decided entries, so its leader has been deposed (A4)",
  "busy-nack": "an accept is refused because too many bytes wait for the disk (A4, F3)",
  "catchup-hint": "a peer needs entries that are no longer in its leader's memory (C1)",
  "facts-truncate": "decided entries replace undecided ones (C3)",
  "facts-while-unsynced": "a follower receives decided entries before a sync (C3)",
  "serve-from-disk": "a peer requests decided entries that are no longer in memory (C2)",
  "load-to-apply": "entries to apply are no longer in memory",

  "deposed-by-prepare": "a leader promises another node's ballot (P2)",
  "deposed-by-info": "a leader learns from a promise that a later leader has decided entries (A1)",
  "check-quorum-stepdown": "a leader steps down because it has lost its quorum (Q1)",
  "disk-stall-abdicate": "a leader steps down because its disk does not respond (Q4)",
  "lane-stall-abdicate": "a leader steps down because its entries cannot reach a quorum (Q5)",
  "disk-low-abdicate": "a leader whose disk is nearly full steps down for a voter with space (F6)",
  "disk-full-abdicate": "a leader steps down because its disk is full (F6)",
  "no-progress-abdicate":
    "a leader steps down because it decides nothing although it has a quorum (Q4)",
  "self-ack-last-to-arrive": "the leader's own disk completes the quorum (D1)",
  "quorum-without-leader-disk": "an entry is decided before the leader's own disk has it (D1, W3)",
  "outcome-dropped-by-origin": "another entry is decided in the slot of a proposal (D4)",
  "leader-removed":
    "a leader decides a configuration in which it is not a voter, and steps down (M4)",
  "peer-added": "a leader begins to send to a member that a configuration has added (M4)",
  "peer-removed": "a leader notifies a removed member that its removal is decided (M4)",
  "proposal-held": "a proposal waits until a configuration is decided (M3)",
  "outcome-overtaken": "a proposal fails because a later leader has decided an earlier slot (D4)",
  "overload-drop": "a proposal is refused because too many entries are undecided (F1)",
  "disk-low-drop": "a proposal is refused because the leader's disk is nearly full (F6)",
  "sync-without-room": "a follower with a full disk drops a sync that brings new entries (F6)",
  "persist-merged": "the writes of several steps are merged into one",
  "persist-split": "the pending data is too large for one write, so it is split",

  "read-waits-reign": "a read waits until the leader has decided an entry in its epoch (R1)",
  "read-asks-all": "a voter does not confirm a read in time, so all voters are queried (R2)",
  "read-at-follower": "a follower forwards a read to its leader (R4)",
  "read-failed-stepdown": "a read fails because its leader steps down (Q2)",

  "identity-drop":
    "a message is dropped because its sender is not a member or has a different disk (I1)",
  "duplicate-process": "two processes use copies of one disk (I2)",
  "reversion-fence": "a node learns that its disk was rolled back (I3)",
} as const;

export type Mark = keyof typeof MARKS;

let counts: Map<Mark, number> | undefined;

/** Counts one hit of a mark. While counting is disabled, it costs one comparison. */
export function mark(name: Mark): void {
  if (counts !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
}

/** Whether marks are being counted, for sites that must compute which mark applies. */
export function marksCounted(): boolean {
  return counts !== undefined;
}

/** Counts all marks from now on, until `stop` is called. */
export function countMarks(): { readonly counts: ReadonlyMap<Mark, number>; stop(): void } {
  invariant(counts === undefined, "marks are counted by one caller at a time");
  const counting = new Map<Mark, number>();
  counts = counting;
  return {
    counts: counting,
    stop: () => {
      counts = undefined;
    },
  };
}
