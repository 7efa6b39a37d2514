/** The commands beside a node that is cut off, is silent, or has a wrong clock. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { type AppNode, defineMachine, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";
import { FaultProxy } from "../../support/wire/fault-proxy.ts";

const tickets = defineMachine({
  state: { notes: table<string, string>() },
  commands: { take: (_tables, _input, tx) => Number(tx.nextNumber("tickets", { first: 1n })) },
  queries: { note: ({ notes }) => notes.get("a") },
});

const processes = new Processes();
const nodes: Pick<AppNode, "close">[] = [];
afterEach(async () => {
  await Promise.allSettled(nodes.splice(0).map((node) => node.close()));
  await processes.end();
});

test.each(["follower", "leader"])(
  "calls and repairs pass over a %s that is cut off",
  async (role) => {
    const members = await startCluster();
    const cut = await until(role, () => members.find(({ node }) => node.status().role === role));
    const others = members.filter((each) => each !== cut);
    cut.proxy.refuse();
    cut.proxy.cut();
    const hasNoticed = () =>
      others.every(({ node }) => node.status().peers.some(({ connected }) => !connected));
    await until("the others have lost their connections", () => hasNoticed() || undefined);
    const endpoints = [cut, ...others].map(({ endpoint }) => endpoint);

    expect(await run(endpoints, "call", "tickets", "take")).toMatchObject({
      code: 0,
      stdout: "2\n",
    });
    const file = join(processes.directory(), "fix.json");
    writeFileSync(file, JSON.stringify([{ table: "notes", key: "a", create: true, row: "b" }]));
    expect(await run(endpoints, "tables", "correct", "tickets", file)).toMatchObject({
      code: 0,
      stderr: "",
    });
    expect(await run(endpoints, "call", "tickets", "note")).toMatchObject({ stdout: '"b"\n' });
    cut.proxy.open();
    expect(await cut.node.machines.tickets.take(undefined)).toBe(3);
  },
);

test("a call passes over a silent endpoint, and status notes a clock that is behind", async () => {
  const members = await startCluster({ thirdBehindMs: 2 * HOUR_MS });
  const endpoints = members.map(({ endpoint }) => endpoint);
  const silent = await FaultProxy.start(`${endpoints[0]}`);
  onTestFinished(() => silent.close());
  silent.hold(true);
  expect(await run([silent.address, ...endpoints], "call", "tickets", "take")).toMatchObject({
    stdout: "2\n",
  });

  const report = JSON.parse((await run(endpoints, "status", "--json")).stdout);
  const isNoted = ({ findings = [] }) => findings.some(({ code }) => code === "clocks-differ");
  expect(report.nodes.map(isNoted)).toEqual([false, false, true]);
});

test("a call ends at its timeout with an unknown outcome if its node falls silent", async () => {
  const endpoints = (await startCluster()).map(({ endpoint }) => endpoint);
  let isCalled = false;
  const proxy = await FaultProxy.start(`${endpoints[0]}`, () => ({
    requests: {
      chunk: (bytes) => {
        isCalled ||= bytes.includes("take");
        return isCalled ? undefined : bytes;
      },
    },
  }));
  onTestFinished(() => proxy.close());
  const flags = ["--endpoints", proxy.address, "--timeout", "3s"];
  expect(await runInProcess(["call", "tickets", "take", ...flags])).toMatchObject({ code: 4 });
});

function run(endpoints: readonly string[], ...args: readonly string[]) {
  return runInProcess([...args, "--endpoints", endpoints.join(), "--timeout", "30s"]);
}

/** Starts three nodes, each with a proxy in front of its peer port, and takes the first ticket. */
async function startCluster({ thirdBehindMs = 0 } = {}) {
  const addresses = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
  const proxies = await Promise.all(addresses.map((address) => FaultProxy.start(address)));
  const peers = proxies.map(({ address }, at) => ({ id: at + 1, address }));
  const start = async (proxy: FaultProxy, at: number) => {
    onTestFinished(() => proxy.close());
    const node = await startNode({
      id: at + 1,
      peers,
      init: true,
      peerListen: addresses[at],
      directory: processes.directory(),
      logger: silentLogger,
      deadlineMs: 60_000,
      machines: { tickets },
      expose: { tickets: ["take", "note"] },
      allowRemoteCorrections: true,
      oracle: { listen: "127.0.0.1:0", clock: () => Date.now() - (at === 2 ? thirdBehindMs : 0) },
    });
    nodes.push(node);
    return { node, proxy, endpoint: `${node.server.address}` };
  };
  const members = await Promise.all(proxies.map(start));
  await members[0]?.node.machines.tickets.take(undefined);
  for (const { node } of members) await node.queries.tickets.note();
  return members;
}
