import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { findClients } from "../../support/client/app-wires.ts";

const MINUTE_MS = 60_000;
const v1 = defineMachine({
  state: { rows: table<number, true>() },
  commands: { add: ({ rows }) => rows.set(rows.size, true), ping: () => "pong" },
});
const v2 = defineMachine({
  version: 2,
  previous: v1,
  state: v1.state,
  commands: v1.commands,
  migrate: () => undefined,
});

test("100,000 clients that vanish block no deploy, and leave no state", {
  timeout: 300_000,
}, async () => {
  await using cluster = await TestCluster.start({
    machines: { store: v1 },
    expose: { store: ["add", "ping"] },
    maxStateBytes: 2 ** 30,
    // Slow ticks make the idle minutes cheap.
    core: { tickMs: 500 },
    deadlineMs: MINUTE_MS,
  });
  const survivor = cluster.connect({ deadlineMs: MINUTE_MS }).machines.store;
  await survivor.ping();
  const { bytes: survivorBytes } = findClients(cluster.node(await cluster.serves()), "store");
  for (let count = 0; count < 100; count++) await cluster.connect().machines.store.add();
  // The others skip the simulated wire. This is the call that a node makes for each of them.
  const { parts, log } = cluster.node(1);
  const opening = { type: "open", clusterId: log.status().clusterId ?? "", user: "" } as const;
  const open = () => parts.application.findMachine("store").changeSessions(opening);
  for (let count = 100; count < 100_000; count += 9_990) {
    await Promise.all(Array.from({ length: 9_990 }, open));
  }

  for (const id of cluster.ids) {
    await cluster.deploy(id, { store: v2 });
    await survivor.ping();
  }
  const isActive = (id: number) => cluster.node(id).status().machines[0]?.version === 2;
  await cluster.until("version 2 is active", () => cluster.ids.every(isActive));
  const listClients = () => cluster.ids.map((id) => findClients(cluster.node(id), "store"));
  for (let minute = 1; minute <= 12; minute++) {
    await cluster.pass(MINUTE_MS);
    await survivor.ping();
    if (minute === 9) {
      expect(listClients().map(({ size }) => size)).toEqual([100_001, 100_001, 100_001]);
    }
  }
  const states = await cluster.states();
  expect(listClients().map(({ bytes }) => bytes)).toEqual(cluster.ids.map(() => survivorBytes));
  expect(Math.max(...states.map(({ length }) => length))).toBeLessThan(200_000);
  expect(cluster.faults).toEqual([]);
});
