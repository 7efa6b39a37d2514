/**
 * Logs that are written record by record, for the rules by which a recovery keeps rounds.
 *
 * Node A has led since position 5. Its last record has serial 1 and position 9, and the snapshot's
 * own entry is another writer's event at position 10. No later digest matches, as after an erasure.
 */
import { crc32 } from "node:zlib";
import { defineMachine, embedMachines } from "../../../src/app/index.ts";
import { type Body, encodeRecord, formatWriter } from "../../../src/backends/host-log/record.ts";
import type { Progress } from "../../../src/backends/host-log/replica.ts";
import { encodeState } from "../../../src/backends/host-log/snapshot-format.ts";
import { encodeEffectsFrame, frameCodec } from "../../../src/envelope/frame.ts";
import { entryCodec } from "../../../src/machine/entries.ts";
import { roundCodec } from "../../../src/machine/round.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import type { HostLogRecoveryOptions } from "../../../src/recovery/host-log/options.ts";
import { ledger } from "../../support/host-log/defined-ledger.ts";
import { Hosts, Journal } from "../../support/host-log/hosts.ts";

export const SNAPSHOT_DIGEST = 1;
const EVENT = Buffer.from("event");
const other = defineMachine({ state: {}, commands: { ping: () => "pong" } });

/** Who has written a record, and what that writer had read. */
export interface Header {
  /** A letter for the writer, followed by the serial, such as `"A2"`. */
  readonly by: string;
  readonly read: number;
  /** @defaultValue 5 */
  readonly epoch?: number;
  readonly generation?: number;
  readonly digest?: number;
}

function encode({ by, read, epoch = 5, generation = 0, digest = 0 }: Header, body: Body) {
  const writer = formatWriter(generation, by.slice(0, 1));
  const seen = { position: read, epoch, digest };
  return encodeRecord({ writer, serial: Number(by.slice(1)), seen, body });
}

export function commands(header: Header, ...entries: readonly Uint8Array[]): Uint8Array {
  return encode(header, { type: "commands", commands: entries });
}

export function bid(header: Header): Uint8Array {
  return encode(header, { type: "bid", node: 2, isForced: false });
}

export function marker(header: Header): Uint8Array {
  return encode(header, { type: "marker" });
}

/** Returns a round on revision `base` that takes a number of `key`, which shows that it was kept. */
export function round(base: number, key: string, machine = "ledger", number = 0n): Uint8Array {
  const before = number === 0n ? undefined : { first: 0n, next: number };
  const sequences = [{ key, before, after: { first: 0n, next: number + 1n } }];
  const bytes = roundCodec.encode({ sequences, batches: [] });
  const command = entryCodec.encode({ type: "effects", base, index: 0, isLast: true, bytes });
  return encodeEffectsFrame([{ channel: `defined-${machine}`, command }]);
}

/** Returns an entry for the oracle, which is compound if it has a line for the journal. */
export function oracleEntry(command: OracleCommand, line?: string): Uint8Array {
  return frameCodec.encode([
    { channel: "oracle", command: commandCodec.encode(command) },
    ...(line === undefined ? [] : [{ channel: "journal", command: Buffer.from(line) }]),
  ]);
}

export interface Conditions {
  /** Changes to the snapshot's progress. Without a leader, its oracle has no limits either. */
  readonly state?: Partial<Progress>;
  readonly maxKeys?: number;
  readonly options?: Partial<HostLogRecoveryOptions>;
}

/** @param entries by position. They can replace entries 9 and 10, or delete them with `undefined`. */
export async function recoverLog(
  entries: Readonly<Record<number, Uint8Array | undefined>>,
  conditions: Conditions = {},
) {
  using hosts = new Hosts();
  const all = { 9: commands({ by: "A1", read: 8 }), 10: EVENT, ...entries };
  hosts.log.entries = Object.entries(all).flatMap(([position, bytes]) =>
    bytes === undefined ? [] : { position: Number(position), bytes },
  );
  hosts.log.last = 100;
  const journal = new Journal();
  const { machine, oracle } = embedMachines({ ledger, other, journal });
  const { sequences, fullReport: report } = await hosts.recover({
    machine,
    oracle,
    snapshot: await createSnapshot(hosts, conditions),
    sequences: {},
    allowUnlistedKeys: true,
    allowOutdatedSnapshot: true,
    hostEntriesFrom: 11,
    ...conditions.options,
  });
  return { keys: Object.keys(sequences), sequences, report, journal, oracle: oracle.state };
}

function createSnapshot({ timers }: Hosts, { state, maxKeys = 100 }: Conditions) {
  const generation = state?.generation ?? 0;
  const progress = {
    position: 10,
    crc: crc32(EVENT),
    digest: SNAPSHOT_DIGEST,
    epoch: 5,
    slot: 10,
    leader: { node: 1, writer: formatWriter(generation, "A"), serial: 1, position: 9 },
    generation,
    ...state,
  };
  const { machine, oracle } = embedMachines({ ledger, other, journal: new Journal() });
  if (progress.leader !== undefined) {
    oracle.state.change({ type: "limits", limits: { ...DEFAULT_LIMITS, maxKeys } });
  }
  const { signal } = new AbortController();
  return encodeState(progress, machine.capture().chunks(), { timers, signal });
}
