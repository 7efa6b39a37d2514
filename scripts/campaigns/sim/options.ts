/** Options shared by the simulation scripts. */
import { PROFILES, type Profile } from "../../../src/testing/cluster/settings.ts";

export interface SeedRange {
  readonly first: number;
  /** The number of seeds for each profile. */
  readonly count: number;
  /** No new run starts after this many seconds. */
  readonly seconds: number;
}

/** @returns the named profile, or all profiles except `calm`, which has no faults */
export function selectProfiles(name: string | undefined): readonly Profile[] {
  const profiles = PROFILES.filter((profile) =>
    name === undefined ? profile !== "calm" : profile === name,
  );
  return profiles.length > 0
    ? profiles
    : exitWithUsageError(`--profile ${name} is not one of ${PROFILES.join(", ")}`);
}

/** Parses an optional numeric option. Exits with 2 if the value is negative or not a number. */
export function numberOption(name: string, value: string): number;
export function numberOption(name: string, value: string | undefined): number | undefined;
export function numberOption(name: string, value: string | undefined): number | undefined {
  if (value === undefined) return undefined;
  const number = Number(value);
  return value.trim() !== "" && number >= 0
    ? number
    : exitWithUsageError(`--${name} ${value} is not a non-negative number`);
}

export function exitWithUsageError(message: string): never {
  console.error(message);
  process.exit(2);
}
