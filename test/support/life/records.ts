/** What the operator says about the issued numbers, and how the operator answers a refusal. */
import assert from "node:assert/strict";
import { EXIT, ExitError } from "../../../src/lib/base/exit-codes.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import type { Deployment } from "./deployment.ts";
import { isAhead, type NextNumbers } from "./numbers.ts";

export type Records =
  | "complete"
  /** A list whose values are too low. */
  | "short list"
  /** A list that omits one sequence. */
  | "partial list"
  | "small margin"
  /** A margin of more numbers than any sequence has issued. */
  | "ample margin"
  /** Nothing is skipped. */
  | "none";

export const TOO_LOW: readonly Records[] = ["short list", "partial list", "small margin", "none"];
/** A short list lacks this many numbers of each sequence. */
const UNLISTED = 2n;
const MARGINS: Partial<Record<Records, number>> = {
  none: 0,
  "small margin": 1,
  "ample margin": 1_000,
};
export const LIMITS = { leaseTtlCeiling: 1_000, windowAhead: 400 };

export interface Outcome<T> {
  readonly result: T;
  /** The numbers that the operator's final statement covers. */
  readonly stated: NextNumbers;
}

export function drawRecords(life: Deployment): Records {
  return life.pick([
    "complete",
    "complete",
    "ample margin",
    "ample margin",
    "short list",
    ...TOO_LOW,
  ]);
}

/**
 * Runs a restore or a recovery with the operator's records. A list that the files contradict must be
 * refused, and one that has every number must not be. After a refusal, the operator either accepts
 * the loss or completes the list.
 * @param known the numbers that the given files are certain to have
 */
export async function runWithRecords<T>(
  life: Deployment,
  records: Records,
  known: NextNumbers,
  run: (since: GrantedSince) => Promise<T>,
): Promise<Outcome<T>> {
  const { numbers } = life.model;
  const skip = MARGINS[records];
  if (skip !== undefined) {
    // A margin cannot cover a sequence of which the files know nothing.
    const covered = [...numbers.received].filter(([key]) => known.has(key));
    const result = await run({ ...LIMITS, skip });
    numbers.hasUnrecorded ||= skip > 0;
    if (records !== "ample margin") return { result, stated: new Map() };
    life.reached.add("an ample margin");
    return {
      result,
      stated: new Map(covered.filter(([key, next]) => next - (known.get(key) ?? 0n) <= skip)),
    };
  }

  const listed = writeList(life, records);
  const outcome = await run(toGrantedSince(listed)).then((result) => ({ result }), allowUsageError);
  if (!(outcome instanceof ExitError)) {
    const disproved = [...known].filter((entry) => isAhead(new Map([entry]), listed));
    assert.deepEqual(disproved, [], `a ${records} that lacks numbers in the files is refused`);
    if (records === "complete") life.reached.add("a complete list");
    return { ...outcome, stated: listed };
  }

  const isIncomplete = isAhead(numbers.received, listed);
  assert(isIncomplete || numbers.hasUnrecorded, `a complete list is refused: ${outcome.message}`);
  if (isIncomplete) life.reached.add(records === "short list" ? "a low list" : "an omitted key");
  if (isIncomplete && life.prng.chance(0.5)) {
    life.reached.add("a refused list is completed");
    return runWithRecords(life, "complete", known, run);
  }
  life.reached.add("a refused list is accepted");
  const result = await run({ ...toGrantedSince(listed), allowUnlistedKeys: true });
  return { result, stated: listed };
}

function writeList(life: Deployment, records: Records): NextNumbers {
  const entries = [...life.model.numbers.received];
  if (records === "short list") {
    return new Map(entries.map(([key, next]) => [key, next > UNLISTED ? next - UNLISTED : 1n]));
  }
  if (records === "partial list" && entries.length > 1) {
    entries.splice(life.prng.below(entries.length), 1);
  }
  return new Map(entries);
}

function toGrantedSince(listed: NextNumbers): GrantedSince {
  const sequences = [...listed].map(([key, next], at) => ({ line: at + 1, key, next }));
  return { ...LIMITS, list: { name: "records", sequences } };
}

export function allowUsageError(error: unknown): ExitError {
  if (error instanceof ExitError && error.exitCode === EXIT.usage) return error;
  throw error;
}
