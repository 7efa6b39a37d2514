/**
 * Recovers a cluster from quorum loss using one surviving disk, for `tsoracle recover`. Only one
 * cluster may come out of it: nothing is changed while another member answers, and the old files
 * are sealed before the new ones can be used. A later run only appends to the new cluster's log.
 */
import { existsSync } from "node:fs";
import { messageOf } from "../../base/errors.ts";
import type { RecoverFlags } from "../../cli/data/recover.ts";
import { CliError, EXIT, usageError } from "../../cli/io/exit-codes.ts";
import { checkOwner } from "../../cli/io/input-files.ts";
import { print } from "../../cli/io/print.ts";
import { Progress } from "../../cli/io/progress.ts";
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
import { type GrantedSince, planRestore, readGrantedSince } from "../plan.ts";
import type { Report } from "../report.ts";
import { RecoveryCommands } from "./commands.ts";
import { type LostCluster, membersOn, refuseMembers } from "./members.ts";
import { nextSteps, reportOfDisk, reportOfSuccessor } from "./report.ts";
import { readSurvivor } from "./survivor.ts";

/** @throws CliError if the cluster may not continue from here. Nothing is changed then. */
export async function recover(flags: RecoverFlags): Promise<void> {
  const { dataDir } = flags;
  const since = await readAnswer(flags);
  await checkOwner(dataDir);
  const lock = await nodeDisk.lock(dataDir);
  try {
    const resumed = await finishReplacement(nodeDisk, dataDir);
    const { value, lines } =
      resumed && since === undefined ? reportOfResumed(dataDir) : await raise(flags, since);
    await print(flags, { ...(resumed && { resumed }), ...value }, lines);
  } finally {
    await lock.release();
  }
}

/** What the operator says that the disk lacks; `undefined` if nothing is said. */
async function readAnswer(flags: RecoverFlags): Promise<GrantedSince | undefined> {
  const isMissing = flags.sequences !== undefined || flags.skip !== undefined;
  const isComplete = flags.nothingIsMissing === true;
  if (isMissing && isComplete)
    throw usageError("--nothing-is-missing contradicts --sequences FILE and --skip N");
  return isMissing || isComplete ? readGrantedSince(flags) : undefined;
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

async function raise(flags: RecoverFlags, since: GrantedSince | undefined): Promise<Report> {
  const { dataDir } = flags;
  const progress = new Progress("reading snapshots");
  const prepare = async (log: StoppedLog): Promise<Outcome> => {
    progress.end();
    const recovery = await planRecovery(flags, log, since);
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
    throw new CliError(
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

/** Prints what the disk holds, and checks everything. Changes nothing. */
async function planRecovery(
  flags: RecoverFlags,
  log: StoppedLog,
  since: GrantedSince | undefined,
): Promise<Recovery> {
  const { dataDir, json = false } = flags;
  const cluster = await membersOn(dataDir, log);
  const { members, self, isRecovered } = cluster;
  const survivor = await readSurvivor(log);
  const found = reportOfDisk(log.node, survivor);
  if (!json || since === undefined) await print(flags, found.value, found.lines);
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
  if (!isRecovered) await refuseMembers(flags, members, self.address);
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
      throw new CliError(EXIT.failed, `node ${node} was started meanwhile: run this command again`);
    await appendAsLoneVoter(storage, nowMs, commands.execute);
  } finally {
    await storage.close();
  }
  const oldFiles = oldPlace(dataDir);
  return report(cluster.clusterId, existsSync(oldFiles) ? oldFiles : undefined);
}
