/** A replica without a log, whose only command appends a numbered row and is not idempotent. */
import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import { DefinedMachine } from "../../../src/app/replica/defined-machine.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Definition, type RunCommand, table } from "../../../src/machine/definition.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { Fork, type ForkParts } from "../../../src/machine/fork.ts";
import { EMPTY_ROUND, type Round, roundCodec } from "../../../src/machine/round.ts";
import type { TableView } from "../../../src/machine/tables/table.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { NOW_MS, toParts } from "../app-replica.ts";
import { at } from "../oracle/oracle-life.ts";

export interface Order {
  readonly id: number;
  /** A command that fails has already written its row and taken its numbers. */
  readonly ending: "return" | "refuse" | "throw";
  /** The sizes of the blocks that the command takes. */
  readonly counts: readonly number[];
  /** The size of the padding in the result. */
  readonly resultBytes: number;
}

type Row = { id: number; numbers: number[]; timestamp: bigint; indexed: number };

const append: RunCommand = ({ rows = assert.fail() }, input, tx) => {
  const { id, ending, counts, resultBytes } = input as Order;
  const numbers = counts.flatMap((count) => {
    const start = Number(tx.nextNumber("numbers", { first: 1n, count }));
    return Array.from({ length: count }, (_, offset) => start + offset);
  });
  const position = rows.size;
  const indexed = (rows as TableView).index("byId").keys().length;
  rows.set(position, { id, numbers, timestamp: tx.timestamp, indexed });
  // The deletion of a missing key has a separate stored format.
  if (id % 4 === 3) rows.delete(-1);
  if (ending === "refuse") tx.refuse("as ordered", { code: "ordered", data: id });
  if (ending === "throw") throw new Error("as ordered");
  return { position, padding: new Uint8Array(resultBytes) };
};

const definition = new Definition({
  state: { rows: table<number, Row>().indexed({ byId: ["id"] }) },
  commands: { append },
});

export function encodeOrder(order: Order): Uint8Array {
  return new Uint8Array(encodeValue("an order", order));
}

export class Journal {
  readonly #oracle = new OracleMachine();
  readonly machine = new DefinedMachine("journal", definition, this.#oracle);
  readonly envelope = envelope({ oracle: this.#oracle, journal: this.machine });

  constructor() {
    const takeOver = this.#oracle.begin({ epoch: epoch(1n) });
    takeOver.apply({
      type: "take-over",
      epoch: epoch(1n),
      now: NOW_MS,
      limits: DEFAULT_LIMITS,
      failoverAdvanceMs: 1,
      maxClockJumpMs: 1_000,
    });
    takeOver.commit();
    this.commit({
      ...EMPTY_ROUND,
      activation: { to: { version: 1, commands: ["append"] } },
      catalog: { indexes: definition.indexes, feed: { seed: 1, retentionBytes: 1_000_000 } },
    });
  }

  createFork(parts: Partial<ForkParts> & Pick<ForkParts, "timestamp">): Fork {
    return new Fork({
      name: "journal",
      definition,
      state: this.machine.state,
      oracle: this.#oracle.state,
      nowMs: NOW_MS,
      enter: () => undefined,
      isLate: () => false,
      findWriteLimit: () => 0,
      quota: () => undefined,
      allowsRepairs: true,
      clientRoom: 2 ** 30,
      ...parts,
    });
  }

  apply(entry: Uint8Array): void {
    this.machine.apply(entry, at(epoch(1n)));
  }

  commit(round: Round): void {
    const { revision } = this.machine.state;
    for (const part of toParts(roundCodec.encode(round), 1, revision)) this.apply(part);
  }

  /** Returns the rows, after checking what must hold between any two entries. */
  readRows(): readonly Row[] {
    const rows = this.machine.openTables().tables["rows"]?.values() as Row[];
    assert.equal(new Set(rows.map(({ id }) => id)).size, rows.length, "no call runs twice");
    let next = 1;
    for (const [position, { numbers, timestamp, indexed }] of rows.entries()) {
      for (const number of numbers) assert.equal(number, next++, "numbers are consecutive");
      assert(timestamp > (rows[position - 1]?.timestamp ?? 0n), "timestamps increase");
      assert.equal(indexed, position, "a command finds every earlier row in the index");
    }
    const stored = this.#oracle.state.sequence("numbers")?.next ?? 1n;
    assert.equal(Number(stored), next, "every number has a row");
    return rows;
  }

  /** Copies every field of the state. It does not use the snapshot, which could omit one. */
  describe(): unknown {
    const { state } = this.machine;
    const { clients } = state;
    const tables = [...state.tables].filter(([, rows]) => rows.size > 0);
    return toPlain({
      ...state,
      tables: Object.fromEntries(tables.map(([name, rows]) => [name, [...rows.entries()]])),
      clients: { ...clients, bytes: clients.bytes, sessions: [...clients.values()] },
      sequences: [...this.#oracle.state.sequences()],
    });
  }
}

/** Removes the differences that decoding makes: types of byte arrays, and undefined fields. */
function toPlain(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return crc32(value);
  if (value instanceof Map || Array.isArray(value)) return [...value].map(toPlain);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, toPlain(field)]));
}
