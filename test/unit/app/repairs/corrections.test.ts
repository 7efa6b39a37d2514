/** `node.correct`. */
import { expect, test } from "vitest";
import { findNewShape } from "../../../../src/app/revert/corrected-rows.ts";
import { encodeStored } from "../../../../src/machine/encoding/values.ts";
import { Rows } from "../../../../src/machine/tables/rows.ts";
import { startBank } from "../../../support/bank.ts";

const ann = { email: "ann@example.com", credit: 0n };
const bob = { email: "bob@example.com", credit: 0n };

async function start(nodes = 1) {
  const run = await startBank({ nodes });
  const node = run.cluster.node(1);
  await node.machines.a.register([1, ann.email]);
  await node.machines.a.register([2, bob.email]);
  return { ...run, node, head: await run.set({ x: 90, y: 5 }) };
}

test("a correction sets, deletes and creates rows in one change, which can be reverted", async () => {
  await using run = await start();
  const { node } = run;
  const rows = [
    { table: "accounts", key: "x", expected: 90, row: 100 },
    { table: "accounts", key: "y", expected: 5, delete: true },
    { table: "accounts", key: "z", create: true, row: 0 },
  ] as const;
  expect(await node.correct("a", rows, { dryRun: true })).toStrictEqual({
    cursor: undefined,
    rows: [
      { table: "accounts", key: "x", before: 90, after: 100 },
      { table: "accounts", key: "y", before: 5 },
      { table: "accounts", key: "z", after: 0 },
    ],
  });
  const { cursor = "" } = await node.correct("a", rows, { reason: "ticket 7" });
  expect(await run.readChange(run.head)).toMatchObject({
    cursor,
    command: "#correct",
    reason: "ticket 7",
  });
  expect(await run.readBalances()).toEqual({ x: 100, z: 0 });
  await expect(node.correct("a", rows)).rejects.toThrow("accounts 'x' is already 100");
  await node.revert("a", cursor);
  expect(await run.readBalances()).toEqual({ x: 90, y: 5 });
});

test("rows can exchange unique values, and the order of expected fields does not matter", async () => {
  await using run = await start();
  await run.node.correct("a", [
    { table: "people", key: 1, expected: { credit: 0n, email: ann.email }, row: bob },
    { table: "people", key: 2, expected: bob, row: ann },
  ]);
  expect(await run.node.read(({ a }) => a.people.index("byEmail").keys())).toEqual([2, 1]);
});

test("one bad row refuses all of them, also in a dry run", async () => {
  await using run = await start();
  const good = { table: "accounts", key: "x", expected: 90, row: 100 };
  const y = { table: "accounts", key: "y" };
  const person = { table: "people", key: 1, expected: ann };
  const cases = [
    [{ ...y, expected: 6, row: 0 }, "'y' is 5"],
    [{ ...y, create: true, row: 0 }, "'y' is 5"],
    [{ ...y, key: "z", expected: 5, delete: true }, "'z' does not exist"],
    [{ ...y, row: 0 }, "must be { table"],
    [{ ...y, expected: 5 }, "must be { table"],
    [{ ...y, expected: 5, row: undefined }, "must be { table"],
    [{ ...y, expected: 5, delete: false }, "must be { table"],
    [{ ...y, expected: 5, row: "6" }, "row is a string instead of a number"],
    [{ ...y, expected: 5, row: null }, "row is null instead of a number"],
    [{ ...y, key: 7, create: true, row: 6 }, "key is a number instead of a string"],
    [{ ...person, row: { ...ann, credit: 5 } }, "row.credit is a number instead of a bigint"],
    [{ ...person, row: { credit: 5n } }, "row.email is missing"],
    [{ ...person, row: bob }, "byEmail"],
    [{ ...good, table: "#changes" }, "one of accounts, people, notes"],
    [{ ...good, table: "toString" }, "one of accounts, people, notes"],
    [good, "listed twice"],
  ] as const;
  for (const [bad, message] of cases) {
    for (const dryRun of [true, false]) {
      await expect(run.node.correct("a", [good, bad] as never, { dryRun })).rejects.toThrow(
        message,
      );
    }
  }
  for (const options of [{ dryrun: true }, { reason: "x".repeat(501) }, { reason: "\ud800" }]) {
    await expect(run.node.correct("a", [good] as never, options)).rejects.toThrow(
      "INVALID_ARGUMENT",
    );
  }
  await expect(run.node.correct("a", Array(101).fill(good))).rejects.toThrow(
    "is 101, but must be 1 to 100",
  );
  expect(await run.findCursor()).toBe(run.head);
  await run.node.correct("a", [{ ...good, row: "100" }] as never, { acceptNewShape: true });
  expect(await run.readBalances()).toEqual({ x: "100", y: 5 });
});

test.each([
  [[100], [100, "50"], "row.1 is a string instead of a number"],
  [[100, null], [100, null, "50"], "row.2 is a string instead of a number"],
  [[{ net: 1 }], [{ net: 1 }, { net: 2 }, { nett: 3 }], "row.2.net is missing"],
  [["a", 1], ["b", 2, 3], undefined],
  [[1, 2], [1], undefined],
  [[], ["a"], undefined],
])("the elements of %j are the models for those of %j", (before, after, difference) => {
  const rows = { expected: encodeStored("", before), row: encodeStored("", after) };
  expect(findNewShape({ table: "t", key: 0, ...rows }, new Rows())).toBe(difference);
});

test("of concurrent corrections of one row, exactly one takes effect", async () => {
  await using run = await start(3);
  const { cluster } = run;
  const results = await Promise.allSettled(
    cluster.ids.map((id) =>
      cluster.node(id).correct("a", [{ table: "accounts", key: "x", expected: 90, row: id }]),
    ),
  );
  const winners = cluster.ids.filter((id) => results[id - 1]?.status === "fulfilled");
  expect(winners).toEqual([await run.node.read(({ a }) => a.accounts.get("x"))]);
});
