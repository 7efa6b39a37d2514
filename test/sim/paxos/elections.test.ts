import { expect, test } from "vitest";
import {
  type Links,
  randomLinks,
  runElection,
  shapedLinks,
} from "../../support/paxos/election-world.ts";
import { seedsUpTo } from "../../support/seeds.ts";

/** `scripts/campaigns/elections.ts` runs 2,000 seeds. */
const seeds = seedsUpTo(6);

const kinds: readonly (readonly [
  name: string,
  linksOf: (seed: number) => Links,
  falseHints: number,
])[] = [
  ["random topologies", randomLinks, 0],
  ["stars", (seed) => shapedLinks("star", seed), 0],
  ["chains", (seed) => shapedLinks("chain", seed), 0],
  ["rings", (seed) => shapedLinks("ring", seed), 0],
  ["random topologies, with false reports of lost connections", randomLinks, 0.01],
];

for (const [name, linksOf, falseHints] of kinds) {
  test.each(seeds)(
    `on ${name}, a stable leader emerges if a node reaches a quorum, and otherwise no node campaigns (seed %i)`,

    (seed) => {
      const report = runElection({ seed, links: linksOf(seed), falseHints });
      expect(report).toMatchObject({
        leaders: report.winnable ? 1 : 0,
        lateElections: 0,
        lateCampaigns: 0,
        outside: 0,
      });
      if (falseHints > 0) expect(report.falseReports).toBeGreaterThan(0);
    },
  );
}
