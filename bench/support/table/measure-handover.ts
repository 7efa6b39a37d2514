/** Measures the slowest `getTs` while a leader stops gracefully, and prints JSON lines. */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "tsoracle/client";
import type { BenchCluster } from "../clusters.ts";
import { Caller, follows, LEAD_MS, warmUp } from "../failover.ts";
import { median, round3 } from "../figures.ts";
import { servedBy, startOracleCluster, startReusingCluster } from "../oracle-nodes.ts";
import { print, type Settings } from "../rounds.ts";
import { countFaults, HANDOVER_ROW } from "./failover-rows.ts";

export async function measureHandover(directory: string, settings: Settings): Promise<void> {
  const bench = HANDOVER_ROW.name;
  const sides = [];
  for (const side of HANDOVER_ROW.sides) {
    const start = side === "reusing" ? startReusingCluster : startOracleCluster;
    const cluster = await start({ directory: join(directory, side) });
    const client = OracleClient.connect(servedBy(cluster).address);
    await warmUp(() => client.getTs(), settings);
    sides.push({ side, cluster, client, timesMs: [] as number[] });
  }
  for (let round = 1; round <= countFaults(settings.rounds); round++) {
    for (const { side, cluster, client, timesMs } of sides) {
      const ms = await measureStop(cluster, client);
      timesMs.push(ms);
      print({ line: "failover", bench, side, round, ms });
    }
  }
  for (const { side, cluster, client, timesMs } of sides) {
    await client.close();
    await cluster.close();
    const worstMs = Math.max(...timesMs);
    print({ line: "failovers", bench, side, medianMs: median(timesMs), worstMs });
  }
  const [defaultMs = 0, reusingMs = 0] = sides.map(({ timesMs }) => median(timesMs));
  print({ line: "ratio", bench, over: "default", wait: round3(reusingMs / defaultMs) });
}

/**
 * Returns the longest time between two answers in ms, once the node has rejoined. The first answer
 * after the signal would show nothing, because it can still come from the old leader.
 */
async function measureStop(cluster: BenchCluster, client: OracleClient): Promise<number> {
  let answeredAt = 0;
  let longestMs = 0;
  const caller = new Caller(async () => {
    await client.getTs();
    const now = performance.now();
    longestMs = Math.max(longestMs, now - answeredAt);
    answeredAt = now;
  });
  await caller.nextCall();
  const leader = cluster.nodes[await cluster.leader()];
  if (leader === undefined) throw new Error("the cluster has no leader");
  await delay(LEAD_MS * (1 + Math.random()));
  longestMs = 0;
  leader.signal("SIGTERM");
  await leader.process.ended;
  await caller.nextCall();
  await caller.close();
  leader.launch();
  await follows(leader);
  return Math.round(longestMs);
}
