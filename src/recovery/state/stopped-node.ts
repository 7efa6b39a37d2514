/**
 * The state of the oracle on a stopped node of a cluster: its newest snapshot, and the entries
 * after it that the node knows to be decided. Other nodes may know more.
 */
import { OracleError } from "../../base/errors.ts";
import { type Slot, slot } from "../../base/ids.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { SnapshotReader } from "../../disk/snapshot-format.ts";
import { envelopePart } from "../../envelope/envelope.ts";
import type { StateMachine } from "../../log.ts";
import { readFileDirectory } from "../../oracle/drivers/file.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";
import { BALLOT_ZERO, type Ballot, epochOf } from "../../paxos/core/model/ballot.ts";
import { type Configuration, isVoter, votersOf } from "../../paxos/core/model/configuration.ts";
import type { Entry } from "../../paxos/core/model/entry.ts";
import type { SnapshotMeta } from "../../paxos/core/model/snapshot.ts";
import { checkFinished, isLogDirectory } from "../../paxos/storage/directory.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { withStoppedLog } from "../../paxos/storage/offline/stopped-log.ts";
import { type Reporter, silentReporter } from "../reporter.ts";

export interface StoppedState {
  readonly tables: OracleTables;
  /** The state is that after this entry. */
  readonly through: Slot;
  /**
   * The last entries on this disk that this node does not know to be decided. Callers may have been
   * answered from them.
   */
  readonly undecided: number;
  /** Whether the state includes those. */
  readonly withUndecided: boolean;
  /** Whether other nodes may know later entries to be decided. */
  readonly hasPeers: boolean;
}

export function holdsText({ sequenceCount, leaseCount, highWater }: OracleTables): string {
  return `${sequenceCount} sequences, ${leaseCount} leases, high water ${highWater} ms`;
}

export function placeText({ through, undecided, withUndecided, hasPeers }: StoppedState): string {
  const place = `after entry ${through}`;
  if (!hasPeers) return place;
  if (undecided === 0) return `${place}; other nodes may have later ones`;
  return withUndecided
    ? `${place}, including ${undecided} that may be undecided; other nodes may have later ones`
    : `${place}; this disk has ${undecided} later ones that may be decided, and other nodes may have more`;
}

export interface StoppedStateOptions {
  /** Take the last entries for decided, too. @defaultValue false */
  readonly withUndecided?: boolean | undefined;
  /**
   * Skip entries for the oracle and other machines together, of which only the application knows
   * whether they took effect, and pass the commands for the oracle here.
   * @defaultValue such an entry is an error
   */
  readonly onShared?: ((command: Uint8Array) => void) | undefined;
  /** Called for each entry after the snapshot; `previous` is the origin of the one before it. */
  readonly beforeEntry?: (entry: Entry, previous: Ballot, tables: OracleTables) => void;
  readonly reporter?: Reporter | undefined;
}

/** What a directory holds: of a single node, or of a node of a cluster. */
export interface StoredOracle {
  readonly tables: OracleTables;
  /** Of a node of a cluster. */
  readonly stopped?: StoppedState;
}

const READ_BYTES = 4 * 1024 * 1024;

/**
 * Reads the state in the directory of a stopped node. Changes nothing.
 * @throws OracleError as a start would; TSO_WRONG_FORMAT if it holds no oracle.
 */
export async function readOracle(
  directory: string,
  options: StoppedStateOptions = {},
): Promise<StoredOracle> {
  await checkFinished(nodeDisk, directory);
  if (!(await isLogDirectory(nodeDisk, directory)))
    return { tables: await readFileDirectory({ directory }) };
  const progress = (options.reporter ?? silentReporter).progress("checking snapshots");
  return withStoppedLog(directory, progress.update, async (log) => {
    progress.end();
    const stopped = await readStoppedState(log, options).catch((error: unknown) => {
      if (!(error instanceof OracleError && error.code === "TSO_WRONG_FORMAT")) throw error;
      const detail = `the state of an oracle cannot be read from ${directory}: ${error.detail}`;
      throw new OracleError("TSO_WRONG_FORMAT", detail, { cause: error });
    });
    return { tables: stopped.tables, stopped };
  });
}

/**
 * @throws OracleError TSO_WRONG_FORMAT if the log is not that of an oracle, or belongs to a newer
 * release; TSO_STORAGE if no snapshot can be read that the log continues.
 */
export async function readStoppedState(
  log: StoppedLog,
  {
    withUndecided = false,
    onShared,
    beforeEntry,
    reporter = silentReporter,
  }: StoppedStateOptions = {},
): Promise<StoppedState> {
  const { image, snapshots } = log;
  if (image === undefined)
    throw new OracleError("TSO_WRONG_FORMAT", "the disk belongs to no cluster yet");
  const hasPeers = !isAlone(log, image.configuration);
  // a disk that is a majority by itself has decided everything that it holds
  const known = hasPeers ? image.decidedThrough : image.last;
  const through = withUndecided ? image.last : known;
  const oracle = new OracleMachine();
  const used = new Set<string>();
  // an application may have others beside it
  const machine = envelopePart(
    { oracle },
    used,
    onShared &&
      ((parts) => {
        for (const { channel, command } of parts) if (channel === "oracle") onShared(command);
      }),
  );
  const snapshot = snapshots.findLast(
    (each) => each.slot >= image.compactedThrough && each.slot <= through,
  );
  if (snapshot !== undefined) await restore(machine, snapshot, log, reporter);
  else if (image.compactedThrough > 0)
    throw new OracleError(
      "TSO_STORAGE",
      `the log begins after entry ${image.compactedThrough}, and no snapshot of the state before can be read`,
    );
  let previous = snapshot?.origin ?? BALLOT_ZERO;
  await replay(log, { after: snapshot?.slot ?? slot(0), through }, (entry) => {
    const { slot: at, kind, origin, payload } = entry;
    beforeEntry?.(entry, previous, oracle.state);
    previous = origin;
    if (kind === "app") machine.apply(payload, { slot: at, epoch: epochOf(origin), earlier: [] });
  });
  if (used.size > 0 && !used.has("oracle"))
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `no entry is for an oracle: all are for ${[...used].join(", ")}`,
    );
  const undecided = image.last - known;
  return { tables: oracle.state, through, undecided, withUndecided, hasPeers };
}

function isAlone({ node, storageId }: StoppedLog, configuration: Configuration): boolean {
  return votersOf(configuration).length === 1 && isVoter(configuration, node, storageId);
}

async function restore(
  machine: StateMachine,
  meta: SnapshotMeta,
  log: StoppedLog,
  reporter: Reporter,
): Promise<void> {
  const progress = reporter.progress("reading the newest snapshot");
  const sink = machine.stage();
  const reader = new SnapshotReader();
  for (let at = 0; at < meta.bytes; at += READ_BYTES) {
    const piece = await log.readSnapshot(meta.id, at, Math.min(READ_BYTES, meta.bytes - at));
    for (const chunk of reader.push(piece)) await sink.write(chunk);
    progress.update(at + piece.length, meta.bytes);
  }
  reader.end();
  (await sink.finish()).install();
  progress.end();
}

async function replay(
  log: StoppedLog,
  { after, through }: { readonly after: Slot; readonly through: Slot },
  apply: (entry: Entry) => void,
): Promise<void> {
  for (let applied = after; applied < through; ) {
    const entries = await log.read({ after: applied, through, maxBytes: READ_BYTES });
    for (const entry of entries) {
      applied = entry.slot;
      apply(entry);
    }
    if (entries.length === 0)
      throw new OracleError("TSO_STORAGE", `entry ${applied + 1} of ${through} is missing`);
  }
}
