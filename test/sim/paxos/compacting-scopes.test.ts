/** All runs in which a follower compacts its log while a deposed leader's entries are in flight. */
import { expect, test } from "vitest";
import { BALLOT_ZERO, sameBallot } from "../../../src/paxos/core/model/ballot.ts";
import { COMPACTING_SCOPES } from "../../support/scopes/compacting-scopes.ts";
import { explore } from "../../support/scopes/explore.ts";
import type { DeliveryObserver } from "../../support/scopes/local.ts";

test.each([
  ["compaction-late-sync", "sync"],
  ["compaction-late-accept", "accept"],
] as const)(
  "in every run of the scope %s, a follower acknowledges only its leader's entries (A2, A4, INV-8)",
  (name, type) => {
    const scope = COMPACTING_SCOPES.find((known) => known.name === name);
    if (scope === undefined) throw new Error(`no scope ${name}`);
    const dropped = new Set<string>();
    const { frontier, violation } = explore(
      scope,
      { seconds: Number.POSITIVE_INFINITY, states: 1_000_000 },
      (before, message, outcome) => {
        if (dropsDeposedEntries(before, message, outcome)) dropped.add(message.type);
      },
    );
    expect(violation?.path).toBeUndefined();
    expect(frontier).toBe("empty");
    expect([...dropped]).toContain(type);
  },
  300_000,
);

/**
 * The case of A4: entries under the promised ballot end before the last compacted slot and differ
 * from the facts there, and the follower requests a sync from its last fact.
 */
function dropsDeposedEntries(...[before, message, outcome]: Parameters<DeliveryObserver>): boolean {
  if (message.type !== "sync" && message.type !== "accept") return false;
  const last = message.entries.at(-1);
  return (
    last !== undefined &&
    sameBallot(message.ballot, before.memory.promised) &&
    last.slot < before.disk.image.compactedThrough &&
    last.chain !== before.log.entries[last.slot - 1]?.chain &&
    outcome.sends.some(
      ({ message: sent }) => sent.type === "sync-request" && sameBallot(sent.accepted, BALLOT_ZERO),
    )
  );
}
