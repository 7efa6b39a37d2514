/** Scopes in which nodes fetch facts and compact their logs (A2, A4, C3, S4). */
import type { Scope } from "./explore.ts";
import { complete, type Prologue } from "./prologue.ts";

/**
 * Node 2 replaces node 1 as the leader, while node 3 receives nothing. Among three nodes, it can
 * contradict node 1's entries without node 3's promise only if node 1 crashes before storing them.
 * Otherwise, node 1's promise would pass them on (P5). A log is compacted to the older of two
 * snapshots, so node 2 must decide three entries before a node can compact beyond the first.
 */
const FAILOVER: Prologue = [
  { type: "act", node: 1, act: { type: "crash", batches: 0 } },
  { type: "act", node: 1, act: { type: "restart" } },
  ...complete(2, { type: "campaign" }, [1, 2]),
  ...complete(2, { type: "propose" }, [1, 2]),
  ...complete(2, { type: "propose" }, [1, 2]),
];

const HINTS = ["reject", "nack", "heartbeat"] as const;

/** Node 1 is elected by node 3, and sends its first sync. */
const LATE_SYNC: Scope = {
  name: "compaction-late-sync",
  campaigners: [[1], [2]],
  prologue: [
    ...complete(1, { type: "campaign" }, [1]),
    { type: "deliver", from: 1, to: 3 },
    { type: "settle", nodes: [3] },
    { type: "deliver", from: 3, to: 1 },
    ...FAILOVER,
  ],
  bounds: { proposals: 2, crashes: 1, fetches: 1, snapshots: 2 },
  compacting: [3],
  lost: HINTS,
};

/** Node 1 brings both followers in step, and sends them a proposal. */
const LATE_ACCEPT: Scope = {
  name: "compaction-late-accept",
  campaigners: [[1], [2]],
  prologue: [
    ...complete(1, { type: "campaign" }, [1, 2, 3]),
    { type: "act", node: 1, act: { type: "propose" } },
    ...FAILOVER,
  ],
  bounds: { proposals: 3, crashes: 1, fetches: 1, snapshots: 2 },
  compacting: [3],
  lost: HINTS,
};

export const COMPACTING_SCOPES: readonly Scope[] = [
  LATE_SYNC,
  LATE_ACCEPT,
  { ...LATE_SYNC, name: "compaction-any-node", compacting: [1, 2, 3] },
  {
    // Node 3 may crash at any point of its compaction, and start from a snapshot (S3).
    name: "compaction-crash",
    campaigners: [[1]],
    prologue: [
      ...complete(1, { type: "campaign" }, [1, 2]),
      ...complete(1, { type: "propose" }, [1, 2]),
    ],
    bounds: { proposals: 1, crashes: 1, fetches: 1, snapshots: 2 },
    compacting: [3],
    lost: HINTS,
  },
];
