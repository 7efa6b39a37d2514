/** Wrong values in commands and inputs, on whole nodes. */
import { expect, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, table } from "../../../../src/app/index.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { captureWarnings } from "../../../support/warnings.ts";

function attempt(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    return String(error);
  }
}

const throwing = {
  "~standard": {
    version: 1,
    vendor: "test",
    validate: (text: unknown) => ({ value: BigInt(String(text)) }),
  },
} as const;

const state = { years: table<number, boolean>(), pairs: table<[string, number], boolean>() };
const m = defineMachine({
  state,
  commands: {
    blunder({ years }, _: undefined, tx) {
      years.set(2026, true);
      const before = tx.now.getTime();
      tx.now.setTime(before + 1);
      return {
        moved: tx.now.getTime() - before,
        text: attempt(() => years.keys({ before: "2025" as never })),
        missing: attempt(() => years.keys(null as never)),
        count: attempt(() => tx.nextNumber("n", { count: 65_537 })),
      };
    },
    list({ pairs }, prefix: [string] | undefined) {
      pairs.set(["acme", 1], true);
      return pairs.keys({ prefix });
    },
    echo: (_, dates: Date[]) => dates,
    zod: command(
      z.object({ cents: z.array(z.string().transform((text) => BigInt(text))) }),
      () => 0,
    ),
    direct: command(throwing, () => 0),
    hanging: command(
      z.string().refine(() => new Promise(() => undefined)),
      () => 0,
    ),
  },
});

test("a command cannot change tx.now, and its wrong arguments are explained", async () => {
  await using cluster = await TestCluster.start({ machines: { m } });
  const node = cluster.node(1);
  expect(await node.machines.m.blunder(undefined)).toEqual({
    moved: 0,
    text: expect.stringContaining("TSO_INVALID_ARGUMENT: a bound of table years"),
    missing: expect.stringContaining("TSO_INVALID_ARGUMENT: a range of table years is null"),
    count: expect.stringContaining("count is 65537, but must be a whole number from 1 to 65536"),
  });
  const range = { before: "2025" as never };
  await expect(node.read(({ m }) => m.years.keys(range))).rejects.toThrow("a bound of table years");
  const rows = (await node.scan("m")).entries("years", range);
  await expect(rows[Symbol.asyncIterator]().next()).rejects.toThrow("a bound of table years");
});

test("a log of inputs keeps the results of those mistakes, also in a migration", async () => {
  await using cluster = await TestCluster.start({ machines: { m }, replication: "inputs" });
  expect(await cluster.node(1).machines.m.blunder(undefined)).toEqual({
    moved: 1,
    text: [2026],
    missing: "TypeError: Cannot convert undefined or null to object",
    count: expect.stringContaining("invalid-count (count 65537, max 65536)"),
  });
  const next = defineMachine({
    state,
    version: 2,
    previous: m,
    commands: { count: ({ years }) => years.size },
    migrate({ years }, old) {
      for (const year of old.years.keys({ before: "2025" as never })) years.set(year + 1, true);
    },
  });
  await cluster.deploy(1, { m: next });
  await cluster.deploy(2, { m: next });
  const node = await cluster.deploy(3, { m: next });
  await node.waitFor(() =>
    node.status().machines.every((each) => each.inactiveCommands.length === 0),
  );
  expect(await node.machines.m.count(undefined)).toBe(2);
});

test("a prefix that selects everything or nothing is warned about once", async () => {
  const warnings = captureWarnings();
  await using cluster = await TestCluster.start({ machines: { m } });
  const node = cluster.node(1);
  await node.machines.m.list(["acme"]);
  await node.read(({ m }) => m.pairs.keys({ prefix: undefined }));
  expect(warnings()).toEqual([]);
  for (const _ of [1, 2]) {
    expect(await node.machines.m.list(undefined)).toEqual([["acme", 1]]);
    expect(await node.machines.m.list("acme" as never)).toEqual([]);
  }
  expect(warnings()).toEqual([
    [
      "TSO_UNDEFINED_PREFIX",
      expect.stringContaining("command list passed prefix: undefined to table pairs"),
    ],
    ["TSO_STRING_PREFIX", expect.stringContaining("table pairs has tuple keys")],
  ]);
});

test("a subclass of Date keeps its instant, and is warned about once", async () => {
  class ZonedDate extends Date {}
  const warnings = captureWarnings();
  await using cluster = await TestCluster.start({ machines: { m } });
  const dates = [new Date(1), new ZonedDate(2), new ZonedDate(3)];
  expect(await cluster.node(1).machines.m.echo(dates)).toStrictEqual(
    [1, 2, 3].map((ms) => new Date(ms)),
  );
  expect(warnings()).toEqual([["TSO_DATE_SUBCLASS", expect.stringContaining("ZonedDate")]]);
});

test("a schema that throws is reported with the cause, and an asynchronous one is not awaited", async () => {
  await using cluster = await TestCluster.start({ machines: { m } });
  const { zod, direct, hanging } = cluster.node(1).machines.m;
  for (const call of [() => zod({ cents: ["12.50"] }), () => direct("12.50" as never)]) {
    await expect(call()).rejects.toMatchObject({
      code: "TSO_INVALID_ARGUMENT",
      message: expect.stringContaining("its schema threw SyntaxError"),
      cause: expect.any(SyntaxError),
    });
  }
  await expect(hanging("")).rejects.toThrow("returned a promise, but must be synchronous");
});
