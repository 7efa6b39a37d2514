/**
 * Runs leader elections with the real protocol core while some links are permanently cut. Covers
 * random topologies, stars, chains and rings, each with and
 * without false reports of lost connections. Prints how long the elections took. Exits with 1 if a
 * topology that allows a leader ends up without one, or keeps changing its leader.
 *
 *     npx tsx scripts/campaigns/elections.ts [--seeds N] [--from S]
 *
 *     --seeds N    N random topologies (2,000 by default), and up to 200 of each other kind
 *     --from S     the first seed, 1 by default
 */
import { parseArgs } from "node:util";
import {
  type ElectionReport,
  type Links,
  randomLinks,
  runElection,
  type Shape,
  shapedLinks,
} from "../../test/support/paxos/election-world.ts";
import { quantile } from "./sim/distribution.ts";
import { numberOption } from "./sim/options.ts";

const { values } = parseArgs({ options: { seeds: { type: "string" }, from: { type: "string" } } });
const first = numberOption("from", values.from ?? "1");
const all = Array.from(
  { length: numberOption("seeds", values.seeds ?? "2000") },
  (_, index) => first + index,
);
const some = all.slice(0, 200);

const shaped = (shape: Shape) => (seed: number) => shapedLinks(shape, seed);
campaign("random topologies", all, randomLinks);
campaign("stars", some, shaped("star"));
campaign("chains", some, shaped("chain"));
campaign("rings", some, shaped("ring"));
campaign("random topologies, 1 % false reports", all, randomLinks, 0.01);
for (const shape of ["star", "chain", "ring"] as const) {
  campaign(`${shape}s, 1 % false reports`, some, shaped(shape), 0.01);
}

function campaign(
  name: string,
  seeds: readonly number[],
  linksOf: (seed: number) => Links,
  falseHints = 0,
): void {
  const settle: number[] = [];
  const failures: string[] = [];
  let unwinnable = 0;
  for (const seed of seeds) {
    const report = runElection({ seed, links: linksOf(seed), falseHints });
    const problem = problemIn(report);
    if (problem !== undefined) failures.push(`seed ${seed}: ${problem}`);
    if (report.winnable) settle.push(report.settledAfter);
    else unwinnable += 1;
  }
  settle.sort((a, b) => a - b);
  const at = (share: number): string => `${(quantile(settle, share) / 100).toFixed(2)} s`;
  console.log(
    `${name}: ${seeds.length} seeds, in ${unwinnable} no node reaches a quorum; one leader after: median ${at(0.5)}, p99 ${at(0.99)}, most ${at(1)}; ${failures.length} failed`,
  );
  for (const text of failures.slice(0, 10)) console.log(`  ${text}`);
  if (failures.length > 0) process.exitCode = 1;
}

function problemIn({
  winnable,
  leaders,
  lateElections,
  lateCampaigns,
  outside,
}: ElectionReport): string | undefined {
  if (!winnable) {
    return lateCampaigns > 0 || leaders > 0
      ? `no node reaches a quorum, but ${lateCampaigns} campaigns began and ${leaders} nodes lead`
      : undefined;
  }
  if (leaders !== 1) return `${leaders} nodes lead with a quorum, not one`;
  if (lateElections > 0) {
    return `the leader changed ${lateElections} times after the election had settled`;
  }
  if (lateCampaigns > 0) return `${lateCampaigns} campaigns began after the election had settled`;
  return outside > 0 ? `${outside} members do not follow the leader that reaches them` : undefined;
}
