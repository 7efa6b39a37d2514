/** `startNode` on real directories and ports. */
import { afterEach, expect, onTestFinished, test } from "vitest";
import {
  type AppNode,
  type Machines,
  type NodeOptions,
  startNode,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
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

test.each([
  [{}, "init: true"],
  [{ init: "false" }, "init is a String"],
  [{ init: true, id: 1 }, "need peers or join"],
  [{ id: "1", peers: "1=127.0.0.1:1,2=127.0.0.1:2" }, "id is a String"],
  [{ id: 1, peers: "1=127.0.0.1:1,2=127.0.0.1:2", peerListen: "0.0.0.0:0" }, "peerTls"],
  [{ init: true, machines: { oracle: v1 } }, "reserved"],
  [{ init: true, dir: "." }, "no option dir"],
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
