/** A bad command fails only its own call. */
import { expect, test } from "vitest";
import { defineMachine, type Table, type Transaction, table } from "../../../src/app/index.ts";
import { HELD_PROMISES_MAX } from "../../../src/app/process/started-promises.ts";
import { Supervisor } from "../../../src/app/process/supervisor.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { runCommand } from "../../../src/machine/transaction.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { timestamp } from "../../../src/oracle/rules/timestamp.ts";
import { hasFailedMigration } from "../../../src/server/rpc/machine-diagnosis.ts";
import { TestCluster } from "../../../src/testing/index.ts";

type Act = (rows: Table<bigint, string>, tx: Transaction) => unknown;

/**
 * Calls a command that writes a row and then acts, on a follower and between two good calls of the
 * same round. Checks that its row and number are kept only if it succeeded.
 */
async function callBetweenOthers(act: Act, afterwards = (): void => undefined) {
  const add = (rows: Table<bigint, string>, tx: Transaction, row: string) =>
    rows.set(tx.nextNumber("n"), row);
  const m = defineMachine({
    state: { rows: table<bigint, string>() },
    commands: {
      good: ({ rows }, _, tx) => add(rows, tx, "good"),
      suspect({ rows }, _, tx) {
        add(rows, tx, "suspect");
        act(rows, tx);
      },
    },
  });
  const logged: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => logged.push(fields) };
  await using cluster = await TestCluster.start({ machines: { m }, nodes: 2, logger });
  const node = cluster.node(3 - (await cluster.serves()));
  const { good, suspect } = node.machines.m;
  const [, error] = await Promise.all([good(), suspect().catch((error) => error), good()]);
  afterwards();
  const rows = error === undefined ? ["good", "suspect", "good"] : ["good", "good"];
  expect(await node.read((all) => all.m.rows.entries())).toEqual(
    rows.map((row, index) => [BigInt(index), row]),
  );
  expect([cluster.faults, new Set(await cluster.states()).size]).toEqual([[], 1]);
  const events = logged.filter(({ command }) => command === "suspect").map(({ event }) => event);
  return { error, events };
}

const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

function raise(value: unknown): never {
  throw value;
}

test("a follower's error has the exception as its cause, from the rows and numbers that the call saw", async () => {
  class OutOfStock extends Error {}
  const { error } = await callBetweenOthers((rows, tx) =>
    raise(new OutOfStock(`${rows.values()} ${tx.nextNumber("n")} ${tx.timestamp}`)),
  );
  expect(error.cause).toBeInstanceOf(OutOfStock);
  expect(error.cause.message).toMatch(/^good,suspect 2 /);
});

test("a follower's error has no cause if the command fails differently there", async () => {
  let runs = 0;
  const { error } = await callBetweenOthers(() => raise(new Error(`run ${++runs}`)));
  expect([error.detail, error.cause]).toEqual([expect.stringContaining("run 1"), undefined]);
});

test("a follower stops an endless repetition after many others, and advises a restart", async () => {
  const runs = new Map<number, number>();
  const m = defineMachine({
    state: { rows: table<number, boolean>() },
    commands: {
      put: ({ rows }) => rows.set(1, true),
      check(_, input: number) {
        runs.set(input, (runs.get(input) ?? 0) + 1);
        if (input >= 25 && runs.get(input) === 2) block(10_000);
        throw new RangeError("rejected");
      },
    },
  });
  await using cluster = await TestCluster.start({ machines: { m }, nodes: 2 });
  const leader = await cluster.serves();
  const node = cluster.node(3 - leader);
  const errors = await Promise.all(
    Array.from({ length: 28 }, (_, input) => node.machines.m.check(input).catch((error) => error)),
  );
  expect(errors.map(({ code, cause }) => [code, cause instanceof RangeError])).toEqual(
    errors.map((_, input) => ["TSO_COMMAND_FAILED", input < 25]),
  );
  expect([runs.get(25), runs.get(26), runs.get(27)]).toEqual([2, 1, 1]);
  expect(node.status().problems).toEqual([expect.stringMatching(/check was stopped.*restart/)]);
  expect(node.status().machines.map(hasFailedMigration)).toEqual([false]);
  expect(cluster.node(leader).status().problems).toEqual([]);
  await node.machines.m.put();
});

test("slow repetitions are skipped after a burst, and then take a quarter of the time", () => {
  let now = 0;
  const timers = { ...realTimers, now: () => now };
  const supervisor = new Supervisor("m", { timers, logger: silentLogger });
  const repeat = () => supervisor.repeat({ command: "slow" }, () => (now += 100)).status;
  expect(Array.from({ length: 1_000 }, repeat).lastIndexOf("finished")).toBe(13);
  let finished = 0;
  for (const end = now + 40_000; now < end; now += 10) finished += Number(repeat() === "finished");
  expect(finished).toBe(100);
  expect(supervisor.problem).toBeUndefined();
});

