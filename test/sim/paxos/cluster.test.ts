import { describe, expect, test } from "vitest";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { SimulationFailure } from "../../../src/testing/cluster/failure.ts";
import { drawSettings, PROFILES } from "../../../src/testing/cluster/settings.ts";
import { isNightly, seedsUpTo } from "../../support/seeds.ts";
import { simulateCluster } from "../../support/simulators/cluster/simulation.ts";

describe.each(PROFILES)("profile %s", (profile) => {
  test.each(seedsUpTo(6))(
    "seed %i keeps every guarantee, and the cluster recovers",

    (seed) => {
      const report = simulateCluster({ seed, profile });
      expect(report.events).toBeGreaterThanOrEqual(5_000);
      expect(report.undecidedKeys).toBe(0);
      // A slow run may have no fault other than its slow disks and links.
      if (profile === "calm" || profile === "slow") return;
      expect(report.struck.length, "injected faults").toBeGreaterThanOrEqual(3);
    },
  );
});

test.each(seedsUpTo(3))("seed %i of the profile slow delays writes or messages", (seed) => {
  const { core, ticksUs } = drawSettings(seed, "slow");
  const electionUs = resolveCoreOptions(core).electionTicks * Math.min(...ticksUs);
  let isHealed = false;
  let delays = 0;
  simulateCluster({
    seed,
    profile: "slow",
    trace: (event) => {
      // Until then, an ordinary fault could be the cause of a delay.
      isHealed ||= event.type === "note" && event.what === "everything is healed";
      const count = (endsAtUs = 0) => {
        if (isHealed && endsAtUs - event.atUs > electionUs / 4) delays += 1;
      };
      if (event.type === "write-begun") count(event.endsAtUs);
      if (event.type === "sent" && event.fate.type === "arrives") count(event.fate.atUs[0]);
    },
  });
  expect(delays).toBeGreaterThanOrEqual(10);
});

test.each(["partitions", "crash-storm"] as const)("leaders announce pauses (E7): %s", (profile) => {
  let pauses = 0;
  simulateCluster({
    seed: 1,
    profile,
    trace: (event) => {
      if (event.type === "received" && event.body.type === "pause") pauses += 1;
    },
  });
  expect(pauses).toBeGreaterThan(0);
});

test("a connected majority replaces a leader that pauses without a quorum (E7)", () => {
  const seeds = Array.from({ length: 100 }, (_, index) => 3 * index + 1)
    .filter((seed) => drawSettings(seed, "partitions").nodes >= 5)
    .slice(0, 8);
  expect(seeds).toHaveLength(8);
  for (const seed of isNightly ? seeds : seeds.slice(0, 3)) {
    const settings = { ...drawSettings(seed, "partitions"), chaosEvents: 500 };
    simulateCluster({ seed, profile: "partitions", settings });
  }
});

test("recording a trace does not change the run", () => {
  let lines = 0;
  const looked = simulateCluster({ seed: 9, trace: () => (lines += 1) });
  expect(looked.traceHash).toBe(simulateCluster({ seed: 9 }).traceHash);
  expect(lines).toBeGreaterThan(looked.events);
});

test("settings survive JSON", () => {
  const settings = drawSettings(10, "partitions");
  const again: typeof settings = JSON.parse(JSON.stringify(settings));
  expect(simulateCluster({ seed: 10, profile: "partitions", settings: again }).traceHash).toBe(
    simulateCluster({ seed: 10, profile: "partitions" }).traceHash,
  );
});

test("a violation found by an observer ends the run, with the command that reproduces it", () => {
  const nothing = (): void => {};
  const observer = {
    started: nothing,
    turned: nothing,
    written: nothing,
    asked: nothing,
    stopped: nothing,
  };
  const applied = (): never => {
    throw new Error("planted");
  };
  const run = (): unknown =>
    simulateCluster({ seed: 3, profile: "calm", observers: [{ ...observer, applied }] });
  expect(run).toThrow(SimulationFailure);
  expect(run).toThrow('planted; again: simulateCluster({ seed: 3, profile: "calm" })');
});

test("a member with a failed campaign returns after a slow decision, and the cluster stays calm", () => {
  let healedAtUs: number | undefined;
  let rebidAtUs = 0;
  const { convergedMs, settings } = simulateCluster({
    seed: 880_355,
    profile: "members",
    trace: (event) => {
      if (event.type === "note" && event.what === "everything is healed") healedAtUs ??= event.atUs;
      if (event.type === "role" && event.reason === "rebid") rebidAtUs = event.atUs;
    },
  });
  // The seed reaches its case if the rebid follows the three timeouts in which the nodes settle.
  const electionUs =
    resolveCoreOptions(settings.core).electionTicks * Math.max(...settings.ticksUs);
  expect(rebidAtUs - 3 * electionUs - 1_000 * convergedMs).toBeGreaterThan(healedAtUs ?? Infinity);
});

test("a healed node that slowly downloads a second snapshot is making progress", () => {
  let isHealed = false;
  const downloads = new Map<unknown, Set<string>>();
  simulateCluster({
    seed: 382_200_731,
    profile: "members",
    trace: (event) => {
      isHealed ||= event.type === "note" && event.what === "everything is healed";
      if (!isHealed || event.type !== "sent" || event.body.type !== "snapshot-chunk") return;
      const snapshots = downloads.get(event.to) ?? new Set();
      downloads.set(event.to, snapshots.add(event.body.snapshot));
    },
  });
  // The seed reaches its case only if one node is sent two snapshots.
  expect(Math.max(...[...downloads.values()].map(({ size }) => size))).toBeGreaterThanOrEqual(2);
});

test.each([914_001_701, 914_002_848])(
  "S3: a node without a state downloads a snapshot again after its copy was damaged, seed %i",
  (seed) => {
    const advanced = new Set<string>();
    let repeats = 0;
    simulateCluster({
      seed,
      profile: "lanes",
      trace: (event) => {
        if (event.type !== "sent" || event.body.type !== "snapshot-request") return;
        const { snapshot, position, length } = event.body;
        const download = `${event.node} ${event.state?.boot} ${snapshot}`;
        if (position > 0 && length > 1) advanced.add(download);
        if (position === 0 && advanced.has(download)) repeats += 1;
      },
    });
    expect(repeats, "downloads that began again").toBeGreaterThan(0);
  },
);

test.each([914_000_148, 136_000_569])(
  "C5: a healed quorum outlasts a source whose facts do not arrive, seed %i",
  (seed) => {
    const { settings, coreSettledMs } = simulateCluster({ seed, profile: "lanes" });
    const electionUs =
      resolveCoreOptions(settings.core).electionTicks * Math.max(...settings.ticksUs);
    // Without a stalled source, the check allows 60 election timeouts.
    expect(1_000 * coreSettledMs).toBeGreaterThan(60 * electionUs);
  },
);

test("P1: a catch-up resends the window of a leader that has handed over", () => {
  let isCatchingUp = false;
  let rejections = 0;
  simulateCluster({
    seed: 914_002_345,
    profile: "slow",
    trace: (event) => {
      isCatchingUp ||= event.type === "note" && event.what === "a node returns with a backlog";
      if (isCatchingUp && event.type === "sent" && event.body.type === "reject") rejections += 1;
    },
  });
  expect(rejections).toBeGreaterThanOrEqual(4);
});
