/** A replica of a small application, with a history that uses every kind of entry and row. */
import { deepStrictEqual } from "node:assert";
import { encodeInput } from "../../src/app/calls/inputs.ts";
import { DefinedMachine } from "../../src/app/replica/defined-machine.ts";
import { envelope } from "../../src/envelope/envelope.ts";
import { epoch } from "../../src/lib/base/epoch.ts";
import { slot } from "../../src/lib/base/ids.ts";
import { Definition, type RunCommand, table } from "../../src/machine/definition.ts";
import { type Batch, entryCodec, type MachineEntry } from "../../src/machine/entries.ts";
import { Fork } from "../../src/machine/fork.ts";
import { roundCodec } from "../../src/machine/round.ts";
import type { Key } from "../../src/machine/tables/keys.ts";
import { DEFAULT_LIMITS } from "../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../src/oracle/rules/machine.ts";
import { packTimestamp } from "../../src/oracle/rules/timestamp.ts";
import { toHex } from "./decoding.ts";
import { chunksOf } from "./oracle/oracle-life.ts";

export const NOW_MS = 1_798_000_000_000;
const EPOCH = epoch(1n);

/** Allocates and writes before it reads its input, so that every failure needs a rollback. */
const issue: RunCommand = ({ invoices }, input, tx) => {
  const number = tx.nextNumber("invoices", { first: 1n });
  invoices?.set(number, tx.timestamp);
  invoices?.set(number, input);
  return input === null ? tx.refuse("the invoice is empty") : number;
};
const note: RunCommand = ({ notes }, input, tx) => {
  const { key, row, count } = input as { key: Key; row: unknown; count?: number };
  const before = notes?.entries({ from: key, limit: 2 });
  notes?.set(key, [tx.nextNumber("notes", { count }), row]);
  return before;
};

const state = { invoices: table(), notes: table() };
export const DEFINITION = new Definition({
  version: 2,
  previous: new Definition({ state, commands: { issue, note } }),
  state: { ...state, totals: table() },
  commands: { issue, note },
  migrate: ({ totals }, { invoices }) => totals?.set("invoices", invoices?.size),
});
const COMMANDS = Object.keys(DEFINITION.commands);

/** Inputs that succeed, that are refused, and that make a command throw. */
export const INPUTS: readonly Uint8Array[] = [
  { customer: "é", lines: [1.5, -2, 2n ** 64n - 1n, true, undefined], at: new Date(NOW_MS) },
  { key: ["a", 1, -2n], row: Uint8Array.of(0, 255), count: 3 },
  { key: "a", row: { nested: [{}, []] } },
  { key: 7, row: "b", count: 0 },
  null,
].map((input) => new Uint8Array(encodeInput(DEFINITION, "issue", input)));

/** Calls every command with each input. The history leaves the serials from 100 unused. */
export function createBatch(from: number, inputs: readonly Uint8Array[]): Batch {
  const calls = inputs
    .flatMap((input) => COMMANDS.map((command) => ({ command, input })))
    .map((call, index) => ({ ...call, serial: from + index }));
  return { session: { disk: "a", boot: 2, nonce: 3 }, waitingFrom: from, after: 0, calls };
}

export function toEntry(batch: Batch): MachineEntry {
  return { type: "calls", batch, timestamp: packTimestamp({ physicalMs: NOW_MS, logical: 0 }) };
}

/** Cuts an encoded round into `count` entries. */
export function toParts(round: Uint8Array, count = 1, base = 0): Uint8Array[] {
  const size = Math.ceil(round.length / count);
  return Array.from({ length: count }, (_, index) => {
    const bytes = round.subarray(index * size, (index + 1) * size);
    return entryCodec.encode({ type: "effects", base, index, isLast: index === count - 1, bytes });
  });
}

export const UPGRADE: MachineEntry = {
  type: "activate",
  from: 1,
  to: { version: 2, commands: COMMANDS },
};

const HISTORY = (
  [
    { type: "activate", from: 0, to: { version: 1, commands: COMMANDS } },
    toEntry(createBatch(1, INPUTS.slice(1))),
    { type: "check", hash: 0, numbersHash: 0 },
  ] satisfies MachineEntry[]
).map(entryCodec.encode);

/** Compares only the bytes, because decoding a chunk attaches a cache to it. */
export function checkSameChunks(
  actual: readonly Uint8Array[] | undefined,
  expected: readonly Uint8Array[] | undefined,
  problem: string,
): void {
  deepStrictEqual(actual?.map(toHex), expected?.map(toHex), problem);
}

export class AppReplica {
  readonly oracle = new OracleMachine();
  readonly machine = new DefinedMachine("ledger", DEFINITION, this.oracle);
  readonly #envelope = envelope({ oracle: this.oracle, ledger: this.machine });

  /** Restores `snapshot`, or applies the history. @throws OracleError TSO_WRONG_FORMAT */
  constructor(snapshot?: readonly Uint8Array[]) {
    this.machine.replay.finish();
    if (snapshot !== undefined) {
      const sink = this.#envelope.stage();
      for (const chunk of snapshot) void sink.write(chunk);
      const prepared = sink.finish();
      if ("install" in prepared) prepared.install();
      return;
    }
    const takeOver = this.oracle.begin({ epoch: EPOCH });
    takeOver.apply({
      type: "take-over",
      epoch: EPOCH,
      now: NOW_MS,
      limits: DEFAULT_LIMITS,
      failoverAdvanceMs: 1,
      maxClockJumpMs: 1_000,
    });
    takeOver.commit();
    for (const entry of HISTORY) this.apply(entry);
  }

  apply(entry: Uint8Array): void {
    this.machine.apply(entry, { slot: slot(9), epoch: EPOCH, earlier: [] });
  }

  /** Returns the encoded round that a leader would append for this batch. */
  run(batch: Batch): Uint8Array {
    const { name, state, activeDefinition: definition } = this.machine;
    const fork = new Fork({
      quota: () => undefined,
      nowMs: 1_798_000_000_000,
      name,
      state,
      definition,
      oracle: this.oracle.state,
      enter: () => undefined,
      isLate: () => false,
      findWriteLimit: () => 0,
      timestamp: packTimestamp({ physicalMs: NOW_MS, logical: 0 }),
    });
    fork.run(batch);
    return roundCodec.encode(fork.finish());
  }

  snapshot(): Uint8Array[] {
    return chunksOf(this.#envelope.capture());
  }

  /** Throws unless there is exactly one invoice for each allocated number. */
  checkGapless(): void {
    const next = Number(this.oracle.state.sequence("invoices")?.next);
    const rows = this.machine.state.tables.get("invoices")?.entries() ?? [];
    deepStrictEqual(
      [...rows].map(([number]) => number),
      Array.from({ length: next - 1 }, (_, index) => BigInt(index + 1)),
    );
  }
}
