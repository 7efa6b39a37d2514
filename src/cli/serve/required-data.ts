/** `serve paxos --require-data`: a node without data may join a cluster, but never forms one. */
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { type Disk, listIfExists } from "../../lib/disk/disk.ts";
import type { LogStorage } from "../../paxos/storage/log-storage.ts";
import { isSwitchedOff } from "../options/config.ts";
import type { ServePaxosFlags } from "./options.ts";

const SETTING = "--require-data (REQUIRE_DATA in the image, server.requireData in the chart)";

type Flags = Pick<ServePaxosFlags, "requireData" | "dataDir" | "join" | "moveFrom">;

/**
 * Returns why the node may only join a cluster, or undefined if it may start as usual. A pledged
 * disk counts as data, because its cluster may already have formed with it as a voter (rule I7).
 * @throws ExitError if the node cannot join either
 */
export function findMissingData(
  flags: Flags,
  { founding }: Pick<LogStorage, "founding">,
  logger: Logger,
): string | undefined {
  if (flags.requireData !== true || founding.type !== "unformed") return undefined;
  const reason = describeMissingData(flags);
  if (flags.join === undefined) throw usageError(reason);
  logger.warn({ event: "data-required", directory: flags.dataDir }, reason);
  return reason;
}

/**
 * Refuses an empty directory before the storage creates files in it, which would be in the way of a
 * restore or a move.
 * @throws ExitError if `findMissingData` would refuse the new directory
 */
export async function checkBeforeCreating(flags: Flags, disk: Disk): Promise<void> {
  const { requireData, dataDir, join, moveFrom } = flags;
  const canGetData = join !== undefined || moveFrom !== undefined;
  if (requireData !== true || dataDir === undefined || canGetData) return;
  // The storage explains a path that cannot be read.
  const names = await listIfExists(disk, dataDir).catch(() => undefined);
  if (names?.length === 0) throw usageError(describeMissingData(flags));
}

/** A cluster ignores the variable, because deployments may set it before their first start. */
export function warnOfIgnoredVariable({ requireData }: Flags, logger: Logger): void {
  const variable = "TSORACLE_REQUIRE_DATA";
  if (requireData === true || isSwitchedOff(variable)) return;
  logger.warn(
    { event: "variable-ignored", variable },
    `${variable} has no effect on \`serve paxos\`: once the cluster has formed, set ${SETTING}`,
  );
}

function describeMissingData({ dataDir, join }: Flags): string {
  const joining =
    join === undefined
      ? "If only this node's disk is lost, join the running cluster with --join"
      : "This node waits to join a running cluster";
  return `${dataDir} has no data, and ${SETTING} forbids a new cluster: check the path and the volume. ${joining}. If the cluster's data is lost, see docs/operations/recovery.md. Omit the option only for a cluster's first start, because a new cluster starts every sequence at 0`;
}
