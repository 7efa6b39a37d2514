/** The members, habits and limits of a case, which do not change while it runs. */
import * as fc from "fast-check";
import { type CoreOptions, resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";

/**
 * A bug often needs several rare conditions to coincide. A habit makes one of them permanent, in
 * half of the cases.
 */
const HABITS = {
  "batched-inputs": "A node handles all messages and requests of a hop in one turn.",
  "stale-replies": "Old replies arrive before the real reply to a request.",
  echoes: "Old messages arrive again after a node has changed its role, promise or log.",
  reordering: "Some messages arrive a few hops late, or twice.",
  "delaying-links": "A partition delays messages until it ends, instead of losing them.",
  "interrupted-applying": "A turn applies at most one entry.",
  "eager-snapshots": "A node takes a snapshot whenever it has applied an entry.",
  "eager-callers": "Requests arrive just after a node has changed its role, promise or log.",
  "eager-peers": "A peer requests facts just after a node has replaced entries.",
  "slow-disks": "A write takes up to five hops.",
  "hesitant-disks": "A disk may pause just after its node has changed its role, promise or log.",
  "hasty-clocks": "Ticks also happen in the middle of exchanges.",
  "slow-jobs": "Each read of the log, and each operation on a snapshot, takes a hop or more.",
  "short-reads": "Starts and reads of the log return as few entries as they may.",
  "calm-starts": "All faults end before each step that needs a working leader.",
};
export type Habit = keyof typeof HABITS;

/** Short times, so that an election takes a few ticks. */
const TIMES: Partial<CoreOptions> = {
  heartbeatTicks: 1,
  heartbeatSlack: 1,
  electionTicks: 4,
  checkQuorumTicks: 6,
  campaignTicks: 10,
  graceTicks: 4,
  rebidTicks: 4,
  transferTicks: 6,
  retransmitTicks: 3,
  probationTicks: 2,
  decideTicks: 0,
  decidedFlushTicks: 1,
  readTicks: 10,
  hintTicks: 6,
  snapshotTicks: 8,
};

/** Small limits make rare paths common, and long timeouts keep outdated roles alive. */
const LIMITS: readonly Partial<CoreOptions>[] = [
  { promiseInlineBytes: 0 },
  { cacheBytes: 0 },
  { maxAcceptBytes: 1 },
  { maxFetchBytes: 1 },
  { maxWriteBytes: 1 },
  { maxInflightMessages: 2, maxUnpersistedBytes: 400 },
  { maxUncommittedEntries: 6, maxProposals: 8, maxWaitingReads: 4 },
  { snapshotEntries: 3 },
  { snapshotChunkBytes: 16, snapshotWindowBytes: 48 },
  { maxRetainedBytes: 1, lowDiskEntryBytes: 1 },
  { decideTicks: 1, decidedFlushTicks: 2 },
  { checkQuorumTicks: 40, readTicks: 40 },
  { diskStallTicks: 6, progressTicks: 4 },
];

/** The nodes in the order of their IDs. A joiner starts when a change has added it. */
const MEMBERS = [
  { voters: 3, learners: 0, joiners: 0 },
  { voters: 3, learners: 1, joiners: 0 },
  { voters: 4, learners: 0, joiners: 0 },
  { voters: 1, learners: 2, joiners: 1 },
  { voters: 3, learners: 2, joiners: 0 },
  { voters: 3, learners: 1, joiners: 1 },
  { voters: 4, learners: 1, joiners: 0 },
  // Only with five voters can a quorum decide entries while two others are in an exchange.
  { voters: 5, learners: 0, joiners: 0 },
  { voters: 5, learners: 0, joiners: 0 },
  { voters: 5, learners: 0, joiners: 0 },
];

export interface Setup {
  readonly members: (typeof MEMBERS)[number];
  readonly habits: readonly Habit[];
  readonly limits: readonly Partial<CoreOptions>[];
}

export const anyMembers = fc.constantFrom(...MEMBERS);

export function anySetupOf(members: Setup["members"]): fc.Arbitrary<Setup> {
  return fc.record({
    members: fc.constant(members),
    habits: anySubset(Object.keys(HABITS) as Habit[]),
    limits: anySubset(LIMITS),
  });
}

/** Each item is in half of the subsets, and shrinking removes it. */
export function anySubset<T>(items: readonly T[]): fc.Arbitrary<T[]> {
  return fc.tuple(...items.map(() => fc.boolean())).map((has) => items.filter((_, at) => has[at]));
}

export function resolveOptions({ limits }: Setup): CoreOptions {
  return resolveCoreOptions(Object.assign({}, TIMES, ...limits));
}

export function describeSetup({ members, habits, limits }: Setup): string[] {
  const nodes = Object.entries(members).filter(([, count]) => count > 0);
  const options = limits.flatMap((limit) => Object.entries(limit));
  const list = (entries: [string, number][]) =>
    entries.map(([name, value]) => `${name}: ${value}`).join(", ");
  return [
    `Node 1 is elected in a new cluster (${list(nodes)}).`,
    ...(options.length > 0 ? [`Its options include ${list(options)}.`] : []),
    ...habits.map((habit) => HABITS[habit]),
  ];
}
