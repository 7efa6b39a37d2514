/** The consistency checks of a stored state that do not depend on the store. */
import type { OracleTables } from "../../../oracle/rules/state.ts";
import type { Head } from "./head.ts";

const FAULTS_MAX = 20;

/**
 * Describes each contradiction in a state. Without a head there is nothing to compare the items
 * with, and the store reports that fault itself.
 */
export function findStateFaults(tables: OracleTables, head: Head | undefined): string[] {
  if (head === undefined) return [];
  const faults: string[] = [];
  if (tables.fence > head.reign) {
    faults.push(
      `the state was written in epoch ${tables.fence}, but the head has epoch ${head.reign}`,
    );
  }
  for (const [key, { first, next }] of tables.sequences()) {
    if (next < first) {
      faults.push(
        `sequence ${JSON.stringify(key)} started at ${first}, but its next value is ${next}`,
      );
    }
  }
  for (const { id, bound } of tables.leases()) {
    if (bound > tables.highWater) {
      faults.push(
        `lease ${id} has the bound ${bound}, which is above the high water ${tables.highWater}`,
      );
    }
  }
  for (const { key, name, first, count } of tables.claims.claims()) {
    const end = first + BigInt(count);
    const next = tables.sequence(key)?.next ?? 0n;
    if (end > next) {
      faults.push(
        `claim ${JSON.stringify(name)} has values ${first} to ${end - 1n} of sequence ${JSON.stringify(key)}, but the next value of that sequence is ${next}`,
      );
    }
  }
  return faults;
}

/** Returns the first faults, followed by the number of those that were left out. */
export function limitFaults(faults: readonly string[]): string[] {
  const more = faults.length - FAULTS_MAX;
  return more > 0 ? [...faults.slice(0, FAULTS_MAX), `and ${more} more`] : [...faults];
}
