import * as fc from "fast-check";
import { expect } from "vitest";
import { type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import { unreachable } from "../../../src/lib/base/invariant.ts";
import { Allocator, type GrantOutcome } from "../../../src/oracle/rules/allocator.ts";
import {
  GRANT_COUNT_MAX,
  PHYSICAL_MS_MAX,
  packTimestamp,
} from "../../../src/oracle/rules/timestamp.ts";
import { property } from "../../support/property.ts";
import { AllocatorModel } from "./allocator-model.ts";

const AHEAD_MS = 30;

type Step =
  | { readonly type: "clock"; readonly by: number }
  | { readonly type: "grant"; readonly count: number }
  | { readonly type: "safe-point" }
  /**
   * The extension becomes durable immediately, and its answer arrives `late` steps later, perhaps
   * under another leader.
   */
  | { readonly type: "extend"; readonly late: number }
  /** A reply to an earlier epoch's extension, with a high water at or above the durable one. */
  | { readonly type: "extend-fenced"; readonly epochsBack: number; readonly by: number }
  | { readonly type: "gain"; readonly failoverAdvanceMs: number }
  | { readonly type: "lose" };

/** A call of the allocator, its result, and the durable high water at that time. */
type Call = { readonly now: number; readonly durable: number } & (
  | {
      readonly type: "lead";
      readonly epoch: Epoch;
      readonly floor: number;
      readonly highWater: number;
    }
  | { readonly type: "clear" }
  | { readonly type: "grant"; readonly count: number; readonly outcome: GrantOutcome }
  | { readonly type: "safe-point"; readonly safePoint: number }
  | { readonly type: "target"; readonly target: number; readonly before: number }
  | {
      readonly type: "extend";
      readonly epoch: Epoch;
      readonly highWater: number;
      readonly isOwn: boolean;
      readonly extended: boolean;
    }
);

const anyCount = fc.oneof(
  { arbitrary: fc.integer({ min: 1, max: 5 }), weight: 4 },
  {
    arbitrary: fc.constantFrom(
      GRANT_COUNT_MAX / 2,
      GRANT_COUNT_MAX - 5,
      GRANT_COUNT_MAX - 1,
      GRANT_COUNT_MAX,
    ),
    weight: 4,
  },
  { arbitrary: fc.integer({ min: 1, max: GRANT_COUNT_MAX }), weight: 2 },
  {
    arbitrary: fc.constantFrom(
      0,
      -1,
      1.5,
      Number.NaN,
      GRANT_COUNT_MAX + 1,
      Number.POSITIVE_INFINITY,
    ),
    weight: 1,
  },
);
const anyTick = fc.oneof(
  { arbitrary: fc.integer({ min: 0, max: 10 }), weight: 6 },
  { arbitrary: fc.integer({ min: -30, max: 0 }), weight: 3 },
  { arbitrary: fc.integer({ min: -100_000, max: 100_000 }), weight: 1 },
);
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { arbitrary: fc.record({ type: fc.constant("grant"), count: anyCount }), weight: 10 },
  { arbitrary: fc.record({ type: fc.constant("clock"), by: anyTick }), weight: 4 },
  { arbitrary: fc.record({ type: fc.constant("extend"), late: fc.nat(3) }), weight: 3 },
  {
    arbitrary: fc.record({
      type: fc.constant("extend-fenced"),
      epochsBack: fc.integer({ min: 1, max: 2 }),
      by: fc.nat(100),
    }),
    weight: 1,
  },
  { arbitrary: fc.record({ type: fc.constant("safe-point") }), weight: 3 },
  { arbitrary: fc.record({ type: fc.constant("gain"), failoverAdvanceMs: fc.nat(40) }), weight: 1 },
  { arbitrary: fc.record({ type: fc.constant("lose") }), weight: 1 },
);
/** The calls of random steps that begin at time 0, today, or near the end of the range. */
const anyCalls = fc
  .tuple(
    fc.constantFrom(0, 1_700_000_000_000, PHYSICAL_MS_MAX - 60),
    fc.nat(40),
    fc.array(anyStep, { maxLength: 80, size: "max" }),
  )
  .map(([start, failoverAdvanceMs, steps]) =>
    callsOf(start, [{ type: "gain", failoverAdvanceMs }, ...steps]),
  );

property(
  "timestamps strictly increase, each grant within one millisecond and within the durable window",
  fc.property(anyCalls, (calls) => {
    let last = -1n;
    for (const call of calls) {
      if (call.type !== "grant" || call.outcome.type !== "granted") continue;
      const { physicalMs, logicalStart, count } = call.outcome.grant;
      expect(count).toBe(call.count);
      expect(physicalMs).toBeLessThanOrEqual(call.durable);
      expect(packTimestamp({ physicalMs, logical: logicalStart })).toBeGreaterThan(last);
      // This throws if the grant spans two milliseconds.
      last = packTimestamp({ physicalMs, logical: logicalStart + count - 1 });
    }
  }),
);

property(
  "the allocator equals the model",
  fc.property(anyCalls, (calls) => {
    const model = new AllocatorModel();
    for (const call of calls) {
      if (call.type === "lead") {
        model.lead(call.floor, call.highWater);
      } else if (call.type === "clear") {
        model.clear();
      } else if (call.type === "grant") {
        expect(call.outcome).toEqual(model.grant(call.count, call.now));
      } else if (call.type === "safe-point") {
        expect(call.safePoint).toBe(model.safePoint(call.now, AHEAD_MS));
      } else if (call.type === "target") {
        expect(call.target).toBe(model.extensionTarget(call.now, AHEAD_MS));
      } else {
        expect(call.extended).toBe(call.isOwn && model.extend(call.highWater));
      }
    }
  }),
);

