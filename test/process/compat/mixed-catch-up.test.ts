/** The previous release and this build answer each other's probes and resends (A6, C5). */
import { afterAll, expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/index.ts";
import { defineTransport, type OpenTransport } from "../../../src/paxos/transport/transport.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

const processes = new Processes();
afterAll(() => processes.end());

const command = unpackReleasedBuild(processes.directory());
const released: typeof present = await import(locateModule(command, "index.js"));

const BACKLOGS = [
  { message: "sync", core: {} },
  { message: "fetch-reply", core: { cacheBytes: 0, maxFetchBytes: 300 } },
  { message: "snapshot-chunk", core: { snapshotEntries: 10, snapshotChunkBytes: 100 } },
];

/** Loses the next message with data of each type in `toLose`, and removes that type. */
function losing(toLose: Set<string>, open: OpenTransport): OpenTransport {
  return defineTransport(async (...args) => {
    const transport = await open(...args);
    const send = transport.send.bind(transport);
    transport.send = (to, message) => {
      const hasData = "bytes" in message || ("entries" in message && message.entries.length > 0);
      const isConnected = transport
        .links()
        .some(({ node, open }) => node === to && open.length === 3);
      if (!(hasData && isConnected && toLose.delete(message.type))) send(to, message);
    };
    return transport;
  });
}

test.each(
  BACKLOGS.flatMap((backlog) => [
    { ...backlog, name: "the previous release", builds: [present, present, released] },
    { ...backlog, name: "this build", builds: [released, released, present] },
  ]),
)("$name catches up despite a lost $message, and completes a majority", async (each) => {
  const ports = await reservePorts(3);
  const peers = ports.map((port, index) => ({ id: index + 1, address: `127.0.0.1:${port}` }));
  const directories = peers.map(() => processes.directory());
  const running = new Map<number, present.PaxosNode>();
  const toLose = new Set<string>();
  const applied: string[] = [];
  const start = async (id: number) => {
    const build = each.builds[id - 1] ?? present;
    const machine = new ListMachine();
    const storage = await build.openWal({ directory: directories[id - 1] ?? "", node: id });
    const transport = losing(toLose, build.grpcTransport({ listen: peers[id - 1]?.address ?? "" }));
    const node = await build.PaxosNode.start({
      storage,
      transport,
      machine,
      peers,
      init: id === 1 && applied.length === 0,
      core: each.core,
    });
    onTestFinished(() => node.close());
    running.set(id, node);
    return machine;
  };
  const stop = async (id: number) => {
    await running.get(id)?.close();
    running.delete(id);
  };
  const findLeader = () =>
    until("a node leads", () =>
      [...running.values()].find((node) => node.status().role === "leader"),
    );
  const apply = async (count: number) => {
    for (const end = applied.length + count; applied.length < end;) {
      const text = `command ${applied.length}`;
      const outcome = await (await findLeader()).propose(Buffer.from(text));
      if (outcome.type === "applied") applied.push(text);
    }
  };

  for (const { id } of peers) await start(id);
  await apply(1);
  await stop(3);
  await apply(40);
  const hasWholeLog = (node: present.PaxosNode) => (node.status().compactedThrough ?? 0) < 20;
  while (each.message === "snapshot-chunk" && [...running.values()].some(hasWholeLog)) {
    await apply(10);
  }

  toLose.add(each.message);
  const machine = await start(3);
  const catchUp = () =>
    until("node 3 has caught up", () => machine.commands.length === applied.length || undefined);
  await catchUp();

  await stop((await findLeader()).node === 1 ? 1 : 2);
  toLose.add("accept");
  await apply(3);
  await catchUp();
  expect(machine.commands).toEqual(applied);
  expect(toLose).toEqual(new Set());
});
