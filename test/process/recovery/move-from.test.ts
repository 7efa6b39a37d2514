/** A single server becomes the first node of a cluster; its clients continue. */
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { denseFile, stateFile } from "../../support/oracle/original-server.ts";
import { CallLoad } from "../../support/processes/call-load.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

/** A directory of the first 0.1.0, whose sequence `invoices` continues at 42. */
const STORED = new URL("../../fixtures/released/oracle-1/single.tar.gz", import.meta.url);

const processes = new Processes();
const clients: OracleClient[] = [];
afterAll(async () => {
  for (const client of clients) await client.close();
  await processes.end();
});

interface Places {
  readonly old: string;
  readonly endpoint: string;
  readonly single: readonly string[];
  /** The one command line for the first start of the cluster, and all later ones. */
  readonly node: readonly string[];
}

async function places(name = "new"): Promise<Places> {
  const root = processes.directory();
  const [peer, port] = await reservePorts(2);
  const old = join(root, "old");
  const endpoint = `127.0.0.1:${port}`;
  const node = ["serve", "paxos", "--node-id", "1", "--peers", `1=127.0.0.1:${peer}`];
  return {
    old,
    endpoint,
    single: ["serve", "file", "--listen", endpoint, "--state-dir", old],
    node: [
      ...node,
      ...["--tso-peers", `1=${endpoint}`, "--data-dir", join(root, name), "--move-from", old],
    ],
  };
}

function connect(endpoint: string): OracleClient {
  const client = OracleClient.connect([endpoint], { deadlineMs: 60_000 });
  clients.push(client);
  return client;
}

test("clients continue at the same address: no gap, no duplicate, higher timestamps and epochs", async () => {
  const { old, endpoint, single, node } = await places();
  const first = processes.start([...single, "--init", "--max-seq-keys", "2"]);
  await first.serving();
  const client = connect(endpoint);
  await client.getSeq("other");
  const load = new CallLoad(client, 3);
  await load.progress(50);
  await first.stop();
  const second = processes.start([...single, "--max-seq-keys", "3"]);
  await second.serving();
  await load.progress(50);
  const lease = await client.acquireLease("holder", { ttlMs: 60_000, holderEpoch: 7n });
  const before = await client.getTs();
  expect(client.epoch).toBe(2n);

  expect(await second.stop()).toMatchObject({ code: 0 });
  const started = processes.start(node);
  expect(await started.logged("data-moved")).toMatchObject({ from: old, to: join(old, "../new") });
  await load.progress(50);
  expect(client.epoch).toBeGreaterThanOrEqual(1n << 64n);
  expect(await client.getTs()).toBeGreaterThan(before);
  expect((await client.renewLease(lease.id)).id).toBe(lease.id);
  await expect(client.getSeq("other")).resolves.toMatchObject({ start: 1n });
  await client.getSeq("third");
  await expect(client.getSeq("fourth"), "limits are kept").rejects.toThrow("cap 3 reached");

  await started.stop();
  const again = processes.start(node);
  await again.serving();
  await load.progress(50);
  expect(await load.end()).toEqual([]);
  process.stdout.write(`moved under load: ${load.figures()}\n`);
  await again.stop();

  expect(await processes.run(single)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`the data in ${old} was moved to ${join(old, "../new")}`),
  });
});

test.each([
  ["move/built", "new", true],
  ["move/sealed", "new", false],
  ["move/completed", "new", false],
  // for services that may write to one directory only
  ["move/built", "old/node", false],
  ["move/completed", "old/node", false],
])("killed at %s of %s, the same command finishes", async (site, name, canServe) => {
  const { old, endpoint, single, node } = await places(name);
  unpack(fileURLToPath(STORED), dirname(old));
  renameSync(join(dirname(old), "single"), old);
  const client = connect(endpoint);

  const env = { TSORACLE_FAILPOINTS: `${site}=kill` };
  const killed = await processes.run([...node, "--enable-failpoints"], { env });
  expect(killed).toMatchObject({ signal: "SIGKILL", stdout: "" });
  const server = processes.start(single);
  if (canServe) {
    await server.serving();
    expect(await client.getSeq("invoices")).toMatchObject({ start: 42n });
    await server.stop();
  } else {
    expect(await server.ended).toMatchObject({ code: 1, stdout: "" });
  }

  await processes.start(node).serving();
  expect(await client.getSeq("invoices")).toMatchObject({ start: canServe ? 43n : 42n });
});

test("--init is refused before the move, so the single server still has its data", async () => {
  const { old, endpoint, single, node } = await places();
  unpack(fileURLToPath(STORED), dirname(old));
  renameSync(join(dirname(old), "single"), old);
  const stderr = expect.stringMatching(/--init.*--move-from/);
  expect(await processes.run([...node, "--init"])).toMatchObject({ code: 2, stderr });
  expect(existsSync(join(old, "../new"))).toBe(false);
  await processes.start(single).serving();
  expect(await connect(endpoint).getSeq("invoices")).toMatchObject({ start: 42n });
});

test("a directory that is in use is refused, and its server keeps serving", async () => {
  const { old, endpoint, single, node } = await places();
  await processes.start([...single, "--init"]).serving();
  expect(await processes.run(node)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`${old} is in use by another process`),
  });
  expect(await connect(endpoint).getSeq("orders")).toMatchObject({ start: 0n });
});

test("a directory of Rust tsoracle is converted during the move", async () => {
  const { old, endpoint, node } = await places();
  mkdirSync(old);
  writeFileSync(join(old, "LOCK"), "");
  writeFileSync(join(old, "state"), stateFile(Date.now()));
  writeFileSync(join(old, "dense"), denseFile([["orders", 40n]]));
  await processes.start(node).serving();
  expect(await connect(endpoint).getSeq("orders")).toMatchObject({ start: 40n });
});
