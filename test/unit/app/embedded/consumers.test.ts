import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { countTo, LEDGER, ledger, Pods } from "./pods.ts";

const FROM_START = { from: "start" };

test("a consumer moves with the leadership", async () => {
  using pods = new Pods();
  const nodes = [await pods.start({ ledger }), await pods.start({ ledger })];
  const published: string[] = [];
  for (const [index, { consume }] of nodes.entries()) {
    consume(
      "ledger",
      "out",
      ({ writes }) => published.push(`${writes[0]?.key} on ${index}`),
      FROM_START,
    );
  }
  await pods.pass(500);
  expect(nodes[1]?.server.readings().log?.machines?.[0]?.consumers?.[0]?.cursor).toBeDefined();
  for (const { log, machines } of [...nodes, ...nodes]) {
    await log.lead();
    await pods.pass(1_000);
    await machines.ledger.issue("a");
    await pods.pass(1_000);
  }
  expect(published).toEqual(["1 on 0", "2 on 1", "3 on 0", "4 on 1"]);
});

test("a consumer that is closed while it acquires its cursor delivers nothing", async () => {
  using pods = new Pods();
  const { machines, consume } = await pods.start({ ledger });
  await machines.ledger.issue("a");
  await pods.pass(100);
  pods.appendMs = 200;
  let published = 0;
  const consumer = consume("ledger", "out", () => published++, FROM_START);
  await pods.pass(300);
  await consumer.close();
  await pods.pass(2_000);
  expect(published).toBe(0);
});

test("a running handler can call a command during a shutdown, and its cursor is stored", async () => {
  using pods = new Pods();
  const both = { ledger, notes: ledger };
  const first = await pods.start(both);
  const handle = () => pods.pass(1_000).then(() => first.machines.notes.issue("sent"));
  first.consume("ledger", "out", handle, FROM_START);
  await first.machines.ledger.issue("a");
  await pods.pass(500);
  await first.close();
  const second = await pods.start(both);
  second.consume("ledger", "out", () => second.machines.notes.issue("again"), FROM_START);
  await pods.pass(7_000);
  expect(await second.read(({ notes }) => notes.invoices.values())).toEqual([{ ref: "sent" }]);
});

test("a consumer that the leader has not registered is reported", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { consume, listProblems, log } = await pods.start({ ledger });
  consume("ledger", "out", () => undefined, FROM_START);
  await pods.pass(5_000);
  expect(listProblems()).toEqual([]);
  await pods.pass(30_000);
  expect(listProblems()).toEqual([expect.stringContaining("every node calls consume")]);
  await log.lead();
  await pods.pass(1_000);
  expect(listProblems()).toEqual([]);
});

test("a consumer that begins beyond the retention stops, and is advised only what the application has", async () => {
  using pods = new Pods();
  const short = defineMachine({ ...LEDGER, feed: { retentionBytes: 1_024 } });
  const { machines, consume, listProblems } = await pods.start({ short });
  await Promise.all(countTo(100).map(() => machines.short.issue("a")));
  const keys: unknown[] = [];
  const stopped = consume("short", "out", ({ writes }) => keys.push(writes[0]?.key), FROM_START);
  await pods.pass(1_000);
  expect(keys).toEqual([]);
  expect(listProblems().join()).toContain("rebuild");
  expect(listProblems().join()).not.toMatch(/node\.\w|startNode|status\(\)/);
  await stopped.close();
  consume("short", "out", () => undefined, {
    async rebuild(scan) {
      for await (const [key] of scan.entries("invoices")) keys.push(key);
    },
  });
  await pods.pass(1_000);
  expect(keys).toEqual(countTo(100));
  expect(listProblems()).toEqual([]);
});

test("a concurrent consumer stops every handler when the leadership moves", async () => {
  using pods = new Pods();
  const nodes = [await pods.start({ ledger }), await pods.start({ ledger })];
  const events: string[] = [];
  for (const [index, { consume }] of nodes.entries()) {
    consume(
      "ledger",
      "out",
      async ({ writes }, { signal }) => {
        events.push(`${writes[0]?.key} on ${index}`);
        while (index === 0 && !signal.aborted) await pods.pass(50);
        signal.throwIfAborted();
      },
      { from: "start", concurrency: 4, orderBy: ({ writes }) => Number(writes[0]?.key) % 2 },
    );
  }
  await nodes[0]?.log.lead();
  await pods.pass(1_000);
  for (const customer of "abc") await nodes[0]?.machines.ledger.issue(customer);
  await pods.pass(1_000);
  await nodes[1]?.log.lead();
  await pods.pass(2_000);
  expect(events).toEqual(["1 on 0", "2 on 0", "1 on 1", "2 on 1", "3 on 1"]);
});

test("waitForArchive is refused, because a host's log has no archive", async () => {
  using pods = new Pods();
  const { consume } = await pods.start({ ledger });
  const options = { ...FROM_START, waitForArchive: true };
  expect(() => consume("ledger", "out", () => undefined, options)).toThrow(
    expect.objectContaining({ code: "TSO_INVALID_ARGUMENT" }),
  );
});