property(
  "a call that fails leaves the state unchanged: without the failed calls, the others return the same",
  fc.property(anyCalls, (calls) => {
    const other = new Allocator();
    for (const call of calls) {
      if (call.type === "lead") {
        other.lead(call);
      } else if (call.type === "clear") {
        other.clear();
      } else if (call.type === "grant" && call.outcome.type === "granted") {
        expect(other.grant(call.count, call.now)).toEqual(call.outcome);
      } else if (call.type === "safe-point") {
        expect(other.safePoint(call.now, AHEAD_MS)).toBe(call.safePoint);
      } else if (call.type === "target") {
        expect(other.extensionTarget(call.now, AHEAD_MS)).toBe(call.target);
      } else if (call.type === "extend" && call.extended) {
        expect(other.extend(call.epoch, call.highWater)).toBe(true);
      }
    }
  }),
);

property(
  "a safe point is below every timestamp granted after it, and never goes down within a leadership",
  fc.property(anyCalls, (calls) => {
    let highest = 0;
    let lastSafePoint = 0;
    for (const call of calls) {
      // "The safe frontier never decreases" only bounds later timestamps by `getCurrentMaxSafe`.
      if (call.type === "clear") lastSafePoint = 0;
      if (call.type === "grant" && call.outcome.type === "granted") {
        expect(call.outcome.grant.physicalMs).toBeGreaterThan(highest);
      }
      if (call.type !== "safe-point") continue;
      expect(call.safePoint).toBeGreaterThanOrEqual(lastSafePoint);
      lastSafePoint = call.safePoint;
      highest = Math.max(highest, call.safePoint);
    }
  }),
);

property(
  "an extension asks for more than the present window, and for no more than the range holds",
  fc.property(anyCalls, (calls) => {
    for (const call of calls) {
      if (call.type !== "target") continue;
      expect(call.target).toBeGreaterThan(call.before);
      if (call.before < PHYSICAL_MS_MAX) expect(call.target).toBeLessThanOrEqual(PHYSICAL_MS_MAX);
    }
  }),
);

property(
  "an answer to another epoch never extends the window",
  fc.property(anyCalls, (calls) => {
    for (const call of calls) {
      if (call.type === "extend" && !call.isOwn) expect(call.extended).toBe(false);
    }
  }),
);

/**
 * Runs the steps as a server and its driver would: the floor of each leadership is above everything
 * that was durable before it.
 */
function callsOf(start: number, steps: readonly Step[]): readonly Call[] {
  const allocator = new Allocator();
  const calls: Call[] = [];
  const late: { readonly due: number; readonly epoch: Epoch; readonly highWater: number }[] = [];
  let now = start;
  let durable = 0;
  let epochNumber = 0n;
  // Consecutive epochs differ only in the upper 64 bits.
  const epochOf = (number: bigint): Epoch => epoch(number << 64n);
  const extend = (leadership: Epoch, highWater: number): void => {
    const isOwn = allocator.epoch === leadership;
    calls.push({
      type: "extend",
      now,
      durable,
      epoch: leadership,
      highWater,
      isOwn,
      extended: allocator.extend(leadership, highWater),
    });
  };
  for (const [index, step] of steps.entries()) {
    for (const answer of late.filter(({ due }) => due === index)) {
      extend(answer.epoch, answer.highWater);
    }
    switch (step.type) {
      case "clock":
        now = Math.max(0, now + step.by);
        break;
      case "grant":
        calls.push({
          type: "grant",
          now,
          durable,
          count: step.count,
          outcome: allocator.grant(step.count, now),
        });
        break;
      case "safe-point":
        calls.push({
          type: "safe-point",
          now,
          durable,
          safePoint: allocator.safePoint(now, AHEAD_MS),
        });
        break;
      case "extend": {
        if (allocator.epoch === undefined) break;
        const before = allocator.highWater;
        const target = allocator.extensionTarget(now, AHEAD_MS);
        calls.push({ type: "target", now, durable, target, before });
        // The state machine would refuse this extension.
        if (target > PHYSICAL_MS_MAX) break;
        durable = Math.max(durable, target);
        late.push({ due: index + 1 + step.late, epoch: allocator.epoch, highWater: durable });
        break;
      }
      case "extend-fenced":
        extend(
          epochOf(
            epochNumber > BigInt(step.epochsBack) ? epochNumber - BigInt(step.epochsBack) : 0n,
          ),
          Math.min(durable + step.by, PHYSICAL_MS_MAX),
        );
        break;
      case "gain": {
        const floor = Math.max(durable + 1, now);
        const highWater = floor + step.failoverAdvanceMs;
        allocator.clear();
        calls.push({ type: "clear", now, durable });
        // The state machine would refuse this take-over.
        if (highWater > PHYSICAL_MS_MAX) break;
        durable = highWater;
        epochNumber = epochNumber + 1n;
        allocator.lead({ epoch: epochOf(epochNumber), floor, highWater });
        calls.push({ type: "lead", now, durable, epoch: epochOf(epochNumber), floor, highWater });
        break;
      }
      case "lose":
        allocator.clear();
        calls.push({ type: "clear", now, durable });
        break;
      default:
        unreachable(step);
    }
  }
  return calls;
}
