import * as fc from "fast-check";
import { expect, test } from "vitest";
import { EPOCH_ZERO, epochParts } from "../../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import {
  BALLOT_ZERO,
  type Ballot,
  compareBallots,
  epochOf,
  formatBallot,
  maxBallot,
  sameBallot,
} from "../../../../src/paxos/core/model/ballot.ts";
import { anyBallot } from "../../../support/paxos/paxos-values.ts";
import { property } from "../../../support/property.ts";

/** Ballots that often differ in one field only. */
const anyPair = fc.oneof(
  fc.tuple(anyBallot, anyBallot),
  fc
    .tuple(anyBallot, anyBallot, fc.constantFrom("round", "prio", "node"))
    .map(([a, b, part]) => [a, { ...a, [part]: b[part] }] as const),
);

property(
  "ballots have the order of their epochs, and only equal ones compare as equal",
  fc.property(anyPair, ([a, b]) => {
    const epochA = epochOf(a);
    const epochB = epochOf(b);
    expect(Math.sign(compareBallots(a, b))).toBe(Math.sign(Number(epochA - epochB)));
    expect(sameBallot(a, b)).toBe(epochA === epochB);
    expect(sameBallot(a, { ...a })).toBe(true);
    expect(
      [a, b]
        .map(epochOf)
        .toSorted((x, y) => (x < y ? -1 : 1))
        .at(-1),
    ).toBe(epochOf(maxBallot(a, b)));
  }),
);

property(
  "the order of ballots is total",
  fc.property(anyBallot, anyBallot, anyBallot, (a, b, c) => {
    const before = (x: Ballot, y: Ballot) => compareBallots(x, y) < 0;
    expect(
      Number(before(a, b)) + Number(before(b, a)) + Number(sameBallot(a, b)),
      "exactly one of three",
    ).toBe(1);
    if (before(a, b) && before(b, c)) expect(before(a, c)).toBe(true);
    expect(compareBallots(BALLOT_ZERO, a)).toBeLessThanOrEqual(0);
  }),
);

property(
  "an epoch contains its ballot, and its lowest 16 bits are 0",
  fc.property(anyBallot, (ballot) => {
    const { hi, lo } = epochParts(epochOf(ballot));
    expect({
      round: Number(hi),
      prio: Number(lo >> 48n),
      node: Number((lo >> 16n) & 0xffff_ffffn),
    }).toEqual(ballot);
    expect(lo & 0xffffn).toBe(0n);
  }),
);

property(
  "a sorted list of ballots is sorted by round, then prio, then node",
  fc.property(fc.array(anyBallot, { maxLength: 10 }), (ballots) => {
    // An independent implementation, which compares zero-padded strings.
    const key = ({ round, prio, node }: Ballot) =>
      [round, prio, node].map((part) => String(part).padStart(16, "0")).join(".");
    expect(ballots.toSorted(compareBallots).map(key)).toEqual(ballots.map(key).toSorted());
  }),
);

test("rounds are compared exactly up to the largest", () => {
  const at = (round: number): Ballot => ({ round, prio: 0, node: 1 as NodeId });
  const most = Number.MAX_SAFE_INTEGER;
  expect(compareBallots(at(most), at(most - 1))).toBeGreaterThan(0);
  expect(compareBallots(at(0), at(most))).toBeLessThan(0);
});

test("an absent ballot equals no ballot, and zero is below all", () => {
  expect(sameBallot(undefined, undefined)).toBe(true);
  expect(sameBallot(undefined, BALLOT_ZERO)).toBe(false);
  expect(sameBallot(BALLOT_ZERO, undefined)).toBe(false);
  expect(epochOf(BALLOT_ZERO)).toBe(EPOCH_ZERO);
});

test("a ballot is formatted as round, prio and node", () => {
  expect(formatBallot({ round: 7, prio: 5, node: 2 as NodeId })).toBe("7.5.2");
});
