/** What the head reveals about a history of commits and leaderships. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { beginEpoch } from "../../../../src/backends/stores/postgres/election.ts";
import {
  acceptedHead,
  determineOutcome,
  ENDED_MAX,
  type Head,
  hasLost,
  successor,
} from "../../../../src/backends/stores/shared/head.ts";
import { property } from "../../../support/property.ts";

/** True begins an epoch, false commits. A failed attempt may have used up a commit number. */
const steps = (maxLength: number) =>
  fc.array(fc.tuple(fc.boolean(), fc.integer({ min: 1, max: 3 })), { minLength: 1, maxLength });

function historyOf(from: Head | undefined, list: readonly [boolean, number][], nowMs = 1): Head[] {
  let head = from;
  return list.map(([isNewEpoch, gap]) => {
    head =
      isNewEpoch || head === undefined
        ? beginEpoch(head, nowMs)
        : successor(head, { reign: head.reign, commit: head.commit + gap });
    return head;
  });
}

property(
  "a head lacks exactly the commits that came after it",
  fc.property(steps(40), (list) => {
    const history = historyOf(undefined, list);
    for (const [at, found] of history.entries()) {
      for (const [seenAt, seen] of history.entries()) {
        expect(hasLost(found, seen)).toBe(seenAt > at);
      }
    }
  }),
);

property(
  "new leaders on an older or empty state do not hide the loss, but an operator accepts it",
  fc.property(steps(20), fc.nat(), steps(ENDED_MAX - 2), (list, cut, after) => {
    const history = historyOf(undefined, list);
    const kept = cut % history.length;
    const restored = history[kept - 1];
    const later = historyOf(restored, [[true, 1], ...after], 1_000);
    const accepted = acceptedHead(restored, beginEpoch(restored, 1_000));
    for (const seen of history.slice(kept)) {
      for (const found of later) expect(hasLost(found, seen)).toBe(true);
      for (const found of historyOf(accepted, after)) expect(hasLost(found, seen)).toBe(false);
    }
  }),
);

property(
  "the outcome of a commit is right, or unknown after too many leaders",
  fc.property(steps(10), fc.boolean(), steps(30), (list, isStored, after) => {
    const before = historyOf(undefined, list).at(-1) as Head;
    const sent = successor(before, { reign: before.reign, commit: before.commit + 1 });
    const found = historyOf(isStored ? sent : before, [[true, 1], ...after]).at(-1) as Head;
    const determine = () => determineOutcome({ before, sent }, found, true);
    // `FencedStore.commit` may reject if the outcome is not certain.
    if (found.reign - before.reign > ENDED_MAX) expect(determine).toThrow(/unknown/);
    else expect(determine()).toBe(isStored ? "committed" : "fenced");
  }),
);
