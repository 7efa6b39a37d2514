/** `connect` against application nodes that are separate processes. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { type AppClient, type ConnectOptions, connect } from "../../../src/client/index.ts";
import { createToken } from "../../../src/server/access/rules.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import type { Ledger } from "../../support/processes/programs/exposing-node.ts";
import { unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { logLines, Processes, type Running } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

type Client = AppClient<{ ledger: Ledger }>;

const locate = (path: string) => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const NODE = locate("support/processes/programs/exposing-node.ts");
const CALLER = locate("support/processes/programs/remote-caller.ts");
const PRESENT = {
  library: pathToFileURL(locate("../dist/app/index.js")).href,
  expose: { ledger: ["issue", "identify", "list", "findUser"] },
};

const processes = new Processes();
afterEach(() => processes.end());

async function createCluster(
  size: number,
  { oracle = {}, ...options }: Record<string, object> = {},
) {
  const root = processes.directory();
  const addresses = (await reservePorts(2 * size)).map((port) => `127.0.0.1:${port}`);
  const endpoints = addresses.splice(size);
  const peers = addresses.map((address, index) => `${index + 1}=${address}`).join();
  const nodes: Running[] = [];
  const start = async (
    index: number,
    { library, ...exposure }: { library: string } = PRESENT,
    ...firstOrder: string[]
  ) => {
    const json = JSON.stringify({
      directory: join(root, `${index}`),
      ...(size === 1 ? { init: true } : { id: index + 1, peers }),
      oracle: { listen: endpoints[index], ...oracle },
      ...exposure,
      ...options,
    });
    const node = processes.start([library, json, ...firstOrder], { script: NODE });
    nodes[index] = node;
    await node.serving();
  };
  const open = (given: Partial<ConnectOptions> = {}): Client => {
    const client: Client = connect({ endpoints, deadlineMs: 60_000, ...given });
    onTestFinished(() => client.close());
    return client;
  };
  return { endpoints, nodes, start, open };
}

/** Keeps four calls in flight, each with a new order. */
function startCalls(client: Client, name: string) {
  const resolved = new Map<string, number>();
  const failed = new Map<string, string>();
  let orders = 0;
  let isOver = false;
  const callers = Array.from({ length: 4 }, async () => {
    while (!isOver) {
      const order = `${name}-${orders++}`;
      await client.machines.ledger.issue(order).then(
        (number) => resolved.set(order, number),
        (error) => failed.set(order, error.code),
      );
    }
  });
  onTestFinished(() => {
    isOver = true;
  });
  return {
    resolved,
    failed,
    async progress() {
      const goal = resolved.size + 40;
      await until(`the calls of ${name} resolve`, () => resolved.size >= goal || undefined);
    },
    async stop() {
      isOver = true;
      await Promise.all(callers);
    },
  };
}

/** Returns the number of each order, after checking that none has two and that there is no gap. */
async function readNumbers(client: Client): Promise<Map<string, number>> {
  const numbers = new Map<string, number>();
  for (;;) {
    const page = await client.queries.ledger.list(numbers.size + 1);
    if (page.length === 0) return numbers;
    for (const [number, order] of page) {
      numbers.set(order, number);
      expect(numbers.size, `${order} has the number ${number}`).toBe(number);
    }
  }
}

test("each resolved call is applied once, and no refused call is, while nodes are killed", async () => {
  // Restarted nodes read the sessions from snapshots.
  const { nodes, start, open } = await createCluster(3, { core: { snapshotEntries: 100 } });
  await Promise.all([0, 1, 2].map((index) => start(index)));
  const patient = startCalls(open(), "patient");
  const hasty = startCalls(open({ deadlineMs: 500 }), "hasty");
  const listRefused = () => [...hasty.failed].filter(([, code]) => code !== "TSO_OUTCOME_UNKNOWN");
  const first = randomInt(3);
  for (const victims of [[0], [1], [2], [randomInt(3)], [0, 1]]) {
    await Promise.all([patient.progress(), hasty.progress()]);
    const indexes = victims.map((each) => (first + each) % 3);
    const refused = listRefused().length;
    await Promise.all(indexes.map((index) => nodes[index]?.kill()));
    if (indexes.length === 1) await patient.progress();
    else await until("a call is refused", () => listRefused()[refused]);
    await Promise.all(indexes.map((index) => start(index)));
  }
  await Promise.all([patient.progress(), hasty.progress()]);
  await Promise.all([patient.stop(), hasty.stop()]);

  const numbers = await readNumbers(open());
  expect([...patient.failed]).toEqual([]);
  expect(listRefused().filter(([order]) => numbers.has(order))).toEqual([]);
  for (const order of hasty.failed.keys()) numbers.delete(order);
  expect(numbers).toEqual(new Map([...patient.resolved, ...hasty.resolved]));
});

