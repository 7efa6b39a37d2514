/**
 * A user's calls under fake timers that never advance. `check-installs.ts` runs them in Jest, and
 * `test/process/tools/fake-timers.test.ts` with the timers of vitest and `node:test`.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { memoryDriver } from "tsoracle";
import { defineMachine, startNode, table } from "tsoracle/app";
import { connect, type NumberingTable, OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { FailoverCluster, TestCluster } from "tsoracle/testing";

interface RunnerTimers {
  fake(): unknown;
  restore(): unknown;
}

/** `node:test` does not fake the clock of deadlines, and the machine may be busy. */
const deadlineMs = 60_000;
const limits = { deadlineMs, attemptTimeoutMs: deadlineMs };

const desk = defineMachine({
  state: { tickets: table<bigint, string>() },
  commands: {
    open({ tickets }, title: string, tx) {
      const number = tx.nextNumber("tickets");
      tickets.set(number, title);
      return number;
    },
  },
});
const application = { machines: { desk }, expose: { desk: ["open"] } };

export const FAKE_TIMER_CASES = {
  "a server in memory starts, serves and closes": async (timers) => {
    timers.fake();
    await withServer((client) => callOracle(client, "faked"));
  },

  "a server in memory serves before, during and after fake timers": (timers) =>
    withServer(async (client) => {
      await callOracle(client, "before");
      timers.fake();
      await callOracle(client, "faked");
      timers.restore();
      await callOracle(client, "after");
    }),

  "a node serves before, during and after fake timers": async (timers) => {
    const directory = mkdtempSync(join(tmpdir(), "tsoracle-timers-"));
    const node = await startNode({
      ...application,
      directory,
      deadlineMs,
      init: true,
      oracle: { listen: "127.0.0.1:0" },
    });
    const endpoints = node.server.address ?? "";
    const remote = connect<typeof application.machines>({ ...limits, endpoints });
    const callNode = async (key: string): Promise<void> => {
      const number = await node.machines.desk.open("local");
      assert.equal(await remote.machines.desk.open(key), number + 1n);
      assert.equal(await node.read(({ desk }) => desk.tickets.get(number + 1n)), key);
      await callOracle(node.oracle, key);
    };
    try {
      await callNode("before"); // The first election needs time to pass.
      timers.fake();
      await callNode("faked");
      timers.restore();
      await callNode("after");
      timers.fake(); // The node must also close under fake timers.
    } finally {
      await remote.close();
      await node.close();
      rmSync(directory, { recursive: true });
    }
  },

  "TestCluster fails over": async (timers) => {
    timers.fake();
    const cluster = await TestCluster.start(application);
    try {
      assert.equal(await cluster.node(1).machines.desk.open("local"), 0n);
      cluster.kill(await cluster.serves());
      assert.equal(await cluster.connect().machines.desk.open("remote"), 1n);
      await callOracle(cluster.client(), "faked", cluster.date);
      await cluster.heal();
    } finally {
      await cluster.end();
    }
  },

  "FailoverCluster fails over": async (timers) => {
    timers.fake();
    const cluster = await FailoverCluster.start();
    try {
      const client = cluster.client();
      await callOracle(client, "before", cluster.date);
      cluster.kill(await cluster.serves());
      await callOracle(client, "after", cluster.date);
      await cluster.heal();
    } finally {
      await cluster.end();
    }
  },
} satisfies Record<string, (timers: RunnerTimers) => Promise<void>>;

async function withServer(use: (client: OracleClient) => Promise<void>): Promise<void> {
  const driver = memoryDriver();
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  const client = OracleClient.connect(server.address ?? "", limits);
  try {
    await use(client);
  } finally {
    await client.close();
    await server.close();
    await driver.close();
  }
}

/** Makes a call through each of the client's queues. `key` must be new. */
async function callOracle(client: OracleClient, key: string, now = new Date()): Promise<void> {
  const earlier = await client.getTs();
  assert.ok((await client.getTs()) > earlier);
  assert.equal((await client.getSeq(key)).start, 0n);
  assert.equal(await client.withLease(key, { ttlMs: deadlineMs }, () => "held"), "held");

  const row = { id: "a", key: `${key}/table`, createdAt: now, number: null as bigint | null };
  const table: NumberingTable = {
    pending: () => (row.number === null ? [row] : []),
    read: () => [row],
    store: (rows) => {
      for (const { number } of rows) row.number = number;
    },
    highest: () => row.number,
    list: () => [row],
  };
  const numbers = client.numbering({ table, first: 1n });
  assert.equal(await numbers.assign(row), 1n);
  assert.equal((await numbers.audit(row.key)).verified, 1);

  row.key = `${key}/swept`;
  row.number = null;
  assert.equal((await numbers.sweep()).numbered, 1);
}
