/** What a leader must remember of a follower's disk (I3), as the simulator checks it. */
import { expect, test } from "vitest";
import type { NodeId, Slot } from "../../../src/lib/base/ids.ts";
import type { Ballot } from "../../../src/paxos/core/model/ballot.ts";
import { assertCountedIsClaimed } from "../../../src/testing/cluster/safety/votes.ts";

const ballot: Ballot = { round: 2, prio: 0, node: 2 as NodeId };
const follower = 4 as NodeId;

/** The follower acknowledges the slots through 52 before a truncation, and later ones after it. */
const cuts = [
  { after: 0 as Slot, cut: 0 },
  { after: 52 as Slot, cut: 1 },
];

function leader() {
  const peer = { id: follower, state: "streaming" as const, match: 52 as Slot };
  const role = { type: "leader" as const, ballot, peers: new Map([[follower, peer]]) };
  return {
    peer,
    check: (cut: number, last: number) => () =>
      assertCountedIsClaimed(
        2 as NodeId,
        {
          role,
          claims: new Map([
            [follower, { promised: ballot, accepted: ballot, cut, last: last as Slot }],
          ]),
        },
        [{ node: follower, cuts }],
      ),
  };
}

test("a leader remembers each acknowledgement that it counts", () => {
  const { check } = leader();
  expect(check(0, 52)).not.toThrow();
  expect(check(0, 51)).toThrow("a leader remembers each acknowledgement it counts");
});

test("a follower may claim fewer entries after its log was truncated, as by a snapshot", () => {
  const { check, peer } = leader();
  expect(check(0, 52)).not.toThrow();
  expect(check(1, 47)).not.toThrow();
  peer.match = 60 as Slot;
  expect(check(1, 59)).toThrow("a leader remembers each acknowledgement it counts");
});
