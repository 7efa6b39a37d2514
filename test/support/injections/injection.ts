/**
 * An injection is one failure at one failpoint, on a node with a given role. This module formats
 * and parses injections, and generates them from a seed.
 */
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";
import { canWait } from "../../../src/testing/failpoints/arm.ts";
import {
  formatFailures,
  parseFailures,
  type ScheduledFailure,
} from "../../../src/testing/failpoints/schedule.ts";
import { type Cell, ROLES, type Role, triggerOf } from "./matrix.ts";

export interface Injection {
  readonly role: Role;
  readonly failure: ScheduledFailure;
}

const CODES = ["EIO", "ENOSPC", "EDQUOT"] as const;

/** Formats an injection, as in `leader:journal/after-write=kill@2`. */
export function injectionText({ role, failure }: Injection): string {
  return `${role}:${formatFailures([failure])}`;
}

/**
 * Reads what `injectionText` writes, several separated by white space.
 * @throws OracleError TSO_INVALID_ARGUMENT; RangeError for an unknown role
 */
export function parseInjections(text: string): readonly Injection[] {
  return text
    .split(/\s+/)
    .filter((item) => item !== "")
    .flatMap((item) => {
      const [name, failures = ""] = item.split(":", 1).concat(item.slice(item.indexOf(":") + 1));
      const role = ROLES.find((role) => role === name);
      if (role === undefined) {
        throw new RangeError(
          `"${item}" does not begin with a role and a colon: the roles are ${ROLES.join(", ")}`,
        );
      }
      return parseFailures(failures).map((failure) => ({ role, failure }));
    });
}

/**
 * Chooses the parameters that the cell does not specify: the timing, the duration and the error.
 */
function drawInjection(cell: Cell, prng: Prng): Injection {
  const { site, action, role } = cell;
  const failure = { site, action };
  const isFrequent = isReachedOften(cell);
  const nth = isFrequent ? 1 + prng.below(5) : 1;
  switch (action) {
    case "delay":
      // This delay blocks the leader's process until another node has been elected. The old leader
      // resumes without knowing that.
      if (role === "leader" && !canWait(site) && prng.chance(0.5)) {
        return { role, failure: { ...failure, ms: 1_500 + prng.below(1_400), nth } };
      }
      return {
        role,
        failure: isFrequent
          ? { ...failure, ms: 10 + prng.below(90), chance: 0.2 }
          : { ...failure, ms: 50 + prng.below(150), nth },
      };
    case "drop":
      return { role, failure: isFrequent ? { ...failure, chance: 0.2 } : { ...failure, nth } };
    case "error":
      return { role, failure: { ...failure, code: prng.pick(CODES), nth } };
    default:
      return { role, failure: { ...failure, nth } };
  }
}

/** One injection for each cell, in random order. */
export function drawInjections(cells: readonly Cell[], seed: number): readonly Injection[] {
  const prng = createPrng(seed);
  const drawn = cells.map((cell) => ({ injection: drawInjection(cell, prng), rank: prng.next() }));
  return drawn.sort((a, b) => a.rank - b.rank).map(({ injection }) => injection);
}

/**
 * Returns a generator that depends only on the seed and the injection, so that an injection behaves
 * the same alone as in a batch.
 */
export function prngOf(seed: number, injection: Injection): Prng {
  let hash = seed;
  for (const character of injectionText(injection)) {
    hash = Math.imul(hash ^ character.charCodeAt(0), 0x01000193);
  }
  return createPrng(hash);
}

/** Whether the failure may end the process. */
export function isFatal({ failure: { action } }: Injection): boolean {
  return action === "kill" || action === "throw" || action === "error";
}

/** Whether ordinary calls of clients are enough to reach the site again and again. */
function isReachedOften({ site, role }: Cell): boolean {
  return triggerOf(site, role) === "load" && role !== "next" && !site.startsWith("snapshot/");
}
