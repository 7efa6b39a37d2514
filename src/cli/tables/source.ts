/** Reads an application's tables from a backup, a stopped node or a running node. */

import { guardReplay, HeapGuard } from "../../app/host/heap-guard.ts";
import { OracleError } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import { frameCodec } from "../../envelope/frame.ts";
import type { StateMachine } from "../../log.ts";
import { isHidden } from "../../machine/catalog.ts";
import { entryCodec } from "../../machine/entries.ts";
import type { Rows } from "../../machine/rows.ts";
import type { MachineState } from "../../machine/state.ts";
import { StoredMachine } from "../../machine/stored-machine.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import { backUpState } from "../../recovery/backup.ts";
import { type StateFile, StateFileReader } from "../../recovery/backup-file.ts";
import {
  describePosition,
  type ReplayMachines,
  readOracle,
  type StoppedState,
  type StoppedStateOptions,
} from "../../recovery/state/stopped-node.ts";
import { TableReader } from "../../recovery/state/table-reader.ts";
import { isReadable } from "../../recovery/state/undefined-machines.ts";
import { checkDataDir, inputName, openImport, statInput } from "../io/input-files.ts";
import { Progress, stderrReporter } from "../io/progress.ts";
import { loadMachines, type MachinesFlags } from "../options/machines.ts";
import type { ConnectionFlags } from "../remote/connection.ts";
import { withLeader } from "../remote/leader-calls.ts";

export interface SourceFlags extends ConnectionFlags, MachinesFlags {
  readonly backup?: string;
  readonly dataDir?: string;
  readonly withUndecided?: boolean;
}

interface Table {
  readonly machine: string;
  readonly table: string;
  readonly rows: Rows;
  /** The state of the whole machine, which has the indexes. */
  readonly state: MachineState;
}

interface Source {
  /** The last log entry that the machines include. */
  readonly entry: number;
  /** A machine is undefined if it could not be read without its code. */
  readonly machines: ReadonlyMap<string, StateMachine | undefined>;
}

/** @throws ExitError with `EXIT.usage` if the machine or the table is unknown. */
export async function readTable(
  flags: SourceFlags,
  machine: string,
  table: string,
): Promise<Table & { readonly entry: number }> {
  const { entry, tables } = await readTables(flags, machine);
  const found = tables.find((each) => each.table === table);
  if (found !== undefined) return { entry, ...found };
  throw usageError(
    `table ${JSON.stringify(table)} of machine ${machine} does not exist or is empty. Tables with rows: ${tables.map((each) => each.table).join(", ") || "none"}`,
  );
}

/**
 * Returns the tables of all machines, or of `only`, sorted by name. A snapshot does not record an
 * empty table, so empty tables are left out for every source.
 */
export async function readTables(
  flags: SourceFlags,
  only?: string,
): Promise<{ readonly entry: number; readonly tables: readonly Table[] }> {
  const { entry, machines } = await (flags.dataDir === undefined
    ? readBackup(flags, only)
    : readDirectory(flags.dataDir, flags, only));
  const tables: Table[] = [];
  for (const [machine, each] of machines) {
    if (each instanceof TableReader && each.hasInputs)
      throw usageError(
        `the log has a migration of ${machine} that only the application can run: specify --machines MODULE, an ES module that exports the \`machines\` of startNode`,
      );
    if (each instanceof StoredMachine && !(each instanceof TableReader && each.isHandWritten)) {
      const { state } = each;
      for (const [table, rows] of [...state.tables].sort(([a], [b]) => (a < b ? -1 : 1)))
        if (!isHidden(table) && rows.size > 0) tables.push({ machine, table, rows, state });
      continue;
    }
    const reason =
      each === undefined && flags.machines !== undefined
        ? `machine ${machine} is missing from --machines ${flags.machines}`
        : `machine ${machine} is hand-written, so it has no tables`;
    if (only !== undefined) throw usageError(reason);
    stderrReporter.note(reason);
  }
  return { entry, tables };
}

function selectMachines(names: readonly string[], only: string | undefined): readonly string[] {
  if (only === undefined) return names.toSorted();
  if (names.includes(only)) return [only];
  throw usageError(`unknown machine ${JSON.stringify(only)}. Machines: ${names.join(", ")}`);
}

