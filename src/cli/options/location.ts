/** The options that locate the state for commands that work without a server. */
import type { Command } from "commander";
import { usageError } from "../../lib/base/exit-codes.ts";
import { formatName } from "../../lib/base/first-start.ts";
import type { StateLocation } from "../../recovery/state/location.ts";
import type { StoreLocation } from "../../recovery/state/store.ts";
import { checkDataDir } from "../io/input-files.ts";
import { option, readSwitches } from "./config.ts";
import { addEtcdOptions, type EtcdFlags, etcdOptions } from "./etcd-options.ts";
import { addPostgresOptions, type PostgresFlags, postgresOptions } from "./postgres-options.ts";

export interface LocationFlags extends EtcdFlags, PostgresFlags {
  readonly dataDir?: string;
}

const LOCATIONS = [
  { name: "dataDir", flag: "--data-dir" },
  { name: "etcdEndpoints", flag: "--etcd-endpoints" },
  { name: "postgresUrl", flag: "--postgres-url" },
] as const;

export function addLocationOptions(command: Command, directoryHelp: string): Command {
  return addPostgresOptions(
    addEtcdOptions(command.addOption(option("--data-dir <dir>", directoryHelp))),
  );
}

/**
 * Resolves the location of the state. A flag overrides an environment variable. The client of a
 * store is loaded only when the store is opened.
 * @throws ExitError unless exactly one location is specified
 */
export async function resolveLocation(command: Command): Promise<StateLocation> {
  readSwitches(command);
  const flags = command.opts<LocationFlags>();
  const given = LOCATIONS.filter(({ name }) => flags[name] !== undefined);
  const asFlags = given.filter(({ name }) => command.getOptionValueSource(name) === "cli");
  const [chosen, other] = asFlags.length > 0 ? asFlags : given;
  if (chosen === undefined) {
    throw usageError(
      "specify --data-dir DIR or --etcd-endpoints HOST:PORT,HOST:PORT,HOST:PORT or --postgres-url URL",
    );
  }
  if (other !== undefined) {
    throw usageError(`${chosen.flag} and ${other.flag} cannot be combined: specify only one`);
  }
  refuseFlags(command, chosen.name === "postgresUrl" ? /^--etcd-/ : /^--postgres-/, chosen.flag);
  if (chosen.name === "dataDir") return { directory: flags.dataDir ?? "" };
  const locate = chosen.name === "postgresUrl" ? locatePostgres : locateEtcd;
  return { store: await locate(flags) };
}

/** @throws ExitError if the directory does not exist */
export async function resolveExistingLocation(command: Command): Promise<StateLocation> {
  const location = await resolveLocation(command);
  if ("directory" in location) await checkDataDir(location.directory);
  return location;
}

/** @throws ExitError if the command line has one of `flags`, which do not apply to `chosen` */
export function refuseFlags(command: Command, flags: RegExp, chosen: string): void {
  for (const each of command.options) {
    if (
      flags.test(each.long ?? "") &&
      command.getOptionValueSource(each.attributeName()) === "cli"
    ) {
      throw usageError(`${each.long} does not apply to ${chosen}`);
    }
  }
}

export async function locateEtcd(flags: EtcdFlags): Promise<StoreLocation> {
  const access = await etcdOptions(flags);
  return {
    kind: "etcd",
    place: { prefix: access.prefix },
    name: `etcd ${formatName(access.prefix)}`,
    open: async () =>
      (await import("../../backends/stores/etcd/administration.ts")).openEtcd(access),
  };
}

export async function locatePostgres(flags: PostgresFlags): Promise<StoreLocation> {
  const access = await postgresOptions(flags);
  return {
    kind: "PostgreSQL",
    place: { schema: flags.postgresSchema },
    name: `the PostgreSQL schema ${formatName(flags.postgresSchema)}`,
    open: async () =>
      (await import("../../backends/stores/postgres/administration.ts")).openPostgres(access),
  };
}
