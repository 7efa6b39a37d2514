/** Where `doctor`, `export` and `import` find an oracle's state: in a directory, or in etcd. */
import type { Command } from "commander";
import { usageError } from "../io/exit-codes.ts";
import { checkDataDir } from "../io/input-files.ts";
import { addEtcdOptions, type EtcdFlags } from "../serve/etcd.ts";
import { option } from "./config.ts";

export interface PlaceFlags extends EtcdFlags {
  readonly dataDir?: string;
}

export type StatePlace = { readonly directory: string } | { readonly etcd: EtcdFlags };

export function addPlaceOptions(command: Command, ofDirectory: string): Command {
  return addEtcdOptions(command.addOption(option("--data-dir <dir>", ofDirectory)));
}

/**
 * A flag takes precedence over the environment, as everywhere.
 * @throws CliError where none of the two places is given, or both
 */
export function placeOf(command: Command, flags: PlaceFlags): StatePlace {
  const { dataDir, etcdEndpoints } = flags;
  const isFlag = (name: keyof PlaceFlags): boolean => command.getOptionValueSource(name) === "cli";
  if (dataDir === undefined && etcdEndpoints === undefined)
    throw usageError("give --data-dir DIR, or --etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT");
  if (dataDir === undefined) return { etcd: flags };
  if (etcdEndpoints === undefined) return { directory: dataDir };
  if (isFlag("dataDir") === isFlag("etcdEndpoints"))
    throw usageError("--data-dir and --etcd-endpoints name two places: give one of them");
  return isFlag("dataDir") ? { directory: dataDir } : { etcd: flags };
}

/** @throws CliError for a directory that does not exist */
export async function existingPlace(command: Command, flags: PlaceFlags): Promise<StatePlace> {
  const place = placeOf(command, flags);
  if ("directory" in place) await checkDataDir(place.directory);
  return place;
}
