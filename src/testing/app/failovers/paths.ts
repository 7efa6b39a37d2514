/** The `path` of a failure: the number of its case, and the calls and faults that it kept. */
import { invalidOption } from "../../../lib/base/errors.ts";
import { createPrng } from "../../../lib/base/prng.ts";
import { describe, RUNS_MAX } from "./options.ts";
import { drawSeed, generatePlan, type Plan } from "./plans.ts";
import { keepOnly, listIds } from "./shrink.ts";

export interface NumberedPlan {
  /** The position among the cases of the seed, from 1. */
  readonly number: number;
  readonly plan: Plan;
}

/** Returns the plan of a case, which depends neither on the machine nor on the cases before it. */
export function findPlan(seed: number, number: number): NumberedPlan {
  const plan = generatePlan(createPrng(drawSeed(createPrng(seed)) + number));
  return { number, plan: keepOnly(plan, listIds(plan)) };
}

export function formatPath({ number, plan }: NumberedPlan): string {
  return `${number}:${listIds(plan).join()}`;
}

/** @throws OracleError TSO_INVALID_OPTION */
export function parsePath(path: unknown, seed: number | undefined): NumberedPlan {
  const remedy = "Copy both seed and path from the message of a failure of checkFailovers";
  if (seed === undefined) {
    throw invalidOption(`path is ${describe(path)}, but seed is missing. ${remedy}`);
  }
  const [, digits, list = ""] = /^([1-9]\d*):(.+)$/.exec(String(path)) ?? [];
  const ids = list.split(",");
  if (Number(digits) <= RUNS_MAX) {
    const { number, plan } = findPlan(seed, Number(digits));
    const known = listIds(plan);
    if (ids.every((id) => known.includes(id))) return { number, plan: keepOnly(plan, ids) };
  }
  throw invalidOption(`path is ${describe(path)}, but seed ${seed} has no such case. ${remedy}`);
}
