import { describe, expect, test } from "vitest";
import {
  type Links,
  randomLinks,
  runElection,
  shapedLinks,
} from "../support/paxos/election-world.ts";
import { isQuick, SEEDED } from "../support/seeds.ts";

/** Those that failed once are the last four. */
const seeds = isQuick ? [1] : [1, 2, 3, 4, 29, 33, 40, 173];

const kinds: readonly (readonly [
  name: string,
  linksOf: (seed: number) => Links,
  falseHints: number,
])[] = [
  ["random topologies", randomLinks, 0],
  ["stars", (seed) => shapedLinks("star", seed), 0],
  ["chains", (seed) => shapedLinks("chain", seed), 0],
  ["rings", (seed) => shapedLinks("ring", seed), 0],
  ["random topologies, with false words of lost connections", randomLinks, 0.01],
];

describe.each(kinds)("on %s", (_, linksOf, falseHints) => {
  test.each(seeds)(
    "a stable leader emerges if a node reaches a quorum, and otherwise no node campaigns (seed %i; 2,000 by `scripts/elections.ts`)",
    SEEDED,
    (seed) => {
      const report = runElection({ seed, links: linksOf(seed), falseHints });
      expect(report).toMatchObject({
        leaders: report.winnable ? 1 : 0,
        lateElections: 0,
        lateCampaigns: 0,
        outside: 0,
      });
    },
  );
});
