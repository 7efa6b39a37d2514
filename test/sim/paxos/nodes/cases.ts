/** The options and the faults of a case. */
import * as fc from "fast-check";
import { nightlyOnly } from "../../../support/seeds.ts";

type Drawn<A> = A extends fc.Arbitrary<infer T> ? T : never;
export type Case = Drawn<typeof anyCase>;
export type Step = Drawn<typeof anyStep>;
export type OperationFault = Drawn<typeof anyOperationFault>;

const ELECTION_TICKS = 10;

/** Each limit is either reached within a few commands, or has its default. */
const anyCore = fc
  .record({
    maxProposals: fc.constantFrom(undefined, 3, 8),
    maxWaitingReads: fc.constantFrom(undefined, 2, 8),
    maxWriteBytes: fc.constantFrom(undefined, 1, 150),
    maxFetchBytes: fc.constantFrom(undefined, 150),
    maxRetainedBytes: fc.constantFrom(undefined, 1, 1),
    cacheBytes: fc.constantFrom(undefined, 0, 300),
    snapshotEntries: fc.constantFrom(undefined, 3, 4, 6, 12),
    snapshotChunkBytes: fc.constantFrom(undefined, 200),
    readTicks: fc.constantFrom(undefined, 5),
    decideTicks: fc.constantFrom(0, 1, 3),
    diskStallTicks: fc.constantFrom(undefined, ELECTION_TICKS),
  })
  .map((core) => ({
    ...core,
    maxUncommittedEntries: core.maxProposals,
    heartbeatTicks: 2,
    hintTicks: 3,
    probationTicks: 3,
    transferTicks: ELECTION_TICKS,
    campaignTicks: 2 * ELECTION_TICKS,
    snapshotTicks: 2 * ELECTION_TICKS,
  }));

export const ELECTION_TIMEOUT_MS = 10 * ELECTION_TICKS;

const anyOperationFault = fc.record({
  type: fc.constant("operation"),
  operation: fc.oneof(
    fc.constantFrom("write", "write", "apply"),
    fc.constantFrom("read", "readSnapshot", "restore"),
    fc.constantFrom("capture", "writeSnapshot", "finishSnapshot"),
  ),
  /** The number of such operations that succeed first. */
  after: fc.nat(3),
  effect: fc.constantFrom("fail", "fail afterwards", "stall", "crash afterwards"),
});

const anyStep = fc.record({
  fault: fc.oneof(
    { weight: 3, arbitrary: anyOperationFault },
    {
      weight: 4,
      arbitrary: fc.record({
        type: fc.constantFrom("isolate", "delay input", "crash", "close", "transfer"),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        type: fc.constant("close after"),
        /** The node is closed in whichever role this fault has left it. */
        earlier: fc.constantFrom("isolate", "delay input"),
      }),
    },
    fc.record({ type: fc.constantFrom("crash all", "empty disk", "suspend") }),
    fc.record({ type: fc.constantFrom("join", "promote", "demote", "remove") }),
  ),
  target: fc.oneof(fc.constant("leader"), fc.nat(5)),
  /** The duration of the fault, on either side of the election timeout. */
  lastsMs: fc.constantFrom(20, 150, 300),
  /** The time until the next step, so that faults can overlap. */
  nextMs: fc.constantFrom(5, 100, 300),
});

export const anyCase = fc.noBias(
  fc.record({
    /** Determines the calls, and the duration of each operation. */
    seed: fc.noShrink(fc.nat()),
    nodes: fc.constantFrom(3, 3, 3, 3, 3, 1, ...nightlyOnly(2, 5)),
    linkMs: fc.constantFrom(1, 4),
    diskMs: fc.constantFrom(1, 8),
    core: anyCore,
    /** How a write of the leader fails, shortly before the final power cut. */
    lastWrite: fc.constantFrom("fail", "fail afterwards"),
    steps: fc.array(anyStep, { minLength: 1, maxLength: 12, size: "max" }),
  }),
);
