/** Follows the guides to `embedMachines`, with their samples and the example service. */
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { defineMachine, embedMachines, table } from "../../src/app/index.ts";
import type { Relay } from "../../src/log.ts";
import { readFile } from "../support/manual.ts";
import { LOG_SCHEMA } from "../support/postgres/log-schema.ts";
import { PostgresServer } from "../support/postgres/postgres-server.ts";
import { Books } from "../support/processes/books.ts";
import {
  edit,
  readFragment,
  readSample,
  SampleProject,
} from "../support/processes/sample-project.ts";
import { type Ended, Processes, type Running } from "../support/processes/server-process.ts";
import {
  expectEndsDespiteStalledRequest,
  expectEndsUnderTraffic,
} from "../support/processes/stubborn-callers.ts";
import { expectShownOutput } from "../support/shown-output.ts";
import { AdapterCluster } from "../support/stream-adapter.ts";
import { isMissing } from "../support/tools.ts";
import { until } from "../support/until.ts";
import { FaultProxy } from "../support/wire/fault-proxy.ts";

const GUIDE = "guides/your-own-log";
const EXAMPLE = "examples/own-log-service";
const EXERCISES = readFile(`${EXAMPLE}/README.md`);
const MACHINE = readFile(`${EXAMPLE}/billing.mts`);
const SETTINGS = readFile(`${EXAMPLE}/settings.mts`);
const SERVICE = readFile(`${EXAMPLE}/service.mts`);
const BACKUP = readFile(`${EXAMPLE}/backup.mts`);
const SAVE_SNAPSHOT = readFile(`${EXAMPLE}/save-snapshot.mts`);
const RECOVERY = readFile(`${EXAMPLE}/recover.mts`);
const PUT_BACK = readFile(`${EXAMPLE}/put-back.mts`);

const processes = new Processes();
afterEach(() => processes.end());

test("the guide shows the example's machine and its start", () => {
  expect(MACHINE).toContain(edit(readSample(GUIDE, "// billing.mts"), /^.*\n/, ""));
  expect(SERVICE).toContain(readFragment(GUIDE, "await openHostLog"));
});

const LIFE = { timeout: 300_000, skip: isMissing("postgres") };

