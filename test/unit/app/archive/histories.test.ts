/** Whether a recovered cluster may continue the archive of its predecessor. */
import { expect, test } from "vitest";
import type { Base } from "../../../../src/app/archive/files/bases.ts";
import { decideAccess, toHistoryEnd } from "../../../../src/app/archive/planning/histories.ts";
import type { Origin } from "../../../../src/machine/origins.ts";

const FEED_SEED = 7;
const LOST_CHANGES = { type: "refuse", reason: "lost-changes" };

test("an archive is refused if it has commands that the recovery has not seen", () => {
  expect(decideAfterRecovery(3, createBase(3))).toEqual({ type: "continue" });
  expect(decideAfterRecovery(3, createBase(4))).toMatchObject(LOST_CHANGES);
});

test("a longer branch that was given up does not hide such commands", () => {
  const acceptance = { ...createOrigin("acceptance", 1), seen: [toHistoryEnd(createBase(9))] };
  expect(decideAfterRecovery(3, createBase(4, [acceptance]))).toMatchObject(LOST_CHANGES);
});

/** Decides for a cluster that has inherited the feed through `position`. */
function decideAfterRecovery(position: number, base: Base) {
  const origins = [...(base.history?.origins ?? []), createOrigin("new", position)];
  return decideAccess({ clusterId: "new", origins, seeds: [FEED_SEED] }, { bases: [base] });
}

function createOrigin(clusterId: string, position: number): Origin {
  const from = [{ machine: "a", seed: FEED_SEED, position }];
  return { clusterId, parentId: "old", from, seen: [] };
}

function createBase(position: number, origins: readonly Origin[] = []): Base {
  const end = { position, hash: 0 };
  return {
    serial: 1,
    clusterId: "old",
    entry: position,
    bytes: 1,
    fromMs: 0,
    throughMs: 0,
    machines: [{ name: "a", seed: FEED_SEED, from: end, through: end, files: [], consumers: [] }],
    history: { archiveId: "archive", origins, runningMs: 0, unfedRounds: 0 },
  };
}
