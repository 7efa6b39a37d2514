/**
 * The backup file of an application. It is format 3 of an export file: a head, followed by the
 * chunks of the log's snapshot, which has one section for the oracle and one for each machine.
 */

import { readChannels, restoreSection, stageSections } from "../envelope/snapshot.ts";
import { createCodec, record, text, whole } from "../lib/base/encoding/shape.ts";
import { epochParts, LEADERSHIPS_MAX } from "../lib/base/epoch.ts";
import { OracleError } from "../lib/base/errors.ts";
import { invariant } from "../lib/base/invariant.ts";
import { encodeSnapshot, SnapshotReader, snapshotHead } from "../lib/disk/snapshot-format.ts";
import type { RestoreSink, StateMachine } from "../log.ts";
import { type ExportHead, ExportReader } from "../oracle/portable.ts";
import { OracleMachine } from "../oracle/rules/machine.ts";
import type { OracleTables } from "../oracle/rules/state.ts";
import { createSection, type Section, type SectionOptions } from "./backup-sections.ts";

export interface BackupHead {
  /** In ms since 1970. */
  readonly exportedAtMs: number;
  /** The last log entry that the state includes. */
  readonly entry: number;
  readonly clusterId: string;
}

/** Small chunks are combined up to this size, because each write or message has a fixed cost. */
const WRITE_BYTES = 256 * 1024;

/** The limit for a backup's entry and round. A restore continues above both, and below 2^53. */
const COUNTER_MAX = Number.MAX_SAFE_INTEGER - 2 * LEADERSHIPS_MAX;

const FORMAT = 3;
const headCodec = createCodec(
  "the backup of an application",
  FORMAT,
  record<BackupHead>({ exportedAtMs: whole(), entry: whole(), clusterId: text }),
);

/** The part of a backup that does not belong to the oracle. */
export interface ApplicationState {
  /** The cluster whose state this is. */
  readonly clusterId: string;
  readonly entry: number;
  /** When the backup was taken, in ms, even if an archive has been applied to it since. */
  readonly exportedAtMs?: number;
  /** The sections can be read in any order, repeatedly, or not at all. */
  readonly machines: ReadonlyMap<string, Pick<StateMachine, "capture">>;
  /** The channels that have had an entry. */
  readonly used: ReadonlySet<string>;
}

export interface StateFile {
  readonly head: ExportHead;
  readonly tables: OracleTables;
  readonly application?: ApplicationState | undefined;
}

/** Yields the bytes of the file, given the chunks of an envelope's snapshot. */
export async function* encodeBackup(
  head: BackupHead,
  snapshot: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  async function* chunks(): AsyncIterable<Uint8Array> {
    yield headCodec.encode(head);
    yield* snapshot;
  }
  let held: Uint8Array[] = [];
  let length: number = 0;
  for await (const bytes of encodeSnapshot(chunks())) {
    held.push(bytes);
    length += bytes.length;
    if (length < WRITE_BYTES) continue;
    yield Buffer.concat(held);
    held = [];
    length = 0;
  }
  yield Buffer.concat(held);
}

/** Decodes the first chunk of a backup. @throws OracleError TSO_WRONG_FORMAT */
export function decodeBackupHead(chunk: Uint8Array): BackupHead {
  return headCodec.decode(chunk);
}

/**
 * Reads a backup only as far as the end of the oracle's section.
 * @throws OracleError TSO_WRONG_FORMAT
 */
export async function readBackupOracle(file: AsyncIterable<Uint8Array>): Promise<OracleTables> {
  async function* skipHead(): AsyncIterable<Uint8Array> {
    const reader = new SnapshotReader();
    for await (const bytes of file) {
      for (const chunk of reader.push(bytes)) if (reader.chunks > 1) yield chunk;
    }
  }
  const oracle = new OracleMachine();
  await restoreSection(skipHead(), "oracle", oracle);
  return oracle.state;
}

/** Whether these are the first bytes of a file, as opposed to a chunk of an oracle's snapshot. */
export function isFileStart(bytes: Uint8Array | undefined): boolean {
  return snapshotHead().every((byte, at) => bytes?.[at] === byte);
}

/** Reads and verifies an export or any backup, which may be pushed in chunks of any size. */
export class StateFileReader {
  readonly #options: SectionOptions;
  readonly #chunks = new SnapshotReader();
  /** The input so far, until the first chunk has revealed the format. */
  #held: Uint8Array[] = [];
  #reader: ExportReader | BackupReader | undefined;
  #file: StateFile | undefined;

  constructor(options: SectionOptions) {
    this.#options = options;
  }

  /** @throws OracleError TSO_WRONG_FORMAT */
  push(input: Uint8Array): void {
    if (this.#reader !== undefined) return this.#reader.push(input);
    this.#held.push(new Uint8Array(input));
    const [head] = this.#chunks.push(input);
    if (head === undefined) return;
    // A head is encoded as `[format, value]`.
    this.#reader = head[1] === FORMAT ? new BackupReader(this.#options) : new ExportReader();
    for (const bytes of this.#held.splice(0)) this.#reader.push(bytes);
  }

  /** @throws OracleError TSO_WRONG_FORMAT if the file is incomplete. */
  finish(): StateFile {
    if (this.#reader === undefined) {
      this.#chunks.end();
      throw new OracleError("TSO_WRONG_FORMAT", "the file has no head");
    }
    this.#file ??= this.#reader.finish();
    return this.#file;
  }
}

class BackupReader {
  readonly #options: SectionOptions;
  readonly #chunks = new SnapshotReader();
  readonly #oracle = new OracleMachine();
  readonly #machines = new Map<string, Section>();
  readonly #used = new Set<string>();
  #head: BackupHead | undefined;
  #sink: RestoreSink | undefined;

  constructor(options: SectionOptions) {
    this.#options = options;
  }

  push(input: Uint8Array): void {
    for (const chunk of this.#chunks.push(input)) {
      if (this.#head === undefined) {
        this.#head = headCodec.decode(chunk);
        continue;
      }
      this.#sink ??= this.#stage(readChannels(chunk));
      void this.#sink.write(chunk); // All of these sinks are synchronous.
    }
  }

  finish(): StateFile {
    this.#chunks.end();
    const prepared = this.#sink?.finish();
    if (this.#head === undefined || prepared === undefined) {
      throw new OracleError("TSO_WRONG_FORMAT", "the backup has no snapshot");
    }
    invariant("install" in prepared, "the sections of a backup are restored synchronously");
    prepared.install();
    const { exportedAtMs, entry, clusterId } = this.#head;
    const tables = this.#oracle.state;
    for (const [name, value] of Object.entries({ entry, round: epochParts(tables.fence).hi })) {
      if (value > COUNTER_MAX) {
        throw new OracleError(
          "TSO_WRONG_FORMAT",
          `the backup is at ${name} ${value}, but the limit is ${COUNTER_MAX}`,
        );
      }
    }
    const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
    return {
      head: { exportedAtMs, highWater, sequences, leases, running: { entry, clusterId } },
      tables,
      application: { clusterId, entry, exportedAtMs, machines: this.#machines, used: this.#used },
    };
  }

  #stage(channels: readonly string[]): RestoreSink {
    for (const channel of channels) {
      if (channel !== "oracle") this.#machines.set(channel, createSection(channel, this.#options));
    }
    const all = new Map<string, Pick<StateMachine, "stage">>(this.#machines);
    return stageSections(all.set("oracle", this.#oracle), { used: this.#used, isPart: false });
  }
}