test("the service survives restarts, a lost disk and the loss of its log", LIFE, async () => {
  const trial = await prepareTrial({ isProduction: true });
  const { project, postgres, request, loseLog, putBack } = trial;
  const nodes = new Map<number, Running>();
  async function deploy(id: number, source = SERVICE, ...args: string[]): Promise<void> {
    const old = nodes.get(id);
    if (old?.isOver === false) expect(await old.stop()).toMatchObject({ code: 0 });
    nodes.set(id, await trial.start(id, addMonitoring(source, id), ...args));
  }
  let caller = 1;
  const books = new Books(1, (order) => request(caller, `/invoices/${order}`));
  await deploy(1, SERVICE, "--init");
  expect(await request(1, "/invoices/crawled", "GET")).toBe("status 404");
  await books.audit();
  await expectMonitored(project);
  expect(await nodes.get(1)?.stop()).toMatchObject({ code: 0 });
  for (const id of [1, 2]) await deploy(id);
  await books.audit();
  await nodes.get(1)?.kill();
  caller = 2;
  await books.audit();
  await expect.poll(() => nodes.get(2)?.stdout).toContain("published invoice 3 for shop-3");

  // Patroni restarts a sole server as a standby, and then promotes it.
  await postgres.stop();
  writeFileSync(join(postgres.directory, "standby.signal"), "");
  await postgres.start();
  await postgres.promote();
  const recorded = "SELECT FROM snapshots WHERE encode(bytes, 'escape') LIKE '%/00000002'";
  await expect.poll(() => postgres.sql(recorded), { timeout: 60_000 }).toHaveLength(1);
  const [, rule] = /```ts\n([^`]+)```/.exec(EXERCISES) ?? [];
  assert(rule, "the example's README has a rule to deploy");
  project.write("billing.mts", edit(MACHINE, /issue\(.*/, `$&${rule}`));
  for (const id of [1, 2]) await deploy(id);
  expect(await request(1, "/invoices/order-1")).toBe("status 409");
  await books.audit();

  const standby = await postgres.replica({ isSynchronous: true });
  onTestFinished(() => standby.close());
  await books.audit();
  await trial.failOver(standby);
  await books.audit();

  await project.run(BACKUP, ["billing.backup"]);
  const lost = await books.issueAfterBackup();
  for (const node of nodes.values()) await node.stop();
  await loseLog();
  await project.run(RECOVERY, ["billing.backup", `${books.next}`]);
  expect(await putBack("shop-3,3", `${lost},7`)).toMatchObject({
    code: 0,
    stdout: "numbers without an invoice: 0\n",
  });
  await deploy(2, renamePublisher());
  await books.audit();
  expect(await request(2, `/invoices/${lost}`)).toBe("7");
  const published = () => listPublished(nodes.get(2) ?? assert.fail());
  await expect.poll(published).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
});

test.skipIf(isMissing("postgres"))("no mistake in putting rows back repeats a number", async () => {
  const { project, postgres, start, request, loseLog, putBack, useSnapshots } =
    await prepareTrial();
  let node = await start(1, SERVICE, "--init");
  expect(await request(1, "/invoices/a")).toBe("1");
  await node.stop();
  await project.run(BACKUP, ["first.backup"]);
  // The lost log gave the orders b, c and d the numbers 2, 3 and 4.
  await loseLog();

  const report = await project.run(RECOVERY, ["first.backup", "4"]);
  expectShownOutput("own-log-recovery", "node recover.mts", report);
  const tooLow = await putBack("a,1", "d,4", "b,1", "a,3", "b,2");
  expectShownOutput("own-log-recovery", "node put-back.mts", tooLow.stdout);
  expect(tooLow).toMatchObject({ code: 1, stdout: "numbers without an invoice: 1\n" });
  expect(tooLow.stderr.match(/^\S+(?= failed)/gm)).toEqual(["d,4", "b,1", "a,3"]);
  expect(await putBack("c,")).toMatchObject({ code: 1, stdout: "" });
  await project.run(BACKUP, ["second.backup"]);
  await postgres.sql("CREATE TABLE snapshots_3 (LIKE snapshots INCLUDING ALL)");
  useSnapshots("snapshots_3");
  await project.run(RECOVERY, ["second.backup", "5"]);

  // Traffic resumes too early, so the order c gets a second number.
  node = await start(1, SERVICE);
  expect(await request(1, "/invoices/c")).toBe("5");
  await expect.poll(() => listPublished(node)).toEqual(expect.arrayContaining([2, 5]));
  await node.stop();
  const tooLate = await putBack("b,2", "c,3", "d,4");
  expect(tooLate).toMatchObject({ code: 1, stdout: "numbers without an invoice: 1\n" });
  expect(tooLate.stderr.match(/^\S+(?= failed)/gm)).toEqual(["c,3"]);
  node = await start(1, SERVICE);
  for (const [order, number] of Object.entries({ a: "1", b: "2", d: "4", c: "5", e: "6" })) {
    expect(await request(1, `/invoices/${order}`)).toBe(number);
  }
  await expect.poll(() => listPublished(node)).toEqual(expect.arrayContaining([4, 6]));
});

test.skipIf(isMissing("postgres"))("a run that outpaces the feed is published", async () => {
  const { project, settings, start, request } = await prepareTrial();
  project.write("billing.mts", edit(MACHINE, /64_000_000/, "4_096"));
  // The receiver accepts the first invoice, and the others only after a signal.
  const receiver = 'const resumed = new Promise((resolve) => process.on("SIGUSR2", resolve));';
  const slow = edit(settings, /console\.log/, "if (number > 1n) await resumed; $&");
  project.write("settings.mts", `${receiver}\n${slow}`);
  const node = await start(1, SERVICE, "--init");
  const numbers = Array.from({ length: 100 }, (_, index) => index + 1);
  expect(await request(1, "/invoices/first")).toBe("1");
  await expect.poll(() => listPublished(node)).toEqual([1]);
  await Promise.all(numbers.slice(1).map((each) => request(1, `/invoices/order-${each}`)));

  node.signal("SIGUSR2");
  await expect.poll(() => listPublished(node)).toEqual(numbers);
  expect(node.stderr).toContain("consumer-rebuilding");
  expect(await request(1, "/invoices/last")).toBe("101");
  await expect.poll(() => listPublished(node)).toContain(101);
});

test.skipIf(isMissing("postgres"))("no caller keeps the service from ending", async () => {
  const { project, start, request } = await prepareTrial();
  const firstFlags = ["--init"];
  const sample = {
    source: SERVICE,
    url: await project.localize("http://127.0.0.1:8001/invoices/order-1"),
    async start(source: string): Promise<Running> {
      const node = await start(1, source, ...firstFlags.splice(0));
      expect(await request(1, "/invoices/order-1")).toBe("1");
      return node;
    },
  };
  await expectEndsUnderTraffic(sample);
  await expectEndsDespiteStalledRequest(sample);
});

test.skipIf(isMissing("postgres"))("a running node saves the only copy of the state", async () => {
  const { project, postgres, start, request, loseLog } = await prepareTrial();
  const node = await start(1, SERVICE, "--init");
  expect(await request(1, "/invoices/order-1")).toBe("1");
  expect(await request(1, "/invoices/order-2")).toBe("2");
  await postgres.sql("DROP TABLE events, snapshots");
  await until("the node misses its table", () => postgres.log.match(/events" does not exist/)?.[0]);

  await postgres.sql(LOG_SCHEMA);
  expect(await node.ended).toMatchObject({ code: 1 });
  await project.run(SAVE_SNAPSHOT);
  await loseLog();
  await project.run(RECOVERY, ["newest.snapshot", "3"]);
  await start(1, SERVICE);
  expect(await request(1, "/invoices/order-2")).toBe("2");
  expect(await request(1, "/invoices/order-1")).toBe("1");
  expect(await request(1, "/invoices/order-3")).toBe("3");
});

test("the Raft guide's relay carries calls through lost messages and a leader change", async () => {
  const ledger = defineMachine({
    state: { invoices: table<bigint, string>() },
    commands: {
      // It has no idempotency key, so a repeated message would take a second number.
      issue({ invoices }, order: string, tx) {
        const number = tx.nextNumber("invoices");
        invoices.set(number, order);
        return number;
      },
    },
  });
  const nodes = [0, 1, 2].map(() => embedMachines({ ledger }));
  const cluster = new AdapterCluster((node) => nodes[node]?.machine ?? assert.fail());
  const sample = readSample("guides/your-own-raft", "const relay");
  const [, source] = /const relay: Relay = (.*?\n\});/s.exec(sample) ?? [];
  const network = new EventEmitter();
  let leader = 0;
  let sent = 0;
  await cluster.elect();
  const starts = nodes.map(({ start }, node) => {
    const relay: Relay = new Function("peers", `return ${source}`)({
      findLeader: () => leader,
      send(to: number, type: string, message: Uint8Array) {
        const copies = sent++ % 3;
        for (let copy = 0; copy < copies; copy++) {
          setImmediate(() => network.emit(`${to} ${type}`, message));
        }
      },
      on: (type: string, receive: () => void) => network.on(`${node} ${type}`, receive),
    });
    return start(Object.assign(cluster.logs[node] ?? assert.fail(), { relay }));
  });
  const apps = await Promise.all(starts);
  for (const app of apps) onTestFinished(() => app.close());
  const issueOnEach = () =>
    Promise.all(apps.map((app) => app.machines.ledger.issue("order", { deadlineMs: 60_000 })));

  expect(new Set(await issueOnEach())).toEqual(new Set([0n, 1n, 2n]));
  const inFlight = issueOnEach();
  await cluster.elect();
  leader = 1;
  expect(new Set(await inFlight)).toEqual(new Set([3n, 4n, 5n]));
  for (const app of apps) expect(await app.read(({ ledger }) => ledger.invoices.size)).toBe(6);
});

/** Carries out the guide's steps up to the first start. */
async function prepareTrial({ isProduction = false } = {}) {
  const project = new SampleProject(processes);
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.close());
  await postgres.sql(LOG_SCHEMA);
  let primary = postgres;
  // The address follows the primary.
  const proxy = await FaultProxy.start(postgres.address);
  onTestFinished(() => proxy.close());
  const url = postgres.url.replace(postgres.address, proxy.address);
  let settings = edit(SETTINGS, /postgres:\/\/[^"]+/, url);
  if (isProduction) settings = edit(settings, /table: /, "deletesEntries: true, $&");
  settings = edit(settings, /8000 \+ node/, "Number(process.env.PORT)");
  project.write("settings.mts", settings);
  project.write("billing.mts", MACHINE);
  const findOrigin = (id: number) => project.localize(`http://127.0.0.1:800${id}`);

  async function start(id: number, source: string, ...args: string[]): Promise<Running> {
    const { port } = new URL(await findOrigin(id));
    const node = await project.start(source, args, { NODE_ID: `${id}`, PORT: port });
    await node.until("it listened", () => node.stdout.match(/^listening$/m)?.[0]);
    return node;
  }

  /** Repeats the request after a 503, as the guide's `curl` does. */
  function request(id: number, path: string, method = "PUT"): Promise<string> {
    return until(`node ${id} answers ${path}`, async () => {
      const response = await fetch(`${await findOrigin(id)}${path}`, { method });
      const body = await response.text();
      if (response.status === 503) return undefined;
      return response.ok ? body.trim() : `status ${response.status}`;
    });
  }

  async function failOver(standby: PostgresServer): Promise<void> {
    await primary.stop();
    await standby.promote();
    primary = standby;
    proxy.open(standby.address);
  }

  async function loseLog(): Promise<void> {
    const [, statements] = /```sql\n([^`]+)```/.exec(EXERCISES) ?? [];
    assert(statements, "the example's README has the SQL of its rehearsal");
    await primary.sql(statements);
    useSnapshots("snapshots_2");
  }

  function useSnapshots(table: string): void {
    project.write("settings.mts", edit(settings, /"snapshots"/, `"${table}"`));
  }

  async function putBack(...lines: string[]): Promise<Ended> {
    project.write("received.csv", `${lines.join("\n")}\n`);
    return (await project.start(PUT_BACK, ["received.csv"])).ended;
  }

  return { project, postgres, settings, start, request, failOver, loseLog, useSnapshots, putBack };
}

/** Returns the service with the ports of "Monitor the log". */
function addMonitoring(source: string, id: number): string {
  const ports = edit(readFragment(GUIDE, "endpointOf"), /\$\{9000 \+ node\}/, `900${id}`);
  return `import { serveMonitoring } from "tsoracle/monitoring";
    ${edit(source, /const app = .*/, ports)}`;
}

/** Checks the ports of node 1, and that each command which they do not serve names the way. */
async function expectMonitored(project: SampleProject): Promise<void> {
  expect(await project.command("status --endpoints 127.0.0.1:7001")).toContain("publisher");
  for (const [command, advice] of [
    ["backup oracle.backup", "log.backup()"],
    ["call ledger issue 1", "embedMachines"],
    ["tables list", "app.read()"],
    ["tables remove-consumer ledger publisher", "TSO_LEASE_HELD"],
    ["admin members", "log.lead()"],
  ]) {
    await expect(project.command(`${command} --endpoints 127.0.0.1:7001`)).rejects.toThrow(advice);
  }
  expect((await fetch(await project.localize("http://127.0.0.1:9001/metrics"))).status).toBe(200);
}

/** Returns the service after the edit that makes it publish every invoice again. */
function renamePublisher(): string {
  const step = /change the name to `(.+?)`, and add `(.+?)`/.exec(EXERCISES);
  const [, name, option] = step ?? [];
  assert(name && option, "the example's README says how to rename the publisher");
  return edit(edit(SERVICE, /"publisher"/, name), /async rebuild/, `${option} $&`);
}

/** Returns the distinct numbers that a node has published, in ascending order. */
function listPublished({ stdout }: Running): number[] {
  const numbers = new Set(stdout.match(/(?<=published invoice )\d+/g));
  return Array.from(numbers, Number).sort((a, b) => a - b);
}
