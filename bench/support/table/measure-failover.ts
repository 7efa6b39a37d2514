/** Measures how long each client waits after its leader fails, and prints JSON lines. */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { connect, OracleClient } from "tsoracle/client";
import type { Ledger } from "../app-node.ts";
import { type BenchCluster, startApplication, startEtcd } from "../clusters.ts";
import { Caller, connectToEtcd, follows, LEAD_MS, warmUp } from "../failover.ts";
import { median, round3 } from "../figures.ts";
import { startOracleCluster } from "../oracle-nodes.ts";
import { createOrder } from "../orders.ts";
import { print, type Settings } from "../rounds.ts";
import { countFaults, type FAILOVER_LABELS, type FailoverRow, SIGNALS } from "./failover-rows.ts";

interface FailoverSide {
  readonly side: keyof typeof FAILOVER_LABELS;
  readonly cluster: BenchCluster;
  call(): Promise<unknown>;
}

export async function measureFailover(
  { name: bench, electionTimeoutMs }: FailoverRow,
  directory: string,
  settings: Settings,
): Promise<void> {
  const { sides, close } = await openSides(directory, electionTimeoutMs, settings);
  for (const { call } of sides) await warmUp(call, settings);
  const cases = SIGNALS.flatMap((signal) =>
    sides.map((side) => ({ signal, side, timesMs: [] as number[] })),
  );
  for (let round = 1; round <= countFaults(settings.rounds); round++) {
    for (const { signal, side, timesMs } of cases) {
      const ms = await measureFault(side, signal);
      timesMs.push(ms);
      print({ line: "failover", bench, side: side.side, signal, round, ms });
    }
  }
  await close();
  const ratios: Record<string, number | undefined> = {};
  for (const { signal, side, timesMs } of cases) {
    const medianMs = median(timesMs);
    const worstMs = Math.max(...timesMs);
    print({ line: "failovers", bench, side: side.side, signal, medianMs, worstMs });
    ratios[`${side.side}-${signal}`] = round3(medianMs / electionTimeoutMs);
  }
  print({ line: "ratio", bench, over: "election timeout", ratios });
}

/** Returns the ms from the signal to the answer of a later call, once the node has rejoined. */
async function measureFault(
  { side, cluster, call }: FailoverSide,
  signal: (typeof SIGNALS)[number],
): Promise<number> {
  const caller = new Caller(call);
  await caller.nextCall();
  const leader = cluster.nodes[await cluster.leader()];
  if (leader === undefined) throw new Error(`the cluster of ${side} has no leader`);
  await delay(LEAD_MS * (1 + Math.random()));
  leader.signal(signal);
  const began = performance.now();
  await caller.nextCall();
  const ms = Math.round(performance.now() - began);
  await caller.close();
  if (signal === "SIGSTOP") {
    leader.signal("SIGCONT");
  } else {
    await leader.process.ended;
    leader.launch();
  }
  // etcd's leader is only reported once all members answer.
  await (side === "etcd" ? cluster.leader() : follows(leader));
  return ms;
}

async function openSides(directory: string, electionTimeoutMs: number, { nodeFlags }: Settings) {
  const etcd = await startEtcd(join(directory, "etcd"), 0, [
    ...["--election-timeout", String(electionTimeoutMs)],
    ...["--heartbeat-interval", String(electionTimeoutMs / 10)],
  ]);
  const paxos = await startOracleCluster({
    directory: join(directory, "paxos"),
    flags: ["--election-timeout", `${electionTimeoutMs}ms`],
  });
  const app = await startApplication(join(directory, "app"), electionTimeoutMs, nodeFlags);
  const members = connectToEtcd(listEndpoints(etcd));
  const oracle = OracleClient.connect(listEndpoints(paxos));
  const client = connect<{ ledger: Ledger }>({ endpoints: listEndpoints(app).join(",") });
  // In this order, no cluster has two faults in a row.
  const sides: readonly FailoverSide[] = [
    { side: "ts", cluster: paxos, call: () => oracle.getTs() },
    { side: "etcd", cluster: etcd, call: members.put },
    { side: "seq", cluster: paxos, call: () => oracle.getSeq("k", 1) },
    { side: "connect", cluster: app, call: () => client.machines.ledger.issue(createOrder()) },
  ];
  const close = async (): Promise<void> => {
    for (const each of [members, oracle, client, etcd, paxos, app]) await each.close();
  };
  return { sides, close };
}

function listEndpoints({ nodes }: BenchCluster): string[] {
  return nodes.map(({ endpoint }) => endpoint);
}
