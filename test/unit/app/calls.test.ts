/** Calls, reads and bad input on whole nodes, in virtual time. */
import { afterEach, expect, test } from "vitest";
import {
  command,
  defineMachine,
  type Machines,
  type Table,
  table,
} from "../../../src/app/index.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { VALUE_BYTES_MAX } from "../../../src/machine/encoding/values.ts";
import { TestCluster, type TestClusterOptions } from "../../../src/testing/index.ts";
import { v1 } from "../../support/ledger-releases.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";

let end = async (): Promise<void> => undefined;
afterEach(() => end());

async function start<M extends Machines>(options: TestClusterOptions<M>) {
  const cluster = await TestCluster.start(options);
  end = () => cluster.end();
  const leader = await cluster.serves();
  return { cluster, leader, follower: (leader % 3) + 1 };
}

let escaped: Table<string, unknown> | undefined;
const positive = {
  "~standard": {
    validate: (value: unknown) =>
      Number(value) > 0
        ? { value: Number(value) }
        : { issues: [{ message: "too low", path: ["n"] }] },
  },
};
const misc = defineMachine({
  state: { rows: table<string, unknown>() },
  commands: {
    put: ({ rows }, row: unknown) => rows.set("row", row),
    double: command(positive, (_, value) => 2 * value),
    blowUp({ rows }, length: number, tx) {
      rows.set("row", tx.nextNumber("n"));
      return "x".repeat(length);
    },
    leak({ rows }) {
      escaped = rows;
    },
    promise: ({ rows }) => Promise.resolve().then(() => rows.size) as unknown as number,
    throwObject() {
      throw Object.create(null);
    },
    take: (_, key: string, tx) => tx.nextNumber(key, { first: 5n, count: 2 }),
  },
});

test("bad input is rejected with its cause, has no effect, and stops no node", async () => {
  const { cluster, follower } = await start({ machines: { misc } });
  const node = cluster.node(follower);
  const calls = node.machines.misc;
  const loose = calls as unknown as Record<
    "put" | "missing",
    (...args: unknown[]) => Promise<unknown>
  >;
  const cases: readonly (readonly [() => Promise<unknown>, string, string | number])[] = [
    [() => calls.put("x".repeat(VALUE_BYTES_MAX)), "TSO_INVALID_ARGUMENT", VALUE_BYTES_MAX],
    [() => calls.put({ tags: new Set() }), "TSO_INVALID_ARGUMENT", "at tags is an instance of Set"],
    [() => calls.double(-1), "TSO_INVALID_ARGUMENT", "n: too low"],
    [() => loose.missing(), "TSO_INVALID_ARGUMENT", "no command missing"],
    [() => loose.put("key", "value"), "TSO_INVALID_ARGUMENT", "one object"],
    [() => calls.blowUp(VALUE_BYTES_MAX), "TSO_COMMAND_FAILED", VALUE_BYTES_MAX],
    [() => calls.promise(), "TSO_COMMAND_FAILED", "synchronous"],
    [() => calls.throwObject(), "TSO_COMMAND_FAILED", "an Object"],
    [() => calls.take(""), "TSO_COMMAND_FAILED", "invalid-key"],
    [() => node.read(async () => 1), "TSO_INVALID_ARGUMENT", "synchronous"],
    [
      () => node.read((all) => (all.misc.rows as Table<string, 1>).set("a", 1)),
      "TSO_INVALID_ARGUMENT",
      "read-only",
    ],
    [
      () => calls.leak().then(() => escaped?.set("a", 1)),
      "TSO_INVALID_ARGUMENT",
      "after its callback",
    ],
  ];
  for (const [call, code, part] of cases) {
    await expect(call(), String(part)).rejects.toMatchObject({
      code,
      message: expect.stringContaining(String(part)),
    });
  }
  expect(await calls.double("21")).toBe(42);
  expect(await node.read((all) => all.misc.rows.size)).toBe(0);
  expect((await node.oracle.getSeq("n")).start).toBe(0n);
  expect(cluster.faults).toEqual([]);
});

test("mistakes in the use of a machine are compile errors", async () => {
  const { cluster } = await start({ machines: { ledger: v1, misc }, nodes: 1 });
  const { ledger } = cluster.node(1).machines;
  // @ts-expect-error the ID is a number
  const number: bigint = await ledger.issue({ id: "1" });
  expect(number).toBe(1n);
  // @ts-expect-error the input is required
  await expect(ledger.issue()).rejects.toMatchObject({
    code: "TSO_COMMAND_FAILED",
    cause: expect.any(TypeError),
  });
  // @ts-expect-error there is no such command
  await expect(ledger.isue({ id: 1 })).rejects.toThrow(/no command isue/);
  // @ts-expect-error a command is synchronous
  expect(() => defineMachine({ state: {}, commands: { async wait() {} } })).toThrow(
    /commands.wait/,
  );
});

