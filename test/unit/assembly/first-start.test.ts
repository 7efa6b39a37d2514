/** What `assembleNode` and `initCluster` refuse, and what a refusal leaves on the disk. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { initCluster } from "../../../src/assembly/init-cluster.ts";
import {
  type AssembledNode,
  type AssemblyOptions,
  assembleNode,
} from "../../../src/assembly/node.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { NoData } from "../../../src/lib/base/first-start.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { initFileDirectory } from "../../../src/oracle/drivers/file.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { addressOf, NodeWorld } from "../../support/paxos/node-world.ts";

const directory = "/data";
let world: NodeWorld;
const nodes: AssembledNode[] = [];
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(async () => {
  await closeAll();
  await world.end();
});

async function closeAll(): Promise<void> {
  for (const { driver, log } of nodes.splice(0)) {
    await driver.close();
    await log.close();
  }
}

type Changes = Partial<Omit<AssemblyOptions, "log">> & { log?: Partial<AssemblyOptions["log"]> };

async function assemble(id: number, { log, ...changes }: Changes = {}) {
  const oracle = new OracleMachine();
  const node = await assembleNode({
    storage: {
      directory,
      engine: "wal",
      formatOption: String,
      disk: world.disk(id),
      segmentBytes: 65_536,
    },
    id,
    address: addressOf(id),
    peerPort: world.network.transport(addressOf(id)),
    oracle,
    log: { machine: envelope({ oracle }), peers: world.peers, timers: world.timers, ...log },
    logger: silentLogger,
    ...changes,
  });
  nodes.push(node);
  return node.log;
}

const init = (id: number) => initCluster(directory, world.disk(id));
const expectNoDirectory = () => expect(world.disk(1).list(directory)).rejects.toThrow("ENOENT");
const waitForLeader = () =>
  world.until("a node leads", () => nodes.some(({ log }) => log.status().role === "leader"));

describe("a start", () => {
  const alone = { peers: [{ id: 1, address: addressOf(1) }] };

  test.each<[string, Changes]>([
    ["the only founder", { log: alone }],
    ["a node without a peer address", { address: undefined }],
  ])("of %s without data is refused, and creates nothing", async (_, changes) => {
    const refusal = await assemble(1, changes).catch((error: unknown) => error);
    expect(refusal).toBeInstanceOf(NoData);
    expect(String(refusal)).toContain("`tsoracle init --cluster --data-dir /data`");
    await expectNoDirectory();
  });

  test("of the only founder waits for its cluster if it has join", async () => {
    const join = { through: [addressOf(2)], address: addressOf(1) };
    const log = await assemble(1, { log: { ...alone, join } });
    await world.pass(10_000);
    expect(log.status()).toMatchObject({ role: "forming", clusterId: undefined });
    await init(1);
    await waitForLeader();
  });

  test("with an unprotected peer port is refused, and creates nothing", async () => {
    const peerPort = { source: "command", hasTls: false, readTls: async () => undefined } as const;
    await expect(assemble(1, { peerPort, log: { init: true } })).rejects.toThrow(
      /^TSO_INVALID_OPTION: the peer port node-1:7000 is not on a loopback address/,
    );
    await expectNoDirectory();
  });

  test("with an unreadable peer certificate is refused, and creates nothing", async () => {
    const readTls = () => Promise.reject(new Error("unreadable"));
    const peerPort = { source: "command", hasTls: true, readTls } as const;
    await expect(assemble(1, { peerPort, log: { init: true } })).rejects.toThrow("unreadable");
    await expectNoDirectory();
  });

  test("names the mistake of an init without --cluster, and so does the right init", async () => {
    await initFileDirectory({ directory, disk: world.disk(1) });
    const before = await world.disk(1).list(directory);
    const mistake = "/data was initialised for a single server";
    await expect(assemble(1)).rejects.toThrow(mistake);
    await expect(init(1)).rejects.toThrow(mistake);
    expect(await world.disk(1).list(directory)).toEqual(before);
  });

  test("founds nothing despite a permit, if there is evidence of an earlier cluster", async () => {
    await init(1);
    const findFoundingObstacle = async () => "its archive has data";
    await expect(assemble(1, { findFoundingObstacle })).rejects.toThrow(
      "/data has no data, but its archive has data",
    );
    const join = { through: [addressOf(2)], address: addressOf(1) };
    await assemble(1, { findFoundingObstacle, log: { join } });
    await assemble(2);
    await assemble(3);
    await world.pass(10_000);
    expect(nodes.map(({ log }) => log.status().clusterId).filter(Boolean)).toEqual([]);
  });
});

describe("init", () => {
  test("can be repeated until the cluster forms, and is refused afterwards", async () => {
    await init(1);
    await init(1);
    await assemble(1);
    await init(1);
    await assemble(2);
    await assemble(3);
    await waitForLeader();
    for (const id of world.ids) {
      await expect(init(id)).rejects.toThrow(/\/data already has data.* belongs to a cluster/);
    }
    await closeAll();
    await expect(init(1)).rejects.toThrow(/\/data already has data.* belongs to a cluster/);
    expect(await world.disk(1).list(directory)).toEqual(["ENGINE"]);
  });

  test("next to another waiting founder is refused, and names the first", async () => {
    await assemble(2);
    await expect(init(2)).rejects.toThrow(
      /^TSO_INVALID_OPTION: the node on \/data cannot found a cluster, .* node 1 at node-1:7000/,
    );
    expect(await world.disk(2).list(directory)).not.toContain("NEW-CLUSTER");
  });

  test("ignores the announcement of a stopped node, whose options may be corrected", async () => {
    await assemble(2);
    await closeAll();
    await init(2);
    await assemble(2, { log: { peers: [{ id: 2, address: addressOf(2) }] } });
    await waitForLeader();
  });
});