test("a stopped migration fails, and a restart is advised", async () => {
  const supervisor = new Supervisor("m", { timers: realTimers, logger: silentLogger });
  const task = { command: "migrate" };
  const result = await supervisor.run(
    { ms: 200, isRequired: true },
    (enter) => enter(task) ?? block(10_000),
  );
  expect(result).toMatchObject({ error: { code: "TSO_DEADLINE" } });
  expect(supervisor.problem).toMatch(/migrate was stopped.*restart/);
});

test.each<readonly [string, () => unknown]>([
  ["undefined", () => undefined],
  ["a symbol", () => Symbol("s")],
  ["a long string of lone surrogates", () => "\ud800".repeat(2_000_000)],
  ["an error whose message is a symbol", () => Object.assign(new Error(), { message: Symbol() })],
  [
    "an error whose name throws",
    () => Object.defineProperty(new Error(), "name", { get: () => raise(1) }),
  ],
  [
    "a revoked proxy",
    () => {
      const { proxy, revoke } = Proxy.revocable({}, {});
      revoke();
      return proxy;
    },
  ],
])("throwing %s fails the call, and the log names the command", async (_, create) => {
  const { error, events } = await callBetweenOthers(() => raise(create()));
  expect([error.code, events]).toEqual(["TSO_COMMAND_FAILED", ["command-failed"]]);
});

test("a stack overflow among writes fails the call", async () => {
  const { error } = await callBetweenOthers((rows) => {
    const descend = (depth: bigint): unknown => [rows.set(depth, "deep"), descend(depth + 1n)];
    descend(0n);
  });
  expect(error.detail).toContain("call stack");
});

test("a stack overflow inside a write fails the call, even if the command catches it", () => {
  const definition = defineMachine({
    state: { rows: table<bigint, string>() },
    commands: { suspect: ({ rows }) => void expect(() => rows.set(0n, "a")).toThrow(RangeError) },
  });
  const write = (): unknown => [write()];
  const context = { tables: new Map(), oracle: new OracleTables(), recorder: { write }, nowMs: 0 };
  const call = { serial: 1, command: "suspect", input: encodeValue("the input", 0) };
  const { result } = runCommand(
    { ...context, definition: definition as never },
    call,
    timestamp(1n),
  );
  expect(result).toMatchObject({ type: "failed", detail: expect.stringContaining("call stack") });
});

test("a command that writes at the limit of the stack is atomic", async () => {
  await callBetweenOthers((rows) => {
    // Each level retries with more stack. The compiler decides if one overflows within the change.
    const descend = (): void => {
      try {
        descend();
      } catch {
        rows.set(1n, "suspect");
      }
    };
    try {
      descend();
    } catch {
      // The command returns as if nothing had happened.
    }
  });
});

test("a command that catches its own refusal succeeds", async () => {
  const outcome = await callBetweenOthers((_, tx) => expect(() => tx.refuse("no")).toThrow("no"));
  expect(outcome).toEqual({ error: undefined, events: [] });
});

test("an unhandled rejection within the turn fails the call", async () => {
  const { error, events } = await callBetweenOthers(async (rows) => rows.set(await 9n, "stray"));
  expect([error.code, error.detail]).toEqual([
    "TSO_COMMAND_FAILED",
    expect.stringContaining("after its callback"),
  ]);
  expect(events).toContain("command-stopped");
});

test.each<readonly [string, Act]>([
  ["catch()", () => Promise.reject(new Error("stray")).catch(() => undefined)],
  [
    "await",
    async () => {
      try {
        await Promise.reject(new Error("stray"));
      } catch {
        // This handles the rejection.
      }
    },
  ],
])("a rejection that is handled with %s does not fail the call", async (_, act) => {
  expect(await callBetweenOthers(act)).toEqual({ error: undefined, events: [] });
});

function startManyPromises(): void {
  for (let count = 0; count < 2 * HELD_PROMISES_MAX; count++) void Promise.resolve(count);
}

test.each<readonly [string, () => Promise<unknown>]>([
  ["rejected", () => Promise.reject(new Error("stray"))],
  ["still pending", () => Promise.resolve().then(() => raise(new Error("stray")))],
])(
  "a promise that is %s among thousands fails the call, unless it is handled",
  async (_, start) => {
    const startAmongMany = (): Promise<unknown> => {
      startManyPromises();
      const promise = start();
      startManyPromises();
      return promise;
    };
    expect((await callBetweenOthers(startAmongMany)).error.detail).toContain("stray");
    const handled = await callBetweenOthers(() => startAmongMany().catch(() => undefined));
    expect(handled).toEqual({ error: undefined, events: [] });
  },
);

test("a rejection after the turn is only logged", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const outcome = await callBetweenOthers(() => promise.then(() => raise("late")), resolve);
  expect(outcome).toEqual({ error: undefined, events: ["command-promise-rejected"] });
});

test("a count that is a bigint is rejected with the type that it must have", async () => {
  const { error } = await callBetweenOthers((_, tx) => tx.nextNumber("n", { count: 2n as never }));
  expect(error.detail).toContain("count (a number)");
});
