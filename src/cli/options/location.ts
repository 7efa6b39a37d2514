/** The options that locate the state for `doctor`, `export` and `import`: a directory or etcd. */
import type { Command } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import type { StateLocation } from "../../recovery/state/location.ts";
import { checkDataDir } from "../io/input-files.ts";
import { option } from "./config.ts";
import { addEtcdOptions, type EtcdFlags, etcdOptions } from "./etcd-options.ts";

export interface LocationFlags extends EtcdFlags {
  readonly dataDir?: string;
}

export function addLocationOptions(command: Command, directoryHelp: string): Command {
  return addEtcdOptions(command.addOption(option("--data-dir <dir>", directoryHelp)));
}

/**
 * Resolves the location of the state. A flag overrides an environment variable.
 * @throws ExitError if neither or both of the locations are specified
 */
export async function resolveLocation(
  command: Command,
  flags: LocationFlags,
): Promise<StateLocation> {
  const { dataDir, etcdEndpoints } = flags;
  const isFlag = (name: keyof LocationFlags): boolean =>
    command.getOptionValueSource(name) === "cli";
  if (dataDir === undefined && etcdEndpoints === undefined)
    throw usageError("specify --data-dir DIR or --etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT");
  const hasBoth = dataDir !== undefined && etcdEndpoints !== undefined;
  if (hasBoth && isFlag("dataDir") === isFlag("etcdEndpoints"))
    throw usageError("--data-dir and --etcd-endpoints cannot be combined: specify only one");
  const isEtcd = dataDir === undefined || (hasBoth && isFlag("etcdEndpoints"));
  return isEtcd ? { etcd: await etcdOptions(flags) } : { directory: dataDir };
}

/** @throws ExitError if the directory does not exist */
export async function resolveExistingLocation(
  command: Command,
  flags: LocationFlags,
): Promise<StateLocation> {
  const location = await resolveLocation(command, flags);
  if ("directory" in location) await checkDataDir(location.directory);
  return location;
}
