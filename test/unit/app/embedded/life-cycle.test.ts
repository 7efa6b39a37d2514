import { expect, test } from "vitest";
import { createWorld } from "../../../../src/app/embedded/options.ts";
import { defineMachine, embedMachines } from "../../../../src/app/index.ts";
import { Journal } from "../../../support/host-log/hosts.ts";
import { LEDGER, ledger, Pods } from "./pods.ts";

const CLOSED = { code: "TSO_CLOSED" };
const invalid = (text: string) =>
  expect.objectContaining({ code: "TSO_INVALID_OPTION", message: expect.stringContaining(text) });

test.each([
  ["version 2", { ledger: defineMachine({ ...LEDGER, version: 2, previous: ledger }) }],
  ['"oracle"', { oracle: ledger }],
  ["defined-ledger", { "defined-ledger": new Journal() }],
  ["the limit is 24", { ["a".repeat(25)]: ledger }],
  ['"creditNotes"', { creditNotes: ledger }],
  ["needs a name", ledger],
  ["undefined", undefined],
])("embedMachines refuses unsuitable machines: %s", (text, machines) => {
  expect(() => embedMachines(machines as never)).toThrow(invalid(text));
});

test.each([
  ["hand-written", { hostChannel: "ledger" }],
  ["defined-ledger", { hostChannel: "defined-ledger" }],
  ["524288", { maxEntryBytes: 524_287 }],
])("unsuitable options of the log are refused before it is written: %s", async (text, options) => {
  using pods = new Pods();
  await expect(pods.open({ ledger }, options)).rejects.toEqual(invalid(text));
  expect(pods.records).toEqual([]);
});

test("a machine that has replayed a log cannot open one again", async () => {
  using pods = new Pods();
  const { machine, log } = await pods.open({ ledger });
  await log.close();
  await expect(pods.open({}, { machine })).rejects.toEqual(invalid("call embedMachines again"));
});

test("every start has another session", () => {
  expect(createWorld().startId).not.toBe(createWorld().startId);
});

test.each([
  ["httpListen", { httpListen: "127.0.0.1:0" }],
  ["archive", { archive: {} }],
  ["driver", { driver: {} }],
  ["reuseConfirmationMs", { reuseConfirmationMs: 100 }],
])("a start that fails because of the option %s closes the log", async (text, options) => {
  using pods = new Pods();
  const { start, log } = await pods.open({ ledger });
  await expect(start(log, options as never)).rejects.toEqual(invalid(text));
  expect(log.status().role).toBe("stopped");
});

test("a log with another envelope is refused and closed", async () => {
  using pods = new Pods();
  const { log } = await pods.open({ ledger });
  await expect(embedMachines({ ledger }).start(log)).rejects.toEqual(invalid("another machine"));
  expect(log.status().role).toBe("stopped");
});

test("a repeated start, or a missing relay, leaves the log open", async () => {
  using pods = new Pods();
  const { start, log, machines } = await pods.start({ ledger });
  await expect(start(log)).rejects.toEqual(invalid("twice"));
  const withoutRelay = Object.assign(Object.create(log), {
    relay: undefined,
    close: () => log.close(),
  });
  await expect(embedMachines({ ledger }).start(withoutRelay)).rejects.toEqual(invalid("no relay"));
  expect(await machines.ledger.issue("a")).toBe(1);
});

test("a start waits for a log that has no leader yet", async () => {
  using pods = new Pods();
  const { machines } = await pods.start(
    { ledger },
    {
      alter(log) {
        const barrier = log.barrier.bind(log);
        let attempts = 0;
        log.barrier = () => (++attempts < 20 ? Promise.reject(new Error("no quorum")) : barrier());
      },
    },
  );
  expect(await machines.ledger.issue("a")).toBe(1);
});

test("closing finishes the work in flight across an election, and refuses new work", async () => {
  using pods = new Pods();
  const leader = await pods.start({ ledger });
  const { machines, read, consume, close, done, log } = await pods.start({ ledger });
  await leader.close();
  const inFlight = Promise.all([machines.ledger.issue("a"), read(() => "read")]);
  const closed = Promise.all([close(), close(), done]);
  await expect(machines.ledger.issue("late")).rejects.toMatchObject(CLOSED);
  expect(() => consume("ledger", "late", () => undefined, { from: "start" })).toThrow(/TSO_CLOSED/);
  expect(await inFlight).toEqual([1, "read"]);
  await closed;
  expect(log.status().role).toBe("stopped");
  await expect(read(() => undefined)).rejects.toMatchObject(CLOSED);
});

test("closing during an outage ends, and leaves the outcome of a sent call unknown", async () => {
  using pods = new Pods();
  const { machines, close } = await pods.start({ ledger });
  pods.appendMs = 600_000;
  const call = machines.ledger.issue("a", { deadlineMs: 600_000 }).catch(({ code }) => code);
  expect(await Promise.race([close(), pods.pass(12_000).then(() => "late")])).toBeUndefined();
  expect(await call).toBe("TSO_OUTCOME_UNKNOWN");
});

test.each(["log", "server"] as const)(
  "closing the %s directly stops the application",
  async (part) => {
    using pods = new Pods();
    const app = await pods.start({ ledger });
    await app[part].close();
    await app.done;
    expect(app.log.status().role).toBe("stopped");
    await expect(app.machines.ledger.issue("a")).rejects.toMatchObject(CLOSED);
  },
);

test("a loss stops the application with the log's error, after its state is saved", async () => {
  using pods = new Pods();
  const { machines, done } = await pods.start({ ledger });
  const kept = pods.hosts.log.last;
  await machines.ledger.issue("order-17");
  pods.hosts.log.loseAfter(kept);
  await expect(done).rejects.toMatchObject({ code: "TSO_STORAGE" });
  expect(Buffer.from(await pods.hosts.replaceStorage()).includes("order-17")).toBe(true);
  expect(pods.events).toContain("app-failed");
});
