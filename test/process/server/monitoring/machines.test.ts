/** What an operator sees of the machines of three application nodes, which run in this process. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { type AppNode, defineMachine, startNode, table } from "../../../../src/app/index.ts";
import type { Machines } from "../../../../src/app/node/options.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import type { Status } from "../../../../src/server/monitoring/status.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";

const IDS = [1, 2, 3];
const state = { rows: table<string, number>() };
const first = defineMachine({
  state,
  commands: {
    store: ({ rows }, key: string) => void rows.set(key, 1),
  },
});

const processes = new Processes();
const nodes = new Map<number, Pick<AppNode, "close" | "parts" | "server" | "monitoringAddress">>();

afterEach(async () => {
  await Promise.all([...nodes.values()].map((node) => node.close()));
  nodes.clear();
  await processes.end();
});

test("replicas that differ are reported within 10 s", async () => {
  const { ledger } = await startCluster();
  await ledger.store("a");
  await expect
    .poll(() => run("status"))
    .toMatch(/^ok: .*(\nledger +\d +1 +1 +1 +0 KiB +active){3}\n$/s);
  expect(await readMetric("differing_replicas")).toEqual([0, 0, 0]);

  const beganAt = performance.now();
  // All three differ, so that no majority outvotes a node, which would stop it.
  for (const [id, { parts }] of nodes) {
    Object.assign(parts.application.findMachine("ledger").machine.state, { hash: id });
  }
  await ledger.store("b");
  await expect.poll(() => readMetric("differing_replicas")).toEqual([2, 2, 2]);
  const output = await run("status");
  expect(performance.now() - beganAt).toBeLessThan(10_000);
  expect(output).toMatch(/^degraded: .*, but the replicas of ledger differ\n/);
  expect(output).toMatch(/^ledger +1 +1 +1 +2 +0 KiB +differs from nodes 2 and 3$/m);
  expect(await readMetric("migration_failed")).toEqual([0, 0, 0]);
  expect(JSON.parse(await run("status", "--json")).nodes[1].log.machines).toMatchObject([
    { name: "ledger", tables: [{ name: "rows", rows: 2 }], differsFrom: [1, 3] },
  ]);
  const page = await readPage(1);
  expect(page).toMatchObject({
    health: "degraded",
    summary: expect.stringContaining("ledger differ"),
    machines: [{ name: "ledger", tables: ["rows: 2 (0 KiB)"], isFine: false }],
  });
  expect(page.warnings).toContainEqual({
    code: "replicas-differ",
    severity: "warning",
    problem: expect.stringMatching(/ledger.*differs from node 2, 3/),
    advice: expect.stringContaining("checkMachine"),
  });
});

test("an upgrade that waits for a node is healthy, and a failed migration is not", async () => {
  const second = defineMachine({
    state,
    commands: first.commands,
    version: 2,
    previous: first,
    migrate: () => {
      throw new Error("no currency");
    },
  });
  const { ledger, start } = await startCluster();
  await ledger.store("a");
  for (const id of [1, 2]) await start(id, { ledger: second });
  await expect
    .poll(() => run("status"))
    .toMatch(
      /^ok: .*(\nledger +\d +1 +2 +1 +0 KiB +version 2 waits for node 3){2}\nledger +3 +1 +1 /s,
    );
  expect(await readMetric("awaited_members")).toEqual([1, 1, 0]);

  await start(3, { ledger: second });
  const leader = await until("the leader reports the failure", async () => {
    const values = await readMetric("migration_failed");
    return IDS[values.indexOf(1)];
  });
  expect(await run("status")).toMatch(/^degraded: .*version 2 failed: .*no currency/s);
  expect(await run("admin", "capabilities")).toMatch(
    /^ledger +\d +1 +2 +1 +0 KiB +migration failed$/m,
  );
  expect(JSON.parse(await run("admin", "capabilities", "--json")).machines).toMatchObject([
    { name: "ledger", version: 1, releaseVersion: 2 },
  ]);
  expect((await readPage(leader)).warnings).toContainEqual({
    code: "migration-failed",
    severity: "warning",
    problem: expect.stringContaining("failed: (the reason is in the log"),
    advice: expect.stringContaining("migrate"),
  });
});

test("a node that fills up reports its memory and its failed calls, and stays ready", async () => {
  const ledger = defineMachine({
    state: { rows: table<number, string>() },
    commands: { store: ({ rows }, key: number) => void rows.set(key, "x".repeat(20_000)) },
  });
  const node = await startNode({
    directory: processes.directory(),
    init: true,
    machines: { ledger },
    logger: silentLogger,
    oracle: { listen: "127.0.0.1:0" },
    monitoring: { listen: "127.0.0.1:0" },
    maxStateBytes: 2 ** 20,
  });
  nodes.set(1, node);
  const calls = Array.from({ length: 60 }, (_, key) => node.machines.ledger.store(key));
  const count = (await Promise.allSettled(calls)).filter((each) => "reason" in each).length;
  const { memory, machines } = node.status();
  const labels = 'state_machine="ledger",state_command="store"';
  expect((await get(1, "metrics")).split("\n")).toEqual(
    expect.arrayContaining([
      `tsoracle_machine_command_duration_seconds_count{${labels}} 60`,
      `tsoracle_machine_command_duration_seconds_bucket{${labels},le="+Inf"} 60`,
      `tsoracle_machine_command_failures_total{${labels},code="TSO_LIMIT_REACHED"} ${count}`,
      `tsoracle_machine_table_bytes{state_machine="ledger",state_table="rows"} ${machines[0]?.bytes["rows"]}`,
      `tsoracle_state_bytes ${memory.stateBytes}`,
      `tsoracle_state_warning_bytes ${memory.warningBytes}`,
      `tsoracle_state_limit_bytes ${2 ** 20}`,
    ]),
  );
  expect(await run("status")).toMatch(/^degraded: .*state memory: [\d,]+ KiB of 1 MiB.* 819 KiB/s);
  await expect.poll(() => get(1, "readyz")).toContain("serving");
  await expect
    .poll(() => readPage(1))
    .toMatchObject({
      details: { memory },
      commands: [{ name: "ledger.store", failures: [{ code: "TSO_LIMIT_REACHED", count }] }],
    });
  const { warnings } = await readPage(1);
  expect(warnings.filter(({ problem }) => problem.includes("memory"))).toMatchObject([
    { severity: "urgent", advice: expect.stringContaining("maxStateBytes") },
  ]);
});

test("an archive that cannot be written degrades a ready node until it is repaired", async () => {
  const volume = join(processes.directory(), "volume");
  writeFileSync(volume, "");
  const node = await startAlone({ directory: join(volume, "archive") });
  await node.machines.ledger.store("a");
  await expectArchiveProblem("has stopped");
  expect(await run("status")).toMatch(/archive +1 +nothing +failing/);

  const beganMs = Date.now();
  rmSync(volume);
  await expect.poll(() => run("status")).toMatch(/^ok: .*archive +1 +\S+Z to \S+Z +writing/s);
  const fromMs = node.status().archive?.ranges[0]?.from.getTime() ?? 0;
  expect(fromMs).toBeGreaterThanOrEqual(beganMs);
  expect((await get(1, "metrics")).split("\n")).toEqual(
    expect.arrayContaining([
      "tsoracle_archive_failing 0",
      `tsoracle_archive_oldest_timestamp_seconds ${fromMs / 1_000}`,
    ]),
  );
  expect(JSON.parse(await run("status", "--json")).nodes[0].log.archive).toMatchObject({
    ranges: [{ fromMs }],
  });
  expect((await readPage(1)).details.archive?.restores).toContain(new Date(fromMs).toISOString());
});

test("a cluster without machines has no table and no fields for them", async () => {
  const start = await prepareCluster();
  await Promise.all(IDS.map((id) => start(id, {})));
  await expect.poll(() => run("status")).toMatch(/^ok: /);
  for (const command of [["status"], ["admin", "capabilities"]]) {
    for (const flags of [[], ["--json"]]) {
      expect(await run(...command, ...flags)).not.toMatch(/machine/i);
    }
  }
  expect(await readPage(1)).not.toHaveProperty("machines");
});

async function startAlone(archive: { readonly directory: string }) {
  const ledger = defineMachine({ state, commands: first.commands, feed: { retentionBytes: 4096 } });
  const node = await startNode({
    directory: processes.directory(),
    init: true,
    machines: { ledger },
    logger: silentLogger,
    oracle: { listen: "127.0.0.1:0" },
    monitoring: { listen: "127.0.0.1:0" },
    archive,
  });
  nodes.set(1, node);
  return node;
}

async function expectArchiveProblem(problem: string): Promise<void> {
  await expect.poll(() => run("status")).toMatch(new RegExp(`^degraded: .*${problem}`, "s"));
  await expect.poll(() => get(1, "readyz")).toContain("serving");
  expect((await get(1, "metrics")).split("\n")).toContain("tsoracle_archive_failing 1");
  const { health, warnings } = await readPage(1);
  expect(health).toBe("degraded");
  expect(warnings.filter((each) => each.problem.includes(problem))).toMatchObject([
    { severity: "warning", advice: expect.stringContaining("free space") },
  ]);
}

/** Returns a function that starts a node, or restarts it with other machines. */
async function prepareCluster() {
  const ports = await reservePorts(IDS.length);
  const peers = IDS.map((id) => `${id}=127.0.0.1:${ports[id - 1]}`).join(",");
  const directory = processes.directory();
  permitCluster(`${directory}/1`);
  return async <M extends Machines>(id: number, machines: M): Promise<AppNode<M>> => {
    await nodes.get(id)?.close();
    const node = await startNode({
      id,
      peers,
      machines,
      directory: `${directory}/${id}`,
      logger: silentLogger,
      oracle: { listen: "127.0.0.1:0" },
      monitoring: { listen: "127.0.0.1:0" },
      deadlineMs: 60_000,
    });
    nodes.set(id, node);
    return node;
  };
}

async function startCluster() {
  const start = await prepareCluster();
  const machines = { ledger: first };
  const [node] = await Promise.all([start(1, machines), start(2, machines), start(3, machines)]);
  return { ledger: node.machines.ledger, start };
}

async function run(...args: readonly string[]): Promise<string> {
  const endpoints = IDS.flatMap((id) => nodes.get(id)?.server.address ?? []).join(",");
  return (await runInProcess([...args, "--endpoints", endpoints])).stdout;
}

/** Returns the value for the ledger on each node. */
function readMetric(name: string): Promise<readonly number[]> {
  const sample = new RegExp(`^tsoracle_machine_${name}\\{state_machine="ledger"\\} (\\d+)$`, "m");
  return Promise.all(IDS.map(async (id) => Number(sample.exec(await get(id, "metrics"))?.[1])));
}

async function readPage(id: number): Promise<Status> {
  return JSON.parse(await get(id, "status.json"));
}

async function get(id: number, path: string): Promise<string> {
  return (await fetch(`http://${nodes.get(id)?.monitoringAddress}/${path}`)).text();
}
