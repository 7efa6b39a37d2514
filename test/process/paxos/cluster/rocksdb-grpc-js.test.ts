/** Clusters on RocksDB with grpc-js peers lose a leader to kill -9, and transfer a snapshot. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { startNode } from "tsoracle/app";
import { describe, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { permitCluster } from "../../../support/first-start.ts";
import { Machines } from "../../../support/processes/machines.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
import { isNightly } from "../../../support/seeds.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";

const locate = (path: string): string =>
  fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const OPTIONS = {
  storage: "rocksdb",
  peerTransport: "grpc-js",
  core: { snapshotEntries: 10, cacheBytes: 0 },
  deadlineMs: 60_000,
} as const;
const FLAGS = [
  ...["--storage", "rocksdb", "--peer-transport", "grpc-js"],
  ...["--peer-tls-cert", locatePem("nodes/node.pem")],
  ...["--peer-tls-key", locatePem("nodes/node.key")],
  ...["--peer-tls-ca", locatePem("nodes/authority.pem")],
];
const CALLERS = 8;

/** Kills a process while every caller has a call in flight. Each caller makes ten more calls. */
async function killUnderLoad(victim: Running, call: () => Promise<void>): Promise<void> {
  let calls = 0;
  const callers = Array.from({ length: CALLERS }, async () => {
    while (!victim.isOver) {
      await call();
      calls += 1;
      if (calls === 5 * CALLERS) victim.killNow();
    }
    for (let more = 0; more < 10; more++) await call();
  });
  await Promise.all(callers);
  expect((await victim.ended).signal).toBe("SIGKILL");
}

function expectDense(numbers: readonly number[]): void {
  expect(numbers.toSorted((a, b) => a - b)).toEqual(numbers.map((_, at) => at));
}

function expectRocksdb(directory: string): void {
  expect(readFileSync(join(directory, "ENGINE"), "utf8")).toContain("engine rocksdb");
}

describe.skipIf(await isRocksdbMissing())("on RocksDB with grpc-js peers", () => {
  test("an application's numbers stay dense, and its killed leader catches up", async () => {
    const processes = new Processes();
    onTestFinished(() => processes.end());
    const root = processes.directory();
    permitCluster(join(root, "1"));
    const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
    const start = (id: number): Running =>
      processes.start([join(root, `${id}`), `${id}`, peers, "1", JSON.stringify(OPTIONS)], {
        script: locate("support/processes/programs/app-process.ts"),
      });
    const call = async (node: Running, path: string) =>
      JSON.parse(await (await fetch(`http://${await node.serving()}/${path}`)).text());
    const numbers: number[] = [];
    const issue = async (node: Running): Promise<void> => {
      numbers.push(...(await call(node, "issue/1")).outcomes);
    };
    const nodes = [1, 2, 3].map(start);
    const leader = await until("a node leads", async () => {
      const statuses = await Promise.all(nodes.map((node) => call(node, "count/0")));
      return nodes[statuses.findIndex(({ role }) => role === "leader")];
    });
    const id = nodes.indexOf(leader) + 1;
    const follower = nodes[id % 3];
    if (follower === undefined) throw new Error("there is no follower");

    await killUnderLoad(leader, () => issue(follower));
    // The killed node's log ends before this slot.
    const { last } = await call(follower, "count/0");
    await until("both survivors have compacted their logs", async () => {
      await issue(follower);
      const survivors = nodes.filter((node) => node !== leader);
      const statuses = await Promise.all(survivors.map((node) => call(node, "count/0")));
      return statuses.every(({ compactedThrough }) => compactedThrough > last) || undefined;
    });
    const restarted = start(id);
    expect((await restarted.logged("snapshot-installed"))["slot"]).toBeGreaterThan(last);
    await issue(restarted);

    expectDense(numbers);
    expect((await call(restarted, "count/1")).outcomes).toEqual([numbers.length]);
    expectRocksdb(join(root, `${id}`));
  });

  test.runIf(isNightly)(
    "a standalone cluster with TLS stays dense, and a new node gets a snapshot",
    async () => {
      const machines = await Machines.of(4, FLAGS);
      onTestFinished(() => machines.end());
      const numbers = await createCompactedLogs(machines);
      machines.found(3);
      const client = OracleClient.connect(machines.endpoints.slice(0, 3), { deadlineMs: 60_000 });
      onTestFinished(() => client.close());
      let claims = 0;
      const allocate = async (): Promise<void> => {
        const { start } = await client.getSeq("invoices", 1, { claim: `order-${claims++}` });
        numbers.push(Number(start));
      };

      const leader = await machines.waitForLeader();
      await killUnderLoad(leader.process, allocate);
      leader.start();
      const added = machines.node(4);
      await added.join(machines.addresses(3)).logged("snapshot-installed");
      await allocate();
      const appliedThrough = (await (await machines.waitForLeader()).status())?.log?.appliedThrough;
      for (const machine of [leader, added]) {
        await expect
          .poll(async () => (await machine.status())?.log?.appliedThrough)
          .toBeGreaterThanOrEqual(appliedThrough ?? Number.NaN);
      }

      expectDense(numbers);
      for (const machine of [leader, added]) {
        await machine.stop();
        // A node may stop before it has stored that its last entry is decided (rule W5).
        const source = ["--data-dir", machine.directory, "--with-undecided"];
        const { stdout } = await machines.processes.run(["seq", "list", ...source]);
        expect(stdout).toBe(`invoices\t0\t${numbers.length}\n`);
        expectRocksdb(machine.directory);
      }
    },
  );
});

/**
 * Forms the cluster in this process, because `serve paxos` compacts its log only after 100,000
 * entries. Returns the numbers that were allocated.
 */
async function createCompactedLogs(machines: Machines): Promise<number[]> {
  permitCluster(machines.node(1).directory);
  const founders = machines.all.slice(0, 3);
  const peers = founders.map(({ number, address }) => `${number}=${address}`).join();
  const nodes = await Promise.all(
    founders.map(({ number: id, directory }) =>
      startNode({ ...OPTIONS, id, peers, directory, machines: {}, logger: silentLogger }),
    ),
  );
  const numbers: number[] = [];
  try {
    await until("every log is compacted", async () => {
      const block = await nodes[0]?.oracle.getSeq("invoices", 1);
      numbers.push(Number(block?.start));
      return nodes.every((node) => (node.status().compactedThrough ?? 0) > 2) || undefined;
    });
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
  }
  return numbers;
}
