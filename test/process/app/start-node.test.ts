/** `startNode` on real directories and ports. */
import { existsSync, rmSync } from "node:fs";
import { join as joinPath } from "node:path";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import {
  type AppNode,
  type Machines,
  type NodeOptions,
  startNode,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { v1, v1b, v2 } from "../../support/ledger-releases.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { FaultProxy } from "../../support/wire/fault-proxy.ts";

const processes = new Processes();
const nodes: Pick<AppNode, "close">[] = [];
afterEach(async () => {
  await Promise.allSettled(nodes.splice(0).map((node) => node.close()));
  await processes.end();
});

async function start<M extends Machines>(options: NodeOptions<M>): Promise<AppNode<M>> {
  const node = await startNode({ logger: silentLogger, deadlineMs: 60_000, ...options });
  nodes.push(node);
  return node;
}

const machines = { ledger: v1 };
const USED = /^TSO_INVALID_OPTION.*already has data/;

test.each([
  [{}, "init: true"],
  [{ init: "false" }, "init is a String"],
  [{ init: true, id: 1 }, "need peers or join"],
  [{ id: "1", peers: "1=127.0.0.1:1,2=127.0.0.1:2" }, "id is a String"],
  [{ id: 1, peers: "1=127.0.0.1:1,2=127.0.0.1:2", peerListen: "0.0.0.0:0" }, "peerTls"],
  [{ init: true, machines: { oracle: v1 } }, "reserved"],
  [{ init: true, dir: "." }, 'no option "dir"'],
  [{ init: true, electionTimeoutMs: 5 }, "electionTimeoutMs"],
])("%j is refused, and leaves the directory usable", async (options, part) => {
  const directory = processes.directory();
  await expect(start({ directory, machines, ...(options as object) })).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
    message: expect.stringContaining(part),
  });
  const node = await start({ directory, machines, init: true });
  expect(await node.machines.ledger.issue({ id: 1 })).toBe(1n);
});

test("a lone node without data creates nothing, and takes init only until it has been used", async () => {
  const directory = joinPath(processes.directory(), "data");
  await expect(start({ directory, machines })).rejects.toThrow(
    `tsoracle init --cluster --data-dir ${directory}`,
  );
  expect(existsSync(directory)).toBe(false);
  const first = await start({ directory, machines, init: true });
  await first.machines.ledger.issue({ id: 1 });
  await first.close();
  await expect(start({ directory, machines, init: true })).rejects.toThrow(USED);
  const second = await start({ directory, machines });
  expect(await second.machines.ledger.issue({ id: 2 })).toBe(2n);
});

test("a first start that has failed at its port is repeated with init", async () => {
  const other = await start({
    directory: processes.directory(),
    machines,
    init: true,
    oracle: { listen: "127.0.0.1:0" },
  });
  const options = { directory: processes.directory(), machines, init: true };
  const oracle = { listen: `${other.server.address}` };
  await expect(start({ ...options, oracle })).rejects.toThrow(oracle.listen);
  expect(await (await start(options)).machines.ledger.issue({ id: 1 })).toBe(1n);
});

