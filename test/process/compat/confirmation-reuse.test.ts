/** `--reuse-confirmation` alongside 0.9.0, the last release that would not wait for a stored time. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { EtcdCluster } from "../../support/etcd/etcd-cluster.ts";
import { runInProcess } from "../../support/in-process.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import { NODES, type NodeNumber, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import {
  linkLogClients,
  runInstead,
  unpackReleasedBuild,
} from "../../support/processes/released-build.ts";
import {
  type Ended,
  logLines,
  Processes,
  type Running,
} from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

const REUSE = ["--reuse-confirmation", "100ms"];
const IN_EFFECT = "reuses confirmations: 100 ms";

const processes = new Processes();
let released: string;
beforeAll(() => {
  released = unpackReleasedBuild(processes.directory(), "0.9.0");
  linkLogClients(released);
});
afterAll(() => processes.end());

test("a cluster can roll back until its last member reads the format, and says who does not", async () => {
  const upgraded = new Set<NodeNumber>([1, 2]);
  const cluster = await OracleCluster.start({
    args: ["--no-metrics"],
    command: (node) => (upgraded.has(node) ? undefined : released),
    startArgs: (node) => (upgraded.has(node) ? REUSE : []),
  });
  onTestFinished(() => cluster.end());
  await cluster.waitForCatchUp();
  const expectProgress = trackProgress(cluster.endpoints);
  const namesOldNode = async () => {
    if ((await cluster.leader()) === 3) await cluster.restartInTurn(3);
    const status = await readStatus(cluster.endpoints);
    return /^ok.*100 ms is not stored yet: node 3 /s.test(status) || undefined;
  };
  await until("an upgraded leader names the old node", namesOldNode, 100);
  expect(await readStatus(cluster.endpoints)).not.toContain(IN_EFFECT);
  await expectProgress();

  upgraded.delete(1);
  await cluster.restartInTurn(1);
  await expectProgress();

  for (const node of NODES.filter((each) => !upgraded.has(each))) {
    upgraded.add(node);
    await cluster.restartInTurn(node);
  }
  await expect.poll(() => readStatus(cluster.endpoints)).toContain(IN_EFFECT);
  await expectProgress();
  await expectPortableBackup(cluster.endpoints);

  upgraded.delete(3);
  await cluster.node(3).stop();
  expectSuccess(await runInProcess(["doctor", "--data-dir", cluster.directory(3)]));
  cluster.restart(3);
  await expectRefusal(cluster.process(3));
  await expectProgress();
});

test("0.9.0 joins a cluster without the option", async () => {
  const { founder, joiner, endpoint } = await startWithOldJoiner([]);
  const { node } = await joiner.logged("cluster-joined");
  await expect
    .poll(() => runInProcess(["admin", "promote", `${node}`, "--endpoints", endpoint]))
    .toMatchObject({ code: 0 });
  await trackProgress([endpoint, await joiner.serving()])();
  expect(listEvents(founder)).not.toContain("reuse-stored");
});

test("0.9.0 stops if it joins a cluster with a stored time, which keeps serving", async () => {
  const { joiner, endpoint } = await startWithOldJoiner(REUSE);
  await expectRefusal(joiner);
  await trackProgress([endpoint])();
});

test("a single server ignores the option, and can roll back", async () => {
  const [endpoint = ""] = await reserveAddresses(1);
  const args = ["serve", "file", "--data-dir", processes.directory(), "--listen", endpoint];
  const expectProgress = trackProgress([endpoint]);
  const server = start("present", [...args, ...REUSE]);
  await server.serving();
  await expectProgress();
  expect(await readStatus([endpoint])).not.toContain("reuse");
  expectSuccess(await server.stop());
  await start("0.9.0", args).serving();
  await expectProgress();
});

for (const kind of ["postgres", "etcd"] as const) {
  test.skipIf(isMissing(kind))(`0.9.0 leads on ${kind} only while no time is stored`, async () => {
    const store = await startStore(kind);
    const [oldEndpoint = "", endpoint = ""] = await reserveAddresses(2);
    const serve = ["serve", kind, ...store, `--${kind}-lease`, "60s", "--listen"];
    const startOld = () => start("0.9.0", [...serve, oldEndpoint]);
    const expectProgress = trackProgress([oldEndpoint, endpoint]);

    const plain = start("present", [...serve, endpoint]);
    await plain.leading();
    await expectProgress();
    expectSuccess(await plain.stop());
    const old = startOld();
    await old.leading();

    // A standby's option has no effect. The old standby is paused so that it loses the election.
    const reusing = start("present", [...serve, endpoint, ...REUSE]);
    const standby = start("0.9.0", [...serve, ...(await reserveAddresses(1))]);
    await Promise.all([reusing.serving(), standby.serving()]);
    await expectProgress();
    standby.signal("SIGSTOP");
    expectSuccess(await old.stop());
    await reusing.logged("reuse-stored");
    standby.signal("SIGCONT");
    await expectProgress();
    expect(await readStatus([endpoint])).toContain(IN_EFFECT);
    await expectPortableBackup([endpoint]);
    expectSuccess(await reusing.stop());
    await expectRefusal(standby);

    const file = join(processes.directory(), "export");
    for (const command of [["doctor"], ["export", file], ["import", file]]) {
      expectSuccess(await runInProcess([...command, ...store]));
    }
    expectSuccess(
      await start("0.9.0", ["import", file, "--data-dir", processes.directory()]).ended,
    );
    await expectRefusal(startOld());

    const lowering = start("present", [...serve, endpoint]);
    expect(await lowering.logged("reuse-stored")).toMatchObject({ reuseMs: 0 });
    expectSuccess(await lowering.stop());
    await startOld().leading();
    await expectProgress();
  });
}

function start(build: "present" | "0.9.0", args: readonly string[]): Running {
  const wrapper = build === "present" ? undefined : runInstead(released);
  const metrics = args[0] === "serve" ? ["--no-metrics"] : [];
  const running = processes.start([...args, ...metrics], { wrapper });
  onTestFinished(async () => void (await running.kill()));
  return running;
}

/** Returns the flags that select the store. */
async function startStore(kind: "postgres" | "etcd"): Promise<readonly string[]> {
  const store = await (kind === "etcd"
    ? EtcdCluster.start({ members: 1 })
    : PostgresServer.start());
  onTestFinished(() => store.close());
  return store instanceof EtcdCluster
    ? ["--etcd-endpoints", store.endpoints.join()]
    : ["--postgres-url", store.url];
}

