/**
 * Failure schedules, which specify the failure to inject at each failpoint and when to inject it. A
 * schedule is a list or a string. A `FailurePlan` consults it whenever a failpoint is reached.
 */
import { OracleError } from "../../lib/base/errors.ts";
import {
  FAILPOINT_SITES,
  type FailpointAction,
  type FailpointName,
  type FailpointSite,
} from "../../lib/base/failpoint-sites.ts";
import { refuseUnknownCallOptions } from "../../lib/base/known-options.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";

/** A failure to inject. Without `nth` or `chance`, it happens every time the site is reached. */
export interface ScheduledFailure {
  readonly site: FailpointName;
  readonly action: FailpointAction;
  /** The code of the system error that `error` throws. @defaultValue "EIO" */
  readonly code?: string | undefined;
  /** Duration of `delay`, 1 to 600000 ms. @defaultValue 100 */
  readonly ms?: number | undefined;
  /** Injects the failure only the `nth` time that the site is reached, counting from 1. */
  readonly nth?: number | undefined;
  /** The probability of the failure on each visit: greater than 0 and at most 1. */
  readonly chance?: number | undefined;
}

const DELAY_MS_MAX = 600_000;
const ITEM =
  /^(?<site>[a-z/-]+)=(?<action>[a-z]+)(?::(?<argument>\w+))?(?:@(?<when>\d+(?:\.\d+)?%?))?$/;
const DURATION = /^(\d+)(ms|s)$/;

/**
 * Parses items of the form `SITE=ACTION[:ARGUMENT][@WHEN]`, separated by commas, semicolons or
 * white space, such as
 * `journal/after-write=kill@3, client/before-send=drop@5%, log/before-write=delay:200ms`.
 * @throws OracleError TSO_INVALID_ARGUMENT, with the invalid item in its message
 */
export function parseFailures(text: string): readonly ScheduledFailure[] {
  const items = text.split(/[\s,;]+/).filter((item) => item !== "");
  if (items.length === 0) {
    throw invalid("the failure schedule is empty: it needs at least one SITE=ACTION");
  }
  return items.map((item) => checkFailure(parseFailure(item)));
}

function parseFailure(item: string): ScheduledFailure {
  const { site = "", action = "", argument, when } = ITEM.exec(item)?.groups ?? {};
  if (site === "") {
    throw invalid(`"${item}" is not SITE=ACTION, SITE=ACTION:ARGUMENT or SITE=ACTION@WHEN`);
  }
  const failure = { site, action, ...parseArgument(item, action, argument), ...parseWhen(when) };
  return failure as ScheduledFailure; // `checkFailure` checks the names next
}

function parseArgument(
  item: string,
  action: string,
  argument: string | undefined,
): Pick<ScheduledFailure, "code" | "ms"> {
  if (argument === undefined) return {};
  if (action === "error") return { code: argument };
  if (action !== "delay") {
    throw invalid(`"${item}": ${action} takes no argument; only error:CODE and delay:200ms do`);
  }
  const [, count, unit] = DURATION.exec(argument) ?? [];
  if (count === undefined) {
    throw invalid(`"${item}": ${argument} is not a duration such as 200ms or 2s`);
  }
  return { ms: Number(count) * (unit === "s" ? 1_000 : 1) };
}

function parseWhen(when: string | undefined): Pick<ScheduledFailure, "nth" | "chance"> {
  if (when === undefined) return {};
  return when.endsWith("%") ? { chance: Number(when.slice(0, -1)) / 100 } : { nth: Number(when) };
}

/** @throws OracleError TSO_INVALID_ARGUMENT */
function checkFailure(failure: ScheduledFailure): ScheduledFailure {
  refuseUnknownCallOptions("a scheduled failure", failure, {
    site: true,
    action: true,
    code: true,
    ms: true,
    nth: true,
    chance: true,
  });
  const { site, action, code, ms, nth, chance } = failure;
  const known: FailpointSite | undefined = Object.hasOwn(FAILPOINT_SITES, site)
    ? FAILPOINT_SITES[site]
    : undefined;
  if (known === undefined) {
    throw invalid(`there is no failpoint "${site}": docs/reference/failpoints.md lists them`);
  }
  if (!known.actions.includes(action)) {
    throw invalid(
      `"${action}" is not supported at ${site}; use one of: ${known.actions.join(", ")}`,
    );
  }
  if (code !== undefined && !/^E[A-Z0-9]{1,15}$/.test(code)) {
    throw invalid(`"${code}" is not a system error code such as EIO or ENOSPC`);
  }
  if (ms !== undefined && !(Number.isSafeInteger(ms) && ms >= 1 && ms <= DELAY_MS_MAX)) {
    throw invalid(`the delay at ${site} is ${ms} ms, but must be 1 to ${DELAY_MS_MAX} ms`);
  }
  if (nth !== undefined && !(Number.isSafeInteger(nth) && nth >= 1)) {
    throw invalid(`"@${nth}" at ${site} must be a positive integer`);
  }
  if (chance !== undefined && !(chance > 0 && chance <= 1)) {
    throw invalid(`"@${chance * 100}%" at ${site} must be above 0% and at most 100%`);
  }
  return failure;
}

/** Formats failures as a string that `parseFailures` accepts. */
export function formatFailures(failures: readonly ScheduledFailure[]): string {
  return failures
    .map(({ site, action, code, ms, nth, chance }) => {
      const delay = action === "delay" && ms !== undefined ? `${ms}ms` : undefined;
      const argument = action === "error" ? code : delay;
      const when = nth ?? (chance === undefined ? undefined : `${chance * 100}%`);
      return `${site}=${action}${argument === undefined ? "" : `:${argument}`}${when === undefined ? "" : `@${when}`}`;
    })
    .join(",");
}

/**
 * Decides which failure to inject when a process reaches a site. The same seed and the same visits
 * produce the same failures.
 */
export class FailurePlan {
  /** The number of times that each site of the plan was reached. */
  readonly reached = new Map<FailpointName, number>();
  /** The number of failures injected at each site. */
  readonly happened = new Map<FailpointName, number>();
  readonly #bySite = new Map<FailpointName, ScheduledFailure[]>();
  readonly #prng: Prng;

  /** @throws OracleError TSO_INVALID_ARGUMENT */
  constructor(failures: readonly ScheduledFailure[], seed = 0) {
    this.#prng = createPrng(seed);
    for (const failure of failures.map(checkFailure)) {
      this.#bySite.set(failure.site, [...(this.#bySite.get(failure.site) ?? []), failure]);
    }
  }

  get sites(): readonly FailpointName[] {
    return [...this.#bySite.keys()];
  }

  /** Counts a visit. @returns the first scheduled failure that is due, if any */
  reach(site: FailpointName): ScheduledFailure | undefined {
    const failures = this.#bySite.get(site);
    if (failures === undefined) return undefined;
    const count = (this.reached.get(site) ?? 0) + 1;
    this.reached.set(site, count);
    const failure = failures.find(
      ({ nth = count, chance }) =>
        nth === count && (chance === undefined || this.#prng.chance(chance)),
    );
    if (failure !== undefined) this.happened.set(site, (this.happened.get(site) ?? 0) + 1);
    return failure;
  }
}

function invalid(detail: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", detail);
}
