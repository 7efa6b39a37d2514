/**
 * Nodes of the first 0.1.0 and of this build in one cluster, where a snapshot is damaged (S1, S5).
 * That release neither remembers a damaged snapshot nor tells its source.
 */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { grpcTransport, openWal, PaxosNode } from "../../../src/index.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

type Build = Pick<
  typeof import("../../../src/index.ts"),
  "PaxosNode" | "grpcTransport" | "openWal"
>;
type Running = { readonly node: PaxosNode; readonly machine: ListMachine };

const processes = new Processes();
afterAll(() => processes.end());

const core = { snapshotEntries: 10, snapshotTicks: 100, cacheBytes: 0 } as const;

const present: Build = { PaxosNode, grpcTransport, openWal };
const importReleased = async (): Promise<Build> => {
  const command = unpackReleasedBuild(processes.directory(), "oracle-1");
  return import(locateModule(command, "index.js"));
};

/** Flips one bit of every snapshot. */
async function flipBits(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!name.endsWith(".data")) continue;
    const bytes = await readFile(join(directory, name)).catch(() => undefined);
    if (bytes === undefined) continue; // an old one, deleted just now
    const at = bytes.length >> 1;
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    await writeFile(join(directory, name), bytes);
  }
}

test.each([
  ["the node that was away", 0],
  ["the source of the damaged snapshot", 1],
])("%s runs the first 0.1.0: the node catches up", async (_, released) => {
  const old = await importReleased();
  const ports = await reservePorts(3);
  const peers = ports.map((port, index) => ({ id: index + 1, address: `127.0.0.1:${port}` }));
  const directories = peers.map(() => processes.directory());
  const running = new Map<number, Running>();
  const builds = new Map<number, Build>();
  const start = async (id: number): Promise<Running> => {
    const build = builds.get(id) ?? present;
    const machine = new ListMachine();
    const directory = directories[id - 1] ?? "";
    const node = await build.PaxosNode.start({
      storage: await build.openWal({ directory, node: id }),
      transport: build.grpcTransport({ listen: peers[id - 1]?.address ?? "" }),
      machine,
      peers,
      core,
    });
    running.set(id, { node, machine });
    return { node, machine };
  };
  const stop = async (id: number): Promise<void> => {
    await running.get(id)?.node.close();
    running.delete(id);
  };
  const leader = (): Promise<PaxosNode> =>
    until("a node leads", () =>
      [...running.values()].map(({ node }) => node).find((node) => node.status().role === "leader"),
    );
  const apply = async (count: number): Promise<void> => {
    for (let done = 0; done < count; ) {
      const outcome = await (await leader()).propose(Buffer.from(`command ${done}`));
      if (outcome.type === "applied") done += 1;
    }
  };
  try {
    for (const { id } of peers) await start(id);
    const { node: first } = await leader();
    const [away = 0, source = 0] = peers.map(({ id }) => id).filter((id) => id !== first);
    for (const id of [away, source]) {
      await stop(id);
      if (id === [away, source][released]) builds.set(id, old);
      if (id === source) await start(id);
    }
    // Each time they come to rest, a snapshot is taken. The log begins after the one before it.
    for (let round = 0; round < 3; round++) {
      await apply(20);
      await until("no newer snapshot will follow", () => {
        const isAtRest = [...running.values()].every(({ node }) => {
          const { last = 0, snapshot, work } = node.status();
          return snapshot !== undefined && last - snapshot.slot < 10 && work.length === 0;
        });
        return isAtRest ? true : undefined;
      });
    }
    await flipBits(join(directories[source - 1] ?? "", "snapshots"));
    const { machine } = await start(away);
    await until("it has caught up", () => (machine.commands.length === 60 ? true : undefined));
    expect(running.get(source)?.node.status().compactedThrough).toBeGreaterThan(20);
    expect(running.get(away)?.node.status().lastFault).toBeUndefined();
  } finally {
    for (const id of [...running.keys()]) await stop(id);
  }
});

test("a directory with two snapshots opens in the first 0.1.0, and then in this build", async () => {
  const old = await importReleased();
  const directory = processes.directory();
  const [port = 0] = await reservePorts(1);
  const address = `127.0.0.1:${port}`;
  const commands: string[] = [];
  // the first 0.1.0 keeps one snapshot
  for (const [build, found] of [[present, 0] as const, [old, 2] as const, [present, 1] as const]) {
    const machine = new ListMachine();
    const storage = await build.openWal({ directory, node: 1 });
    expect(storage.snapshots()).toHaveLength(found);
    const node = await build.PaxosNode.start({
      storage,
      transport: build.grpcTransport({ listen: address }),
      machine,
      peers: [{ id: 1, address }],
      core,
      init: true,
    });
    await until("it leads", () => (node.status().epoch === undefined ? undefined : true));
    expect(machine.commands).toEqual(commands);
    for (let round = 0; round < 4; round++) {
      for (let each = 0; each < 12; each++) {
        commands.push(`${commands.length}`);
        const outcome = await node.propose(Buffer.from(`${commands.length - 1}`));
        expect(outcome.type).toBe("applied");
      }
      await until("a snapshot is taken", () =>
        (node.status().last ?? 0) - (node.status().snapshot?.slot ?? 0) < 10 ? true : undefined,
      );
    }
    await node.close();
  }
});