async function readBackup(flags: SourceFlags, only: string | undefined): Promise<Source> {
  const { backup, endpoints } = flags;
  const { application } = await (backup === undefined ? fetchBackup(flags) : openBackup(backup));
  if (application === undefined) throw noApplication(inputName(backup ?? endpoints.join(", ")));
  const machines = new Map<string, StateMachine>();
  const guard = new HeapGuard("tool");
  for (const name of selectMachines([...application.machines.keys()], only)) {
    const machine = new TableReader(new OracleMachine());
    guard.add(machine);
    const progress = new Progress(`loading ${name}`);
    await machine
      .load(application.machines.get(name), (bytes) => progress.update(bytes))
      .finally(() => progress.end());
    machines.set(name, machine);
  }
  return { entry: application.entry, machines };
}

async function openBackup(file: string): Promise<StateFile> {
  if (file !== "-" && (await statInput(file)).isDirectory())
    throw usageError(`--backup ${file} is a directory: use --data-dir`);
  const { name, path, read } = await openImport(file);
  const reader = new StateFileReader({ keepsMachines: true, path });
  try {
    await read((chunk) => reader.push(chunk));
    return reader.finish();
  } catch (cause) {
    if (!(cause instanceof OracleError)) throw cause;
    throw new OracleError(cause.code, `${name} is not a valid backup: ${cause.detail}`, { cause });
  }
}

/** The copy is complete before any output, so a slow reader does not hold up the leader. */
async function fetchBackup(flags: ConnectionFlags): Promise<StateFile> {
  let reader = new StateFileReader({ keepsMachines: true });
  const receive = async (chunks: AsyncIterable<Uint8Array>): Promise<number> => {
    // The copy starts again if the leader changes.
    reader = new StateFileReader({ keepsMachines: true });
    const progress = new Progress("copying the state");
    let bytes = 0;
    for await (const chunk of chunks) {
      reader.push(chunk);
      bytes += chunk.length;
      progress.update(bytes);
    }
    progress.end();
    return bytes;
  };
  await withLeader(flags, (calls) =>
    backUpState((request) => calls.call("copyState", request), receive),
  );
  return reader.finish();
}

type Replay = (options: StoppedStateOptions) => Promise<StoppedState>;

async function readDirectory(
  directory: string,
  flags: SourceFlags,
  only: string | undefined,
): Promise<Source> {
  await checkDataDir(directory);
  const common = { withUndecided: flags.withUndecided, reporter: stderrReporter };
  const replay: Replay = async (options) => {
    const { stopped } = await readOracle(directory, { ...common, ...options });
    if (stopped === undefined || stopped.channels.length === 0) throw noApplication(directory);
    return stopped;
  };
  const instances = (await loadMachines(flags)) ?? (await createReaders(replay, only));
  const stopped = await replay({ instances });
  if (stopped.hasPeers) stderrReporter.note(`the state ${describePosition(stopped)}`);
  const names = selectMachines(stopped.channels, only);
  const machines = new Map(names.map((name) => [name, instances.machines[name]]));
  return { entry: stopped.through, machines };
}

/** Finds the machines in a separate replay, which keeps none of the snapshot's rows. */
async function createReaders(replay: Replay, only: string | undefined): Promise<ReplayMachines> {
  const foreign = new Set<string>();
  const { channels } = await replay({
    beforeEntry: ({ kind, payload }) => {
      if (kind !== "app" || !isReadable(() => frameCodec.decode(payload))) return;
      for (const { channel, command } of frameCodec.decode(payload))
        if (!foreign.has(channel) && !isReadable(() => entryCodec.decode(command)))
          foreign.add(channel);
    },
  });
  const oracle = new OracleMachine();
  const names = selectMachines(channels, only).filter((name) => !foreign.has(name));
  const readers = names.map((name) => [name, new TableReader(oracle)]);
  return guardReplay({ oracle, machines: Object.fromEntries(readers) });
}

function noApplication(source: string): Error {
  return usageError(`${source} has only an oracle, and no application with tables`);
}
