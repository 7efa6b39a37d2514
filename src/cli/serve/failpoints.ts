/** `--enable-failpoints`: injects failures into a server, for use in a staging cluster. */
import { randomInt } from "node:crypto";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { FAILPOINTS, FAILPOINTS_SEED } from "../options/config.ts";
import { parseWhole } from "../options/values.ts";

const SEED_MAX = 2 ** 32 - 1;
/** The interval between reminders in the log if heartbeats are disabled. */
const REMINDER_MS = 10_000;

export interface FailpointFlags {
  readonly enableFailpoints?: boolean;
  readonly heartbeatInterval: number;
}

/**
 * Arms the failures in TSORACLE_FAILPOINTS if the flag is set. Call this before opening the
 * backend, so that its first write can also be made to fail.
 * @returns a function that disarms the failures and releases everything that they have stalled.
 * @throws ExitError if the schedule is missing or invalid.
 */
export async function enableFailpoints(
  { enableFailpoints, heartbeatInterval }: FailpointFlags,
  logger: Logger,
): Promise<() => void> {
  const text = process.env[FAILPOINTS]?.trim() ?? "";
  if (enableFailpoints !== true) {
    if (text !== "") {
      logger.warn(
        { event: "failpoints-ignored" },
        `${FAILPOINTS} is ignored without --enable-failpoints`,
      );
    }
    return () => undefined;
  }
  if (text === "") {
    throw usageError(
      `--enable-failpoints requires a schedule in ${FAILPOINTS}, such as journal/after-write=kill@100 (see docs/reference/failpoints.md)`,
    );
  }
  const seed = readSeed();
  const { formatFailures, parseFailures } = await import("../../testing/failpoints/schedule.ts");
  const { armFailures } = await import("../../testing/failpoints/arm.ts");
  const failures = readVariable(FAILPOINTS, () => parseFailures(text));
  const armed = armFailures(failures, {
    seed,
    onFailure: (failure) => {
      const { site, action } = failure;
      const hint = action === "stall" ? ` until SIGUSR2 (kill -USR2 ${process.pid})` : "";
      logger.warn(
        { event: "failpoint", failure: formatFailures([failure]), visit: armed.reached.get(site) },
        `failpoint: ${action}${hint}`,
      );
    },
  });
  const schedule = { failures: formatFailures(failures), seed };
  logger.warn(
    { event: "failpoints-armed", ...schedule },
    "FAILPOINTS ARE ARMED: this server fails on purpose. Never use it in production",
  );

  const sites = [...new Set(failures.map(({ site }) => site))];
  const remind = (): void => {
    const countsOf = (counts: typeof armed.reached) =>
      Object.fromEntries(sites.map((site) => [site, counts.get(site) ?? 0]));
    logger.warn(
      {
        event: "failpoints-still-armed",
        ...schedule,
        reached: countsOf(armed.reached),
        happened: countsOf(armed.happened),
      },
      "failpoints are still armed",
    );
  };
  const reminder = setInterval(
    remind,
    heartbeatInterval === 0 ? REMINDER_MS : heartbeatInterval,
  ).unref();
  const release = (): void => {
    logger.warn({ event: "failpoints-released" }, "SIGUSR2: releasing stalled failpoints");
    armed.release();
  };
  process.on("SIGUSR2", release);
  return () => {
    clearInterval(reminder);
    process.off("SIGUSR2", release);
    armed.disarm();
  };
}

/**
 * Returns a random seed unless TSORACLE_FAILPOINTS_SEED is set, so that a restarted server does not
 * fail at the same point every time.
 */
function readSeed(): number {
  const text = process.env[FAILPOINTS_SEED] ?? "";
  return text === ""
    ? randomInt(SEED_MAX)
    : readVariable(FAILPOINTS_SEED, () => parseWhole(0, SEED_MAX)(text));
}

function readVariable<T>(name: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw usageError(
      `environment variable ${name}: ${error instanceof OracleError ? error.detail : messageOf(error)}`,
    );
  }
}
