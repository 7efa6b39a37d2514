/** The options that locate the state for `doctor`, `export` and `import`: a directory or etcd. */
import type { Command } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import type { StatePlace } from "../../recovery/state/place.ts";
import { checkDataDir } from "../io/input-files.ts";
import { option } from "./config.ts";
import { addEtcdOptions, type EtcdFlags, etcdOptions } from "./etcd-options.ts";

export interface PlaceFlags extends EtcdFlags {
  readonly dataDir?: string;
}

export function addPlaceOptions(command: Command, ofDirectory: string): Command {
  return addEtcdOptions(command.addOption(option("--data-dir <dir>", ofDirectory)));
}

/**
 * Resolves the location of the state. A flag overrides an environment variable.
 * @throws ExitError if neither or both of the locations are specified
 */
export async function placeOf(command: Command, flags: PlaceFlags): Promise<StatePlace> {
  const { dataDir, etcdEndpoints } = flags;
  const isFlag = (name: keyof PlaceFlags): boolean => command.getOptionValueSource(name) === "cli";
  if (dataDir === undefined && etcdEndpoints === undefined)
    throw usageError("specify --data-dir DIR or --etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT");
  const hasBoth = dataDir !== undefined && etcdEndpoints !== undefined;
  if (hasBoth && isFlag("dataDir") === isFlag("etcdEndpoints"))
    throw usageError("--data-dir and --etcd-endpoints cannot be combined: specify only one");
  const isEtcd = dataDir === undefined || (hasBoth && isFlag("etcdEndpoints"));
  return isEtcd ? { etcd: await etcdOptions(flags) } : { directory: dataDir };
}

/** @throws ExitError if the directory does not exist */
export async function existingPlace(command: Command, flags: PlaceFlags): Promise<StatePlace> {
  const place = await placeOf(command, flags);
  if ("directory" in place) await checkDataDir(place.directory);
  return place;
}
