/** The shutdown of both examples of docs/guides/hand-written-service.md, and its replacement. */
import { join } from "node:path";
import { openHostLog } from "tsoracle";
import { createPostgresLog } from "tsoracle/logs/postgres";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { createMachines } from "../../examples/bring-your-own-log/host.ts";
import { encode, Ledger } from "../../examples/bring-your-own-log/ledger.ts";
import { ROOT, readFile } from "../support/manual.ts";
import { LOG_SCHEMA } from "../support/postgres/log-schema.ts";
import { PostgresServer } from "../support/postgres/postgres-server.ts";
import { reservePort } from "../support/processes/ports.ts";
import { edit, readSample, SampleProject } from "../support/processes/sample-project.ts";
import { Processes, type Running } from "../support/processes/server-process.ts";
import {
  expectEndsDespiteStalledRequest,
  expectEndsUnderTraffic,
} from "../support/processes/stubborn-callers.ts";
import { isMissing } from "../support/tools.ts";
import { until } from "../support/until.ts";

const EXAMPLE = join(ROOT, "examples/bring-your-own-log");
const LEDGER = readFile("examples/hand-written-service/invoices.ts");

const REPLACEMENT = `
import assert from "node:assert/strict";
import { channel, envelope, logDriver, OracleMachine, openHostLog, takeBlocks } from "tsoracle";
import { embedMachines } from "tsoracle/app";
import { OracleServer } from "tsoracle/server";
import { createMemoryLog } from ${JSON.stringify(join(EXAMPLE, "memory-log.ts"))};
import { encode, Ledger } from "./invoices.ts";
import { books, copyRows, startAndCopy } from "./replacement.ts";

const backend = createMemoryLog();
const toOrder = (index) => ({ orderId: "order-" + index, cents: 100 + index });
const toInvoice = (index) => ({ number: String(index), cents: 100 + index });

// The operator forgets to stop this node of the old release.
const oracle = new OracleMachine();
const oldMachine = envelope({ oracle, ledger: new Ledger() });
const old = await openHostLog({ backend, machine: oldMachine, node: 1, init: true });
const oldStopped = assert.rejects(old.done, { code: "TSO_WRONG_FORMAT" });
const driver = logDriver({ log: channel(old, "oracle"), machine: oracle });
const server = await OracleServer.start({ driver });
server.done.catch(() => undefined);
await old.lead();
for await (const { type } of server.states()) if (type === "serving") break;
const number = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };
const issueOld = (index) =>
  channel(old, "ledger").proposeTogether([number], encode({ type: "invoice", ...toOrder(index) }));
for (let index = 0; index < 249; index++) await issueOld(index);

async function expectRefusals() {
  for (const machines of [{ ledger: books }, { books }]) {
    await assert.rejects(openHostLog({ backend, machine: embedMachines(machines).machine, node: 2 }), {
      code: "TSO_WRONG_FORMAT",
      message: /hand-written-service.md/,
    });
  }
}
await expectRefusals();
await old.compact();
await expectRefusals();

const ledger = new Ledger();
const embedded = embedMachines({ ledger, books });
const log = await openHostLog({ backend, machine: embedded.machine, node: 2 });
const interrupted = await embedded.start(log);
assert.equal((await issueOld(249)).type, "applied");
await log.lead();
const { isCopied, copy, finishCopy, issue } = interrupted.machines.books;
const copyAndCrash = (rows) => copy(rows).then(() => assert.fail("crashed"));
await assert.rejects(copyRows(ledger, { isCopied, copy: copyAndCrash, finishCopy }), /crashed/);
await oldStopped;
for (const index of [0, 249, 250]) {
  await assert.rejects(issue(toOrder(index)), { code: "TSO_COMMAND_REFUSED" });
}
await interrupted.close();

const indexes = Array.from({ length: 252 }, (_, index) => index);
for (const app of await Promise.all([2, 3].map((node) => startAndCopy(backend, node)))) {
  assert.deepEqual(await app.machines.books.issue(toOrder(249)), toInvoice(249));
  await app.machines.books.copy([["order-0", toInvoice(7)]]);
  const invoices = indexes.map((index) => app.machines.books.issue(toOrder(index)));
  assert.deepEqual(await Promise.all(invoices), indexes.map(toInvoice));
}
console.log("replaced");
process.exit();
`;

const processes = new Processes();
afterEach(() => processes.end());

test("a plain replacement is refused, and an interrupted copy renumbers no order", async () => {
  const project = new SampleProject(processes);
  project.write("invoices.ts", LEDGER);
  project.write("replacement.ts", readFile("examples/hand-written-service/replacement.ts"));
  expect(await project.run(REPLACEMENT)).toBe("replaced");
});

test("the minimal service has the ledger that the manual explains", () => {
  const shown = readSample("guides/state-machine", "// invoices.mts");
  expect(LEDGER).toContain(shown.slice(shown.indexOf("import ")));
});

test("no caller keeps the service from ending", async () => {
  const project = new SampleProject(processes);
  project.write("invoices.ts", LEDGER);
  const memoryLog = `import { createMemoryLog } from ${JSON.stringify(join(EXAMPLE, "memory-log.ts"))};`;
  let source = readFile("examples/hand-written-service/node.ts");
  source = edit(source, /import .*"tsoracle\/logs\/.*/, memoryLog);
  source = edit(source, /await createJetStreamLog[^;]+/, "{ ...createMemoryLog(), close() {} }");
  const url = await project.localize("http://127.0.0.1:8001/invoices/order-1?cents=5");
  async function start(variant: string): Promise<Running> {
    const node = await project.start(variant, ["1", "--init"]);
    await node.until("it listened", () => node.stdout.match(/^listening$/m)?.[0]);
    await until("the order has a number", async () => {
      const response = await fetch(url, { method: "PUT" });
      return (await response.text()).match(/"number"/)?.[0];
    });
    return node;
  }
  await expectEndsUnderTraffic({ source, start, url });
  await expectEndsDespiteStalledRequest({ source, start, url });
});

test.skipIf(isMissing("postgres"))("a stopped service's last invoice is verified", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.close());
  // Without the table `invoices`, nothing is published, so no entry of the outbox follows.
  await postgres.sql(LOG_SCHEMA);
  const address = `127.0.0.1:${await reservePort()}`;
  const flags = [`--postgres=${postgres.url}`, `--peers=${address}`, "--node=1", "--init"];
  const service = processes.start(["--import", "tsx", join(EXAMPLE, "service.ts"), ...flags], {
    program: process.execPath,
    cwd: ROOT,
  });
  await service.until("it listened", () => service.stdout.match(/^listening/m)?.[0]);
  await until("the order has a number", async () => {
    const response = await fetch(`http://${address}/invoices/last`, { method: "PUT" });
    return (await response.text()).match(/"number":0/)?.[0];
  });
  expect(await service.stop()).toMatchObject({ code: 0 });

  const edited = new Ledger();
  edited.check = () => encode({ error: "a new rule" });
  const backend = await createPostgresLog({ connection: postgres.url });
  onTestFinished(() => backend.close());
  const { machine, hostChannel } = createMachines(edited);
  const opened = openHostLog({ backend, machine, hostChannel, node: 1 });
  await expect(opened.then((log) => log.close())).rejects.toThrow("applied other commands");
});