test("a graceful rolling restart fails no call", async () => {
  const { nodes, start, open } = await createCluster(3);
  await Promise.all([0, 1, 2].map((index) => start(index)));
  const calls = startCalls(open(), "order");
  for (const index of [0, 1, 2]) {
    await calls.progress();
    expect(await nodes[index]?.stop()).toMatchObject({ code: 0 });
    await start(index);
  }
  await calls.progress();
  await calls.stop();
  expect([...calls.failed]).toEqual([]);
  expect(await readNumbers(open())).toEqual(calls.resolved);
});

test("commands are not active until the last member is upgraded from 0.2.0", async () => {
  const command = unpackReleasedBuild(processes.directory(), "f2cea179");
  const released = { library: pathToFileURL(join(command, "../../dist/app/index.js")).href };
  const { nodes, start, open } = await createCluster(3);
  await Promise.all([0, 1, 2].map((index) => start(index, released, `old-${index}`)));
  const client = open();
  // The leader is second, so that an upgraded node first has a leader with the old release.
  const leader = nodes.findIndex(({ stdout }) => stdout.includes("role leader"));
  for (const index of [2, 3, 4].map((offset) => (leader + offset) % 3)) {
    await expect(client.machines.ledger.issue(`early-${index}`)).rejects.toMatchObject({
      code: "TSO_NOT_ACTIVE",
    });
    expect(await nodes[index]?.stop()).toMatchObject({ code: 0 });
    await start(index, PRESENT, `new-${index}`);
  }
  expect(await client.machines.ledger.issue("remote")).toBe(7);
  expect((await readNumbers(client)).size).toBe(7);
});

test("over TLS, commands and queries see the user of the token", async () => {
  const read = (name: string) => readFileSync(locate(`fixtures/tls/${name}`), "utf8");
  const shop = createToken();
  const auditor = createToken();
  const { start, open } = await createCluster(1, {
    oracle: { tls: { cert: read("server.pem"), key: read("server.key") } },
    access: {
      shop: { tokens: [shop.hash], call: { ledger: true } },
      auditor: { tokens: [auditor.hash], call: { ledger: ["list", "findUser"] } },
    },
  });
  await start(0);
  const openAs = (token?: string) => open({ tls: { ca: read("authority.pem") }, token });
  expect(await openAs(shop.token).machines.ledger.identify()).toBe("shop");
  expect(await openAs(auditor.token).queries.ledger.findUser()).toBe("auditor");
  for (const [token, code] of [
    [auditor.token, "TSO_DENIED"],
    [createToken().token, "TSO_UNAUTHENTICATED"],
    [undefined, "TSO_UNAUTHENTICATED"],
  ]) {
    await expect(openAs(token).machines.ledger.issue("a")).rejects.toMatchObject({ code });
  }
  expect(await openAs(auditor.token).queries.ledger.list(1)).toEqual([]);
});

test("a call keeps its process alive while it backs off, and an idle client does not", async () => {
  const { endpoints, start } = await createCluster(1);
  const callers = ["command", "query"].map((kind) =>
    processes.start([endpoints.join(), kind, "60000"], { script: CALLER }),
  );
  for (const caller of callers) {
    await caller.until("it had failed three times", () => logLines(caller.stderr)[2]);
  }
  await start(0);
  // A timer for the deadline that outlived its call would hold the process for longer than this.
  await expect.poll(() => callers.every(({ isOver }) => isOver)).toBe(true);
  expect(await Promise.all(callers.map(({ ended }) => ended))).toMatchObject([
    { code: 0, stdout: "1" },
    { code: 0, stdout: "[]" },
  ]);
});

test("a call keeps its process alive while it connects, until its deadline", async () => {
  const silent = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void silent.close());
  const endpoint = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const callers = ["command", "query"].map((kind) =>
    processes.run([endpoint, kind, "500"], { script: CALLER }),
  );
  expect(await Promise.all(callers)).toMatchObject([
    { code: 0, stdout: '"TSO_DEADLINE"' },
    { code: 0, stdout: '"TSO_NO_LEADER"' },
  ]);
});
