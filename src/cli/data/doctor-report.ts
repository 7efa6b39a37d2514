/** Reads the files of a stopped node for `tsoracle doctor`. */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { findRefusedRestore } from "../../lib/disk/refused-restore.ts";
import { counted } from "../../lib/platform/format.ts";
import { inspectFileDirectory } from "../../oracle/drivers/file.ts";
import { formatBallot } from "../../paxos/core/model/ballot.ts";
import { membersOf } from "../../paxos/node/member-addresses.ts";
import { checkFinished, isLogDirectory } from "../../paxos/storage/directory.ts";
import { findSuperseded } from "../../paxos/storage/lineage.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { type NewAddresses, newAddressesIn } from "../../paxos/storage/new-addresses.ts";
import { withStoppedLog } from "../../paxos/storage/offline/stopped-log.ts";
import type { StoppedWal } from "../../paxos/storage/offline/stopped-wal.ts";
import {
  describeContents,
  describePosition,
  describeUnreplayed,
  readStoppedState,
  refuseEmptyDirectory,
} from "../../recovery/state/stopped-node.ts";
import { Progress, stderrReporter } from "../io/progress.ts";
import { describeUnusable } from "./snapshot-report.ts";

export interface Inspection {
  /** The output for `--json`. */
  readonly report: object;
  /** The human-readable output, one row per entry. */
  readonly lines: Readonly<Record<string, string>>;
  /** A problem that was found although the files could be read. */
  readonly fault?: string | undefined;
}

export async function inspectNode(directory: string): Promise<Inspection> {
  await checkFinished(nodeDisk, directory);
  const inspection = (await isLogDirectory(nodeDisk, directory))
    ? await inspectClusterNode(directory)
    : await inspectSingleNode(directory);
  const refusal = await findRefusedRestore(nodeDisk, directory);
  return { ...inspection, fault: inspection.fault ?? refusal };
}

async function inspectClusterNode(directory: string): Promise<Inspection> {
  const progress = new Progress("reading snapshots");
  return withStoppedLog(directory, progress.update, (stopped) => {
    progress.end();
    return inspectStoppedNode(directory, stopped);
  });
}

async function inspectStoppedNode(
  directory: string,
  stopped: StoppedLog | StoppedWal,
): Promise<Inspection> {
  const { engine, node, storageId, boot, image, founding, snapshots, unusable } = stopped;
  const cluster = founding.type === "unformed" ? undefined : founding.charter.clusterId;
  const { newAddresses, fault } = await inspectAddresses(cluster, directory);
  const superseded = await findSuperseded(nodeDisk, directory);
  const state = image && (await inspectState(stopped));
  const log = image && {
    from: image.compactedThrough + 1,
    through: image.last,
    decidedThrough: image.decidedThrough,
  };
  const ballots = image && {
    promised: formatBallot(image.promised),
    accepted: formatBallot(image.accepted),
  };
  const members =
    image &&
    membersOf(image.configuration, newAddresses).map(({ id, address }) => `${id}=${address}`);
  return {
    report: {
      kind: "node of the log",
      engine,
      node,
      storageId,
      boot,
      founding: founding.type,
      cluster,
      superseded: superseded?.path,
      members,
      log,
      state: state?.report,
      ...ballots,
      ...("frames" in stopped ? summariseFiles(stopped) : {}),
      snapshots,
      unusable,
    },
    lines: {
      kind: `node of a cluster, engine ${engine}`,
      node: `${node}, disk ${storageId}, boot ${boot}`,
      cluster:
        cluster === undefined
          ? "none yet"
          : `${cluster}, ${founding.type === "pledged" ? "not formed yet" : `members ${members?.join(", ")}`}`,
      ...(superseded && { superseded: `${superseded.path} prevents this node from starting` }),
      log:
        log === undefined
          ? "none yet"
          : `entries ${log.from} to ${log.through}, decided through ${log.decidedThrough}`,
      ...(state?.lines ?? { state: "no data: this node has not entered a cluster" }),
      ...(ballots === undefined
        ? {}
        : { promised: `${ballots.promised}, accepted ${ballots.accepted}` }),
      ...("frames" in stopped ? formatFileRows(stopped) : {}),
      snapshots:
        [
          ...snapshots.map(({ id, slot, bytes }) => `${id} through entry ${slot}, ${bytes} bytes`),
          ...unusable,
        ].join("; ") || "none",
    },
    fault: superseded?.detail ?? fault ?? describeUnusable(snapshots, unusable),
  };
}

function summariseFiles({ entries, frames, segments, torn }: StoppedWal): object {
  return { entries, frames, segments, torn };
}

/** Reads the addresses that `set-addresses` has written, if any. */
async function inspectAddresses(
  cluster: string | undefined,
  directory: string,
): Promise<{ readonly newAddresses?: NewAddresses | undefined; readonly fault?: string }> {
  try {
    return { newAddresses: await newAddressesIn(cluster, nodeDisk, directory) };
  } catch (error) {
    return { fault: messageOf(error) };
  }
}

/** An unreadable oracle state is not reported as damage: a custom application may own the log. */
async function inspectState(stopped: StoppedLog): Promise<Pick<Inspection, "report" | "lines">> {
  try {
    const state = await readStoppedState(stopped, {
      allowUnreplayed: true,
      reporter: stderrReporter,
    });
    const { through, undecided, tables, channels, unreplayed } = state;
    const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
    return {
      report: {
        through,
        undecided,
        highWater,
        sequences,
        leases,
        ...(channels.length > 0 && { channels, unreplayed }),
      },
      lines: {
        state: `${describeContents(tables)}, ${describePosition(state)}`,
        ...(channels.length > 0 && { channels: ["oracle", ...channels].join(", ") }),
        ...(unreplayed.length > 0 && {
          "not replayed": `${describeUnreplayed(unreplayed)}, so the count of sequences may be too low`,
        }),
      },
    };
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    return { report: { problem: error.detail }, lines: { state: `unknown: ${error.detail}` } };
  }
}

async function inspectSingleNode(directory: string): Promise<Inspection> {
  await refuseEmptyDirectory(directory);
  const report = await inspectFileDirectory({ directory });
  const { epoch, highWater, sequences, leases, ...files } = report;
  return {
    report: { kind: "single node", ...report },
    lines: {
      kind: "single node",
      epoch: `${epoch}`,
      "high water": `${highWater} ms`,
      holds: `${counted(sequences, "sequence")}, ${counted(leases, "lease")}`,
      ...formatFileRows(files),
    },
  };
}

function formatFileRows({
  frames,
  segments,
  torn,
}: {
  readonly frames: number;
  readonly segments: { readonly first: number; readonly last: number };
  readonly torn: boolean;
}): Readonly<Record<string, string>> {
  return {
    files: `${counted(frames, "frame")}, in ${segments.first === segments.last ? `segment ${segments.first}` : `segments ${segments.first} to ${segments.last}`}`,
    end: torn
      ? "an incomplete write from a crash; it was never acknowledged, and the next start removes it"
      : "clean",
  };
}
