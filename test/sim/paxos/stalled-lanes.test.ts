/** Q5 in the simulator: the lane for entries stalls, and heartbeats continue. */
import { expect, test } from "vitest";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import type { ClusterObserver } from "../../../src/testing/cluster/observed.ts";
import { drawSettings } from "../../../src/testing/cluster/settings.ts";
import { seedsUpTo } from "../../support/seeds.ts";
import { simulateCluster } from "../../support/simulators/cluster/simulation.ts";

const nothing = (): void => undefined;

/**
 * Without Q5, such a leader stays forever: Q4 needs a quorum that is in step, and no sync arrives.
 */
test.each(seedsUpTo(4))(
  "seed %i: a node whose entries reach no peer does not remain the leader",

  (seed) => {
    const calm = drawSettings(seed, "calm");
    const core = resolveCoreOptions(calm.core);
    const electionUs = core.electionTicks * core.tickMs * 1_000;
    /** @returns the reasons of all role changes, in order */
    const run = (stalled: number | undefined) => {
      const events: { readonly node: number; readonly what: string }[] = [];
      const observer: ClusterObserver = {
        started: nothing,
        written: nothing,
        asked: nothing,
        stopped: nothing,
        applied: nothing,
        turned: ({ node }, actions) => {
          for (const event of actions.events) {
            if (event.type === "role") events.push({ node, what: event.reason });
          }
        },
      };
      const peers = calm.prios.map((_, index) => index + 1).filter((id) => id !== stalled);
      const forUs = 1_000 * electionUs;
      const script =
        stalled === undefined
          ? []
          : ([
              { atUs: 0, fault: { type: "laneStall", node: stalled, peers, lane: "bulk", forUs } },
              // A script keeps the run from healing until its last fault, and this one is harmless.
              { atUs: 15 * electionUs, fault: { type: "diskStall", node: stalled, forUs: 0 } },
            ] as const);
      const settings = { ...calm, faults: { ...calm.faults, script } };
      simulateCluster({ seed, profile: "calm", settings, observers: [observer] });
      return events;
    };
    const first = run(undefined).find(({ what }) => what === "elected")?.node;

    const events = run(first);
    const leaders = events.filter(({ what }) => what === "elected").map(({ node }) => node);
    expect(leaders[0]).toBe(first);
    expect(events).toContainEqual({ node: first, what: "stalled-lane" });
    expect(leaders.at(-1)).not.toBe(first);
  },
);
