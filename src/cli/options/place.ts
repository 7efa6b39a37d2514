/** Where `doctor`, `export` and `import` find an oracle's state: in a directory, or in etcd. */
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
 * A flag takes precedence over the environment, as everywhere.
 * @throws ExitError where none of the two places is given, or both
 */
export async function placeOf(command: Command, flags: PlaceFlags): Promise<StatePlace> {
  const { dataDir, etcdEndpoints } = flags;
  const isFlag = (name: keyof PlaceFlags): boolean => command.getOptionValueSource(name) === "cli";
  if (dataDir === undefined && etcdEndpoints === undefined)
    throw usageError("give --data-dir DIR, or --etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT");
  const hasBoth = dataDir !== undefined && etcdEndpoints !== undefined;
  if (hasBoth && isFlag("dataDir") === isFlag("etcdEndpoints"))
    throw usageError("--data-dir and --etcd-endpoints name two places: give one of them");
  const isEtcd = dataDir === undefined || (hasBoth && isFlag("etcdEndpoints"));
  return isEtcd ? { etcd: await etcdOptions(flags) } : { directory: dataDir };
}

/** @throws ExitError for a directory that does not exist */
export async function existingPlace(command: Command, flags: PlaceFlags): Promise<StatePlace> {
  const place = await placeOf(command, flags);
  if ("directory" in place) await checkDataDir(place.directory);
  return place;
}