describe("three nodes whose options never change", () => {
  async function createCluster() {
    const root = processes.directory();
    const addresses = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
    const peers = addresses.map((address, at) => ({ id: at + 1, address }));
    const directoryOf = (id: number) => joinPath(root, `${id}`);
    const startOne = (id: number, options: Pick<NodeOptions, "init" | "archive"> = {}) => {
      const join = { through: addresses.join() };
      return start({ directory: directoryOf(id), machines, id, peers, join, ...options });
    };
    const startAll = (options: Pick<NodeOptions, "init"> = {}) =>
      Promise.all([startOne(1, options), startOne(2, options), startOne(3, options)]);
    const permit = async (id: number) => {
      const result = await runInProcess(["init", "--cluster", "--data-dir", directoryOf(id)]);
      expect(result.code, result.stderr).toBe(0);
    };
    return { root, directoryOf, startOne, startAll, permit };
  }

  type Node = AppNode<typeof machines>;
  const closeAll = (all: readonly Node[]) => Promise.all(all.map((node) => node.close()));

  async function expectNothingIssued(all: readonly Node[]): Promise<void> {
    const calls = all.map((node) => node.machines.ledger.issue({ id: 9 }, { deadlineMs: 3_000 }));
    for (const { status } of await Promise.allSettled(calls)) expect(status).toBe("rejected");
    for (const node of all) expect(node.status().clusterId).toBeUndefined();
  }

  async function expectWaiting(all: readonly Node[]): Promise<void> {
    await expectNothingIssued(all);
    for (const node of all) {
      expect(node.status().problems.join()).toMatch(/has no data.*tsoracle init --cluster/);
    }
  }

  test("wait for the permit, found once, and serve through a restart and a lost disk", async () => {
    const { directoryOf, startOne, startAll, permit } = await createCluster();
    const first = await startAll();
    await expectWaiting(first);
    await permit(1);
    expect(await first[1].machines.ledger.issue({ id: 1 })).toBe(1n);
    await closeAll(first);

    const second = await startAll();
    expect(await second[0].machines.ledger.issue({ id: 2 })).toBe(2n);
    await second[0].close();
    rmSync(directoryOf(1), { recursive: true });
    const replaced = await startOne(1);
    expect(await replaced.machines.ledger.issue({ id: 3 })).toBe(3n);
    await closeAll([replaced, ...second]);

    for (const id of [1, 2, 3]) rmSync(directoryOf(id), { recursive: true });
    await expectWaiting(await startAll());
  }, 120_000);

  test("found with init, which each of them then refuses", async () => {
    const { startOne, startAll } = await createCluster();
    const first = await startAll({ init: true });
    for (const [id, node] of first.entries()) await node.machines.ledger.issue({ id });
    await closeAll(first);
    for (const id of [1, 2, 3]) await expect(startOne(id, { init: true })).rejects.toThrow(USED);
    expect(await (await startAll())[0].machines.ledger.issue({ id: 3 })).toBe(4n);
  }, 120_000);

  test("do not found next to an archive, even with the permit, and say why", async () => {
    const { root, directoryOf, startOne, permit } = await createCluster();
    const archive = { directory: joinPath(root, "archive") };
    const lost = await start({ directory: processes.directory(), machines, archive, init: true });
    await lost.waitFor(() => lost.status().archive?.ranges[0]);
    await lost.close();
    await permit(1);
    await expect(start({ directory: directoryOf(1), machines, archive })).rejects.toThrow(
      "has the archive of a cluster",
    );
    const all = await Promise.all([startOne(1, { archive }), startOne(2), startOne(3)]);
    await expectNothingIssued(all);
    expect(all[0].status().problems[0]).toContain(
      `will not found one: ${directoryOf(1)} has no data, but ${archive.directory} has the archive`,
    );
  }, 120_000);
});

test("passes electionTimeoutMs to the log", async () => {
  const lines: unknown[] = [];
  const logger = { ...silentLogger, info: (fields: unknown) => void lines.push(fields) };
  const directory = processes.directory();
  const node = await start({ directory, machines, init: true, electionTimeoutMs: 2_000, logger });
  await node.machines.ledger.issue({ id: 1 });
  expect(lines).toContainEqual(expect.objectContaining({ electionTimeoutMs: 2_000 }));
});

test("a single node continues after a restart, grows by join, and cannot then run alone", async () => {
  const directory = processes.directory();
  const other = processes.directory();
  const [address, joining] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
  const alone = await start({ directory, machines, init: true });
  await alone.machines.ledger.issue({ id: 1 });
  await alone.close();
  const first = await start({ directory, machines, id: 1, peers: `1=${address}` });
  await expect.poll(() => first.status().members[0]?.address).toBe(address);
  const second = await start({
    directory: other,
    machines,
    join: { through: address, address: joining },
  });
  expect(await second.machines.ledger.issue({ id: 2 })).toBe(2n);
  expect((await second.oracle.getSeq("records")).start).toBe(3n);
  await first.close();
  await expect(start({ directory, machines })).rejects.toThrow("needs id and peers");
});

test("a node joins one that ran alone, whose new address is unreachable at first", async () => {
  const directory = processes.directory();
  const alone = await start({ directory, machines, init: true });
  await alone.machines.ledger.issue({ id: 1 });
  await alone.close();
  const [peerListen = "", address] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
  const proxy = await FaultProxy.start(peerListen);
  onTestFinished(() => proxy.close());
  proxy.refuse();

  const first = await start({
    directory,
    machines,
    id: 1,
    peers: `1=${proxy.address}`,
    peerListen,
  });
  const join = { through: peerListen, address };
  const second = await start({ directory: processes.directory(), machines, join });
  await expect.poll(() => second.status().problems.join()).toContain("has no peer address yet");
  proxy.open();
  expect(await second.machines.ledger.issue({ id: 2 })).toBe(2n);
  expect(first.status().members[0]?.address).toBe(proxy.address);
});

test("after a rollback, `done` and later calls name the version that the release lacks", async () => {
  const directory = processes.directory();
  const upgraded = await start({ directory, machines: { ledger: v2 }, init: true });
  await upgraded.machines.ledger.issue({ id: 1 });
  await upgraded.close();
  const node = await start({ directory, machines: { ledger: v1b } });
  await expect(node.done).rejects.toThrow(/^TSO_WRONG_FORMAT.*version 2/);
  await expect(node.machines.ledger.issue({ id: 2 })).rejects.toThrow(/^TSO_CLOSED.*version 2/);
});
