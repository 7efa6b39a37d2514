/** Writes and reads the values of `test/fixtures/formats`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { envelope } from "../../src/envelope/envelope.ts";
import { frameCodec } from "../../src/envelope/frame.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../src/lib/base/encoding/bytes.ts";
import type { Codec } from "../../src/lib/base/encoding/shape.ts";
import { epoch } from "../../src/lib/base/epoch.ts";
import type { Disk, ReplacingDisk } from "../../src/lib/disk/disk.ts";
import {
  chunkHead,
  SnapshotReader,
  snapshotEnd,
  snapshotHead,
} from "../../src/lib/disk/snapshot-format.ts";
import { Replay } from "../../src/oracle/drivers/file-ops.ts";
import { ExportReader } from "../../src/oracle/portable.ts";
import { type OracleChange, OracleTables } from "../../src/oracle/rules/state.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import { at, chunksOf, expectSynchronous } from "./oracle/oracle-life.ts";
import { TallyMachine } from "./paxos/tally-machine.ts";

export const CLUSTER = "c1".repeat(16);
/** 2026-12-23. */
export const MS = 1_798_000_000_000;

/** A value, and how it is written and read. Text is frozen as it is, bytes in hex. */
export interface Row {
  readonly value: unknown;
  readonly write: () => Uint8Array | string | Promise<Uint8Array | string>;
  /** Decodes the frozen bytes. The result must equal `value`. */
  readonly read: (frozen: Uint8Array) => unknown;
}
export type Rows = Readonly<Record<string, Row>>;

export function rows<T>(
  write: (value: T) => Uint8Array | string | Promise<Uint8Array | string>,
  read: (frozen: Uint8Array) => unknown,
  values: Readonly<Record<string, T>>,
): Rows {
  return Object.fromEntries(
    Object.entries(values).map(([name, value]) => [
      name,
      { value, write: () => write(value), read },
    ]),
  );
}

export function codecRows<T>(
  codec: Pick<Codec<T>, "encode" | "decode">,
  values: Readonly<Record<string, T>>,
): Rows {
  return rows((value: T) => codec.encode(value), codec.decode, values);
}

export function tablesOf(changes: readonly OracleChange[]): OracleTables {
  const tables = new OracleTables();
  for (const change of changes) tables.change(change);
  return tables;
}

export async function concatenateChunks(
  pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<Uint8Array> {
  const all: Uint8Array[] = [];
  for await (const piece of pieces) all.push(piece);
  return new Uint8Array(Buffer.concat(all));
}

export function readExport(frozen: Uint8Array): readonly OracleChange[] {
  const reader = new ExportReader();
  reader.push(frozen);
  return stateIn(reader.finish().tables);
}

/** The state after one entry of a single node's journal. */
export function replayed(entry: Uint8Array): readonly OracleChange[] {
  const replay = new Replay();
  replay.frame({ meta: new Uint8Array(), ops: [entry] });
  return stateIn(replay.tables);
}

export function stateIn(tables: OracleTables): readonly OracleChange[] {
  return [...tables.capture()];
}

/** An envelope whose tally `a` has this value. */
export function snapshotWithTally(value: number): Uint8Array {
  const node = envelope({ app: new TallyMachine(), idle: new TallyMachine() });
  const command = encodeUtf8(`a${value}`);
  node.apply(frameCodec.encode([{ channel: "app", command }]), at(epoch(1n)));
  const chunks = chunksOf(node.capture());
  const framed = chunks.flatMap((chunk) => [chunkHead(chunk), chunk]);
  return Buffer.concat([snapshotHead(), ...framed, snapshotEnd(chunks.length)]);
}

export function tallyIn(frozen: Uint8Array): number | undefined {
  const app = new TallyMachine();
  const sink = envelope({ app, idle: new TallyMachine() }).stage();
  for (const chunk of new SnapshotReader().push(frozen)) expectSynchronous(sink.write(chunk));
  expectSynchronous(sink.finish()).install();
  return app.tallies.get("a");
}

/** Returns the row for a file that is read independently of the rest of its directory. */
export function file<T>(
  name: string,
  write: (disk: ReplacingDisk, value: T) => Promise<void>,
  read: (disk: Disk) => Promise<unknown>,
  value: T,
): Row {
  return {
    value,
    write: async () => {
      const disk = new FaultyDisk();
      await disk.makeDirectory("/data");
      await write(disk, value);
      return textIn(disk.bytesOf(`/data/${name}`));
    },
    read: (frozen) => read(Object.assign(new FaultyDisk(), { read: async () => frozen })),
  };
}

export function receiptPath(): string {
  const directory = mkdtempSync(join(tmpdir(), "formats-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return join(directory, "receipt");
}

export function textIn(frozen: Uint8Array): string {
  return decodeUtf8Strict(frozen) ?? "";
}
