import { expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { envelope, OracleMachine } from "../../../../src/index.ts";
import { Journal } from "../../../support/host-log/hosts.ts";
import { type Invoice, issue, LEDGER, ledger, Pods } from "./pods.ts";

const indexed = (unique: boolean) => ({
  invoices: table<number, Invoice>().indexed({ byRef: { fields: ["ref"], unique } }),
});
const constrained = defineMachine({ ...LEDGER, state: indexed(true) });
const WRONG_FORMAT = { code: "TSO_WRONG_FORMAT" };
const REFUSED = { code: "TSO_COMMAND_REFUSED" };

test.each(["entries", "a snapshot"])(
  "a hand-written namesake stops at a defined machine's %s",
  async (source) => {
    using pods = new Pods();
    const { machines, log } = await pods.start({ ledger });
    await machines.ledger.issue("a");
    if (source === "a snapshot") await log.compact();
    const machine = envelope({ oracle: new OracleMachine(), ledger: new Journal() });
    await expect(pods.open({}, { machine })).rejects.toMatchObject(WRONG_FORMAT);
    await expect(pods.open({ renamed: ledger })).rejects.toThrow(/defined machine ledger/);
  },
);

test("a defined machine cannot replace a hand-written one whose rows were only adopted", async () => {
  using pods = new Pods();
  const adopted = new Journal();
  adopted.lines = [{ text: "order-1", number: 1 }];
  await pods.start({ ledger: adopted });
  await expect(pods.open({ ledger })).rejects.toThrow(/hand-written machine ledger/);
  const { read } = await pods.start({ ledger: new Journal(), invoices: ledger });
  expect(await read((views) => views.ledger.texts)).toEqual(["order-1"]);
});

test("an unused machine writes nothing, so nodes without it keep running", async () => {
  using pods = new Pods();
  const older = await pods.start({});
  const newer = await pods.start({ ledger: constrained });
  expect(await newer.read((views) => views.ledger.invoices.size)).toBe(0);
  await pods.pass(3_000);
  await newer.log.lead();
  await pods.pass(3_000);
  expect(pods.records.map(({ body }) => body.type)).not.toContain("messages");
  await newer.log.compact();
  await older.log.barrier();
  await pods.start({});
  expect(newer.listProblems()).toEqual([]);
});

test("an indexed read of an unused machine succeeds, even if its first request is lost", async () => {
  using pods = new Pods();
  await pods.start({ ledger: constrained });
  const { read, log } = await pods.start({ ledger: constrained });
  const send = log.relay.send.bind(log.relay);
  let requests = 0;
  log.relay.send = (message) => ++requests === 1 || send(message);
  expect(await read((views) => views.ledger.invoices.index("byRef").keys())).toEqual([]);
});

test.each([
  ["does not declare it", ledger],
  ["declares it without unique", defineMachine({ ...LEDGER, state: indexed(false) })],
])("a unique index stays under a leader that %s", async (_, older) => {
  using pods = new Pods();
  const { machines } = await pods.start({ ledger: constrained });
  await machines.ledger.issue("a");
  await (await pods.start({ ledger: older })).log.lead();
  expect(await machines.ledger.issue("b")).toBe(2);
  await expect(machines.ledger.issue("b")).rejects.toMatchObject(REFUSED);
  expect(pods.events).toEqual(["index-undeclared"]);
});

test.each([
  ["the index", defineMachine({ ...LEDGER, dropped: ["invoices.byRef"] })],
  ["its table", defineMachine({ state: {}, commands: {}, dropped: ["invoices"] })],
])("a unique index ends when dropped lists %s", async (_, dropping) => {
  using pods = new Pods();
  const { machines } = await pods.start({ ledger: constrained });
  await machines.ledger.issue("a");
  await (await pods.start({ ledger: dropping })).log.lead();
  await pods.pass(1_000);
  await (await pods.start({ ledger })).log.lead();
  expect(await machines.ledger.issue("a")).toBe(2);
});

test("an unbuildable index is reported, and is built without a call once the rows are corrected", async () => {
  using pods = new Pods();
  const older = await pods.start({ ledger });
  for (const ref of ["a", "a"]) await older.machines.ledger.issue(ref);
  const correcting = defineMachine({
    state: indexed(true),
    commands: { issue, rename: ({ invoices }, ref: string) => void invoices.set(2, { ref }) },
  });
  const newer = await pods.start({ ledger: correcting });
  await expect(newer.machines.ledger.rename("b")).rejects.toThrow(
    /TSO_NOT_ACTIVE.*leader's release/,
  );
  await newer.log.lead();
  await pods.pass(500);
  expect(older.listProblems()).toEqual([expect.stringContaining("invoices.byRef")]);
  await newer.machines.ledger.rename("b");
  await pods.pass(7_000);
  expect(older.listProblems()).toEqual([]);
  await expect(older.machines.ledger.issue("b")).rejects.toMatchObject(REFUSED);
});

test("a call that requires a feature has no effect under an older leader, also after a rollback", async () => {
  using pods = new Pods();
  const older = await pods.start({ ledger });
  const newer = await pods.start({ ledger: defineMachine({ ...LEDGER, features: ["currency"] }) });
  const issueInPounds = () => newer.machines.ledger.issue("GBP", { requires: "currency" });
  const notActive = /TSO_NOT_ACTIVE.*issue\+currency.*leader's release.*feature/;
  await expect(issueInPounds()).rejects.toThrow(notActive);
  expect(await newer.machines.ledger.issue("EUR")).toBe(1);

  await newer.log.lead();
  expect(await issueInPounds()).toBe(2);
  expect(await older.machines.ledger.issue("EUR")).toBe(3);
  await newer.log.compact();

  const rolledBack = await pods.start({ ledger });
  await rolledBack.log.lead();
  await expect(issueInPounds()).rejects.toThrow(notActive);
  expect(await rolledBack.machines.ledger.issue("EUR")).toBe(4);
  expect(pods.events).toEqual([]);
});

test("a leader without the feed keeps it", async () => {
  using pods = new Pods();
  const newer = await pods.start({ ledger });
  await newer.machines.ledger.issue("a");
  await (await pods.start({ ledger: defineMachine({ ...LEDGER, feed: undefined }) })).log.lead();
  await newer.machines.ledger.issue("b");
  await newer.log.lead();
  const keys: unknown[] = [];
  newer.consume("ledger", "publisher", ({ writes }) => keys.push(writes[0]?.key), {
    from: "start",
  });
  await pods.pass(1_000);
  expect(keys).toEqual([1, 2]);
});

test("a release with a renamed table stops when the old table has rows", async () => {
  using pods = new Pods();
  const renamed = defineMachine({ state: { bills: table<number, Invoice>() }, commands: {} });
  const older = await pods.start({ ledger });
  const early = await pods.start({ ledger: renamed });
  await older.machines.ledger.issue("a");
  await pods.pass(1_000);
  expect(early.log.status().role).toBe("stopped");
  await expect(early.done).rejects.toMatchObject(WRONG_FORMAT);
  await expect(pods.start({ ledger: renamed })).rejects.toMatchObject(WRONG_FORMAT);
});
