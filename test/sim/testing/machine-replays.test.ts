/** `simulateMachine` with the oracle: clocks, restores, retries, and what a failure says. */
import { expect, test } from "vitest";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";
import { blockStarts } from "../../../src/oracle/blocks.ts";
import { simulateMachine } from "../../../src/testing/cluster/machine-simulation.ts";

interface Invoice {
  readonly order: string;
  readonly number: number;
  readonly note: unknown;
}

/** The parts of a correct ledger that a test replaces. */
interface Edits {
  note?(invoices: readonly Invoice[]): unknown;
  result?(): unknown;
  find?(invoices: readonly Invoice[], order: string): Invoice | undefined;
  answerRetry?(offered: number): unknown;
  restore?(live: Invoice[], staged: Invoice[]): Invoice[];
}

const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
const readNumber = (at: AppliedAt): number => Number(blockStarts(at.earlier[0])[0]);
const findOrder = (invoices: readonly Invoice[], order: string) =>
  invoices.find((invoice) => invoice.order === order);

class Ledger implements StateMachine {
  invoices: Invoice[] = [];
  readonly #edits: Edits;

  constructor(edits: Edits) {
    this.#edits = edits;
  }

  check(command: Uint8Array, at: AppliedAt): Uint8Array | undefined {
    const { find = findOrder, answerRetry } = this.#edits;
    const existing = find(this.invoices, text(command));
    return existing && encode(answerRetry?.(readNumber(at)) ?? existing.number);
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const number = readNumber(at);
    this.invoices.push({ order: text(command), number, note: this.#edits.note?.(this.invoices) });
    return encode(this.#edits.result?.() ?? number);
  }

  capture(): SnapshotView {
    const chunk = encode(this.invoices);
    return { chunks: () => [chunk], release: () => undefined };
  }

  stage(): RestoreSink {
    let staged: Invoice[] = [];
    const discard = (): void => undefined;
    const install = (): void => {
      this.invoices = this.#edits.restore?.(this.invoices, staged) ?? staged;
    };
    const write = (chunk: Uint8Array): void => {
      staged = JSON.parse(text(chunk));
    };
    return { write, finish: () => ({ install, discard }), discard };
  }
}

function simulate(edits: Edits, idempotent?: boolean, options: object = {}) {
  return simulateMachine<Ledger>({
    seed: 1,
    profile: "calm",
    events: 1_000,
    create: () => new Ledger(edits),
    command: (random) => Buffer.from(`order-${random.below(5)}`),
    state: ({ invoices }) => JSON.stringify(invoices),
    numbers: {
      take: () => [{ key: "invoices", count: 1 }],
      list: ({ invoices }) => invoices.map(({ number }) => BigInt(number)),
      idempotent,
    },
    ...options,
  });
}

const NOON_MS = Date.UTC(2030, 5, 15, 12);
const THIS_YEAR = new Date().getUTCFullYear();
const isThisYear = (): boolean => new Date(Date.now()).getUTCFullYear() === THIS_YEAR;

test.each<[string, Edits]>([
  ["stores the current month", { note: () => new Date().getUTCMonth() }],
  ["returns the current month", { result: () => new Date().getUTCMonth() }],
  ["has a rule for this year", { note: isThisYear }],
  ["throws in another year", { note: () => isThisYear() || expect.fail("no tax rate") }],
  ["stores the local day of a given time", { note: () => new Date(NOON_MS).getDate() }],
  ["parses a local time", { note: () => Date.parse("2030-06-15T12:00") }],
])("a machine fails if it %s", async (_, edits) => {
  const readGlobals = () => [Date, Math.random, process.env["TZ"], new Date(NOON_MS).toString()];
  const before = readGlobals();
  await expect(simulate(edits)).rejects.toThrow(/command order-\d in slot \d+ .* time zone/);
  expect(readGlobals()).toEqual(before);
});

test.each<[string, Edits]>([
  ["formats a given time in UTC", { note: () => new Date(NOON_MS).toISOString() }],
  [
    "names its time zone",
    { note: () => new Date(NOON_MS).toLocaleString("en", { timeZone: "Asia/Tokyo" }) },
  ],
  ["recognises a Date by its constructor", { note: () => new Date(NOON_MS).constructor === Date }],
])("a machine passes if it %s", async (_, edits) => {
  expect((await simulate(edits, true)).applied).toBeGreaterThan(0);
});

test("each instance of a machine may have a random name, also across simulations", async () => {
  const names: number[] = [];
  const create = () => {
    names.push(Math.random());
    return new Ledger({});
  };
  await simulate({}, true, { create });
  await simulate({}, true, { create });
  expect(new Set(names).size).toBe(names.length);
});

test("a machine fails if it stores a random number", async () => {
  await expect(simulate({ note: () => Math.random() })).rejects.toThrow(/equal-state/);
});

test("the option state may use the local time zone", async () => {
  const state = ({ invoices }: Ledger) => `${new Date(NOON_MS)} ${JSON.stringify(invoices)}`;
  expect((await simulate({}, true, { state })).applied).toBeGreaterThan(0);
});

test.each<[string, Edits, RegExp]>([
  ["is not recognised", { find: () => undefined }, /retry: .*order-\d.* applied with number 1: 1/],
  [
    "is recognised only until the next order",
    { find: (invoices, order) => findOrder(invoices.slice(-1), order) },
    /retry: .*order-\d in slot \d+, in slot \d+, .* applied/,
  ],
  [
    "is told the offered number",
    { answerRetry: (offered) => offered },
    /retry: .*order-\d.* found `refused by check: 2`, expected `refused by check: 1`/,
  ],
])("a retry that %s fails only with idempotent", async (_, edits, says) => {
  await simulate(edits);
  await expect(simulate(edits, true)).rejects.toThrow(says);
});

test("a restore that keeps the live records fails", async () => {
  await expect(simulate({ restore: (live, staged) => [...live, ...staged] })).rejects.toThrow(
    /snapshot-state: .* over existing records/,
  );
});

test("an exception that a restore causes names the command and the restore", async () => {
  const note = ([first]: readonly Invoice[]) =>
    typeof first?.note === "string" ? expect.fail("not a Date") : new Date(NOON_MS);
  await expect(simulate({ note })).rejects.toThrow(
    /not a Date; .*order-\d in slot \d+, .*restored/,
  );
});

test.each([
  ["with", {}],
  ["without", { numbers: undefined }],
])("an exception names its command and remains the cause, %s numbers", async (_, options) => {
  const error = new Error("no such customer");
  const note = (): never => {
    throw error;
  };
  const run = simulate({ note }, false, options);
  await expect(run).rejects.toThrow(/no such customer; .*command order-\d in slot \d+/);
  expect(await run.catch((failure: Error) => failure.cause)).toBe(error);
});

test("a node's differing result is shown without the envelope's encoding", async () => {
  let calls = 0;
  await expect(simulate({ result: () => calls++ === 0 })).rejects.toThrow(
    "found `applied with number 0: true`, expected `applied with number 0: false`",
  );
});
