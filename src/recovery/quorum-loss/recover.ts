/**
 * Recovers a cluster from quorum loss using one surviving disk, for `tsoracle recover`. Only one
 * cluster may come out of it: nothing is changed while another member answers, and the old files
 * are sealed before the new ones can be used. A later run only appends to the new cluster's log.
 */
import { existsSync } from "node:fs";
import { messageOf } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import { appendAsLoneVoter } from "../../paxos/storage/offline/lone-append.ts";
import { loneVoter } from "../../paxos/storage/offline/lone-voter.ts";
import {
  cancelReplacement,
  finishReplacement,
  isBeingReplaced,
  oldPlace,
  prepareReplacement,
  replaceDirectory,
} from "../../paxos/storage/offline/replaced-directory.ts";
import { withStoppedLog } from "../../paxos/storage/offline/stopped-log.ts";
import { openWal } from "../../paxos/storage/wal.ts";
import { type GrantedSince, planRestore } from "../plan.ts";
import type { ProbeOptions } from "../probe.ts";
import type { Report } from "../report.ts";
import type { Reporter } from "../reporter.ts";
import { RecoveryCommands } from "./commands.ts";
import { type LostCluster, membersOn, refuseMembers } from "./members.ts";
import { nextSteps, reportOfDisk, reportOfSuccessor } from "./report.ts";
import { readSurvivor } from "./survivor.ts";

export interface RecoverOptions extends ProbeOptions {
  readonly dataDir: string;
  /** What the disk lacks. Without it, only an interrupted run is completed. */
  readonly since: GrantedSince | undefined;
  /** Receives what the disk holds, before anything is changed. */
  readonly onDisk: (found: Report) => Promise<void>;
  readonly reporter: Reporter;
}

/** @throws ExitError if the cluster may not continue from here. Nothing is changed then. */
export async function recover(options: RecoverOptions): Promise<Report> {
  const { dataDir, since } = options;
  const lock = await nodeDisk.lock(dataDir);
  try {
    const resumed = await finishReplacement(nodeDisk, dataDir);
    const { value, lines } =
      resumed && since === undefined ? reportOfResumed(dataDir) : await raise(options);
    return { value: { ...(resumed && { resumed }), ...value }, lines };
  } finally {
    await lock.release();
  }
}

function reportOfResumed(dataDir: string): Report {
  const oldFiles = oldPlace(dataDir);
  return {
    value: { oldFiles },
    lines: [
      "ended what an earlier run had begun, with the options of that run. Repeat that command to see its report and warnings",
      ...nextSteps({ oldFiles }),
    ],
  };
}

async function raise(options: RecoverOptions): Promise<Report> {
  const { dataDir, reporter } = options;
  const progress = reporter.progress("reading snapshots");
  const prepare = async (log: StoppedLog): Promise<Outcome> => {
    progress.end();
    const recovery = await planRecovery(options, log);
    return recovery.cluster.isRecovered
      ? { append: () => append(dataDir, log, recovery) }
      : { report: await prepareSuccessor(dataDir, log, recovery) };
  };
  try {
    const outcome = await withStoppedLog(dataDir, progress.update, prepare, async (prepared) => {
      if ("report" in prepared) await replaceDirectory(nodeDisk, dataDir);
    });
    return "report" in outcome ? outcome.report : await outcome.append();
  } catch (error) {
    if (!(await isBeingReplaced(nodeDisk, dataDir))) {
      await cancelReplacement(nodeDisk, dataDir);
      throw error;
    }
    throw new ExitError(
      EXIT.failed,
      `${messageOf(error)}. The old files are sealed already: run this command again to go on`,
    );
  }
}

/** The new files are ready; or the log can be appended to, once it is no longer being read. */
type Outcome = { readonly report: Report } | { readonly append: () => Promise<Report> };

interface Recovery {
  readonly cluster: LostCluster;
  readonly nowMs: number;
  readonly commands: RecoveryCommands;
  /** To be called after the commands were made. */
  report(clusterId: string, oldFiles: string | undefined): Report;
}

/** Reports what the disk holds, and checks everything. Changes nothing. */
async function planRecovery(options: RecoverOptions, log: StoppedLog): Promise<Recovery> {
  const { dataDir, since, onDisk, reporter } = options;
  const cluster = await membersOn(dataDir, log);
  const { members, self, isRecovered } = cluster;
  const survivor = await readSurvivor(log, reporter);
  const found = reportOfDisk(log.node, survivor);
  await onDisk(found);
  if (since === undefined)
    throw usageError(
      isRecovered
        ? `nothing was changed: node ${log.node} was restored already, and can be started. To raise its sequences further, give --sequences FILE or --skip N (see --help)`
        : "nothing was changed: say what this disk lacks, with --sequences FILE, --skip N or --nothing-is-missing (see --help)",
    );
  const original = isRecovered ? survivor.beforeRecovery : survivor.sequences;
  if (original === undefined && since.skip !== undefined)
    throw usageError(
      `--skip ${since.skip} counts from the values before the recovery, and the log of node ${log.node} no longer has them: give the next values with --sequences FILE alone. Nothing was changed`,
    );
  if (!isRecovered) await refuseMembers(options, members, self.address);
  const nowMs = Date.now(); // the lost nodes grant nothing from here on
  const plan = planRestore({ ...survivor, original: original ?? new Map() }, since, nowMs);
  const commands = new RecoveryCommands(survivor.tables, plan);
  const report = (clusterId: string, oldFiles: string | undefined): Report => {
    const isSkipRepeated = isRecovered && since.skip !== undefined;
    const successor = { clusterId, node: log.node, isSkipRepeated };
    const { value, lines } = reportOfSuccessor(survivor, commands.restored, successor);
    const next = nextSteps({ oldFiles, address: self.address, isWalNow: log.engine !== "wal" });
    return { value: { ...found.value, ...value, oldFiles }, lines: [...lines, ...next] };
  };
  return { cluster, nowMs, commands, report };
}

/** Makes the new files alongside the old ones. */
async function prepareSuccessor(
  dataDir: string,
  log: StoppedLog,
  { cluster, nowMs, commands, report }: Recovery,
): Promise<Report> {
  const { address } = cluster.self;
  const content = await loneVoter(log, { address, nowMs, commandsOf: commands.execute });
  // without the directory, which may have another path when this is repeated
  await prepareReplacement(nodeDisk, dataDir, { ...content, command: "tsoracle recover" });
  return report(content.charter.clusterId, oldPlace(dataDir));
}

/** Raises a cluster that an earlier run has made. */
async function append(
  dataDir: string,
  { node, boot }: StoppedLog,
  { cluster, nowMs, commands, report }: Recovery,
): Promise<Report> {
  const storage = await openWal({ directory: dataDir, node });
  try {
    if (storage.boot !== boot + 1)
      throw new ExitError(
        EXIT.failed,
        `node ${node} was started meanwhile: run this command again`,
      );
    await appendAsLoneVoter(storage, nowMs, commands.execute);
  } finally {
    await storage.close();
  }
  const oldFiles = oldPlace(dataDir);
  return report(cluster.clusterId, existsSync(oldFiles) ? oldFiles : undefined);
}