async function startWithOldJoiner(options: readonly string[]) {
  const [endpoint = "", peer = "", listen = "", peerListen = ""] = await reserveAddresses(4);
  const founder = start("present", [
    ...["serve", "paxos", "--data-dir", processes.directory(), "--init", "--node-id", "1"],
    ...["--peers", `1=${peer}`, "--tso-peers", `1=${endpoint}`, ...options],
  ]);
  await founder.logged(options.length === 0 ? "serving" : "reuse-stored");
  const joiner = start("0.9.0", [
    ...["serve", "paxos", "--data-dir", processes.directory(), "--join", peer],
    ...["--listen", listen, "--peer-listen", peerListen],
  ]);
  return { founder, joiner, endpoint };
}

async function reserveAddresses(count: number): Promise<readonly string[]> {
  return (await reservePorts(count)).map((port) => `127.0.0.1:${port}`);
}

/** Returns a function that checks that timestamps and a sequence continue from its previous call. */
function trackProgress(endpoints: readonly string[]): () => Promise<void> {
  let last = 0n;
  let next = 0n;
  return async () => {
    await using client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
    const timestamp = await client.getTs();
    expect(timestamp).toBeGreaterThan(last);
    last = timestamp;
    const block = await client.getSeq("invoices", 1, { claim: `order-${next}` });
    expect(block.start).toBe(next++);
  };
}

async function readStatus(endpoints: readonly string[]): Promise<string> {
  return (await runInProcess(["status", "--endpoints", endpoints.join()])).stdout;
}

/** The old command decodes the state that it copies. */
async function expectPortableBackup(endpoints: readonly string[]): Promise<void> {
  const file = join(processes.directory(), "backup");
  expectSuccess(await start("0.9.0", ["backup", file, "--endpoints", endpoints.join()]).ended);
  expectSuccess(
    await runInProcess(["import", file, "--skip=0", "--data-dir", processes.directory()]),
  );
}

async function expectRefusal(old: Running): Promise<void> {
  await expect(old.logged("serving")).rejects.toThrow("format 11");
  expect(await old.ended).toMatchObject({ code: 1 });
}

function expectSuccess({ code, stdout, stderr }: Ended): void {
  expect(code, stdout + stderr).toBe(0);
}

function listEvents({ stderr }: Running): readonly unknown[] {
  return logLines(stderr).map(({ event }) => event);
}