test("`first` applies only to a sequence that does not exist", async () => {
  const { cluster, follower } = await start({ machines: { misc } });
  const node = cluster.node(follower);
  await cluster.node(await cluster.serves()).server.serving.initSequence("restored", 100n);
  const { take } = node.machines.misc;
  expect(await Promise.all([take("new"), take("new"), take("restored")])).toEqual([5n, 7n, 100n]);
});

test("many large calls through a follower all take effect, in order", async () => {
  const { cluster, follower } = await start({ machines: { ledger: v1 } });
  const { ledger } = cluster.node(follower).machines;
  const padded = (id: number) => ({ id, padding: "x".repeat(id % 100 === 0 ? 250_000 : 0) });
  const numbers = await Promise.all(
    Array.from({ length: 3_000 }, (_, id) => ledger.issue(padded(id))),
  );
  expect(numbers).toEqual(numbers.map((_, index) => BigInt(index + 1)));
});

test("a caller that catches up from a snapshot finds its result there", async () => {
  const { cluster, leader, follower } = await start({
    machines: { ledger: v1 },
    core: { snapshotEntries: 5 },
  });
  const node = cluster.node(follower);
  await node.machines.ledger.issue({ id: 0 });
  cluster.arm(leader, "app/before-propose=stall@1");
  const result = node.machines.ledger
    .issue({ id: 1, fails: true }, { deadlineMs: 60_000 })
    .catch((error) => error);
  await cluster.pass(50);
  cluster.partition(follower, 10_000);
  cluster.release();
  for (let id = 2; id < 40; id++) await cluster.node(leader).machines.ledger.issue({ id });
  const error = await result;
  expect(error).toMatchObject({ code: "TSO_COMMAND_REFUSED", detail: "as ordered" });
  expect(error.cause, "this node did not run the command").toBeUndefined();
});

test("without a quorum, only a call that was sent has an unknown outcome", async () => {
  const { cluster, leader } = await start({ machines: { ledger: v1 }, deadlineMs: 5_000 });
  const node = cluster.node(leader);
  await node.machines.ledger.issue({ id: 0 });
  for (const id of cluster.ids) if (id !== leader) cluster.kill(id);
  await expect(node.machines.ledger.issue({ id: 1 })).rejects.toMatchObject({
    code: "TSO_OUTCOME_UNKNOWN",
  });
  await expect(node.machines.ledger.issue({ id: 2 })).rejects.toMatchObject({
    code: "TSO_DEADLINE",
  });
  await expect(node.read(() => 1)).rejects.toMatchObject({ code: "TSO_NO_LEADER" });
  expect(node.readStale(({ ledger }) => ledger.records.size)).toBe(1);
});

test("waitFor resolves at a change on another node, and ends at its deadline or signal", async () => {
  const { cluster, leader, follower } = await start({ machines: { ledger: v1 } });
  const node = cluster.node(follower);
  const second = node.waitFor(({ ledger }) => ledger.records.get(2n));
  for (const id of [7, 8]) await cluster.node(leader).machines.ledger.issue({ id });
  expect(await second).toMatchObject({ id: 8 });
  await expect(node.waitFor(() => false, { deadlineMs: 500 })).rejects.toMatchObject({
    code: "TSO_DEADLINE",
  });
  const abort = new AbortController();
  const aborted = node.waitFor(() => undefined, { signal: abort.signal });
  abort.abort("enough");
  await expect(aborted).rejects.toBe("enough");
});

test("closing the leader finishes its calls and hands over without an election timeout", async () => {
  const { cluster, leader, follower } = await start({ machines: { ledger: v1 } });
  const node = cluster.node(leader);
  const inFlight = node.machines.ledger.issue({ id: 1 });
  const began = cluster.now;
  const closed = node.close();
  await expect(node.machines.ledger.issue({ id: 2 })).rejects.toMatchObject({ code: "TSO_CLOSED" });
  expect(await inFlight).toBe(1n);
  await Promise.all([closed, node.done]);
  expect(await cluster.node(follower).machines.ledger.issue({ id: 3 })).toBe(2n);
  expect(cluster.now - began).toBeLessThan(1_000);
});

test("a follower's oracle has leases and a frontier, and survives the loss of the leader", async () => {
  const { cluster, leader, follower } = await start({ machines: { ledger: v1 } });
  const { oracle } = cluster.node(follower);
  const lease = await oracle.acquireLease("worker");
  const inFlight = [oracle.getSeq("a", 1, { claim: "x" }), oracle.getSeq("b")];
  cluster.kill(leader);
  expect((await oracle.getSafeFrontier()).physicalMs).toBe(lease.upperBoundMs);
  expect((await Promise.all(inFlight)).map(({ start }) => start)).toEqual([0n, 0n]);
});

test("a hand-written machine gets its channel, and can be read", async () => {
  const { cluster, leader, follower } = await start({
    machines: () => ({ ledger: v1, tally: new TallyMachine() }),
  });
  const outcome = await cluster.node(leader).machines.tally.propose(encodeUtf8("a1"));
  expect(outcome.type).toBe("applied");
  expect(await cluster.node(follower).read(({ tally }) => tally)).toEqual(
    cluster.node(leader).readStale(({ tally }) => tally),
  );
});
