/** Wrong values in commands and inputs, on whole nodes. */
import { expect, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, table } from "../../../../src/app/index.ts";
import { DefinedMachine } from "../../../../src/app/replica/defined-machine.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import { Definition } from "../../../../src/machine/definition.ts";
import { encodeValue } from "../../../../src/machine/encoding/values.ts";
import { entryCodec, type MachineEntry } from "../../../../src/machine/entries.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { AppReplica, createBatch, toEntry } from "../../../support/app-replica.ts";
import { toTableReader } from "../../../support/disk/archives.ts";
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
    blunder({ years, pairs }, _: undefined, tx) {
      years.set(2026, true);
      pairs.set(["acme", 1], true);
      const before = tx.now.getTime();
      tx.now.setTime(before + 1);
      return {
        moved: tx.now.getTime() - before,
        time: "timeMs" in tx ? Number(tx.timeMs) - before : "absent",
        text: attempt(() => years.keys({ before: "2025" as never })),
        missing: attempt(() => years.keys(null as never)),
        noPrefix: attempt(() => pairs.keys({ prefix: undefined as never })),
        textPrefix: attempt(() => pairs.keys({ prefix: "acme" as never })),
        count: attempt(() => tx.nextNumber("n", { count: 65_537 })),
      };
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
    time: "absent",
    text: expect.stringContaining("TSO_INVALID_ARGUMENT: a bound of table years"),
    missing: expect.stringContaining("TSO_INVALID_ARGUMENT: a range of table years is null"),
    noPrefix: expect.stringContaining("TSO_INVALID_ARGUMENT: the prefix of a range of table pairs"),
    textPrefix: expect.stringContaining("TSO_INVALID_ARGUMENT: a bound of table pairs is a string"),
    count: expect.stringContaining("count is 65537, but must be a whole number from 1 to 65536"),
  });
  const range = { before: "2025" as never };
  await expect(node.read(({ m }) => m.years.keys(range))).rejects.toThrow("a bound of table years");
  const rows = (await node.scan("m")).entries("years", range);
  await expect(rows[Symbol.asyncIterator]().next()).rejects.toThrow("a bound of table years");
  const noPrefix = { prefix: undefined as never };
  await expect(node.read(({ m }) => m.pairs.keys(noPrefix))).rejects.toThrow("is undefined");
  const all = (await node.scan("m")).entries("pairs", noPrefix);
  await expect(all[Symbol.asyncIterator]().next()).rejects.toThrow("is undefined");
});

test("a stored log of inputs keeps the results of those mistakes, also in a migration", () => {
  const previous = defineMachine({
    state: { ...state, results: table<string, unknown>() },
    commands: {
      blunder: (tables, _, tx) =>
        tables.results.set("a", m.commands.blunder(tables, undefined, tx)),
    },
  });
  const next = defineMachine({
    state: previous.state,
    version: 2,
    previous,
    commands: {},
    migrate({ years }, old) {
      for (const year of old.years.keys({ before: "2025" as never })) years.set(year + 1, true);
    },
  });
  if (!(next instanceof Definition)) expect.unreachable();
  const calls = [{ serial: 1, command: "blunder", input: encodeValue("the input", undefined) }];
  const entries: readonly MachineEntry[] = [
    { type: "activate", from: 0, to: { version: 1, commands: ["blunder"] } },
    toEntry({ ...createBatch(1, []), calls }),
    { type: "activate", from: 1, to: { version: 2, commands: [] } },
  ];
  const machine = new DefinedMachine("m", next, new AppReplica().oracle);
  for (const [index, entry] of entries.entries()) {
    machine.apply(entryCodec.encode(entry), {
      slot: slot(index + 1),
      epoch: epoch(1n),
      earlier: [],
    });
  }
  const readTable = toTableReader(() => machine.state);
  expect(readTable("m", "results").get("a")).toEqual({
    moved: 1,
    time: 0,
    text: [2026],
    missing: "TypeError: Cannot convert undefined or null to object",
    noPrefix: [["acme", 1]],
    textPrefix: [],
    count: expect.stringContaining("invalid-count (count 65537, max 65536)"),
  });
  expect([...readTable("m", "years").keys()]).toEqual([2026, 2027]);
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
