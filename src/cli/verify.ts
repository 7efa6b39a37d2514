/**
 * `tsoracle verify`: checks that a running deployment meets the guarantees of `tsoracle.v1`,
 * alongside its production traffic. The implementation is in `src/cli/verify`, which is loaded lazily
 * because it imports the checkers.
 */
import { type Command, Option } from "commander";
import { OracleError } from "../lib/base/errors.ts";
import { EXIT, ExitError, usageError } from "../lib/base/exit-codes.ts";
import { resolveEndpoints } from "../lib/net/endpoint.ts";
import { exitCodeOfCall } from "./io/exit-codes.ts";
import { print } from "./io/print.ts";
import { printNote } from "./io/standard-streams.ts";
import { formatDuration, parseDurationBetween, parseWhole } from "./options/values.ts";
import {
  addConnectionOptions,
  type ConnectionFlags,
  readCredentials,
  tokenHint,
} from "./remote/connection.ts";
import { fetchStatus } from "./remote/leader-calls.ts";

const HELP = `
The report has one line per guarantee, with the result and the evidence:
  ok         the guarantee held for all calls
  BROKEN     the guarantee was violated; the line has the details
  unchecked  there were too few responses to decide
  -          the servers do not support the feature, or the check was disabled

Exit codes:
  0  all guarantees held
  1  at least one guarantee was violated
  3  no guarantee was violated, but some could not be checked

Run the command alongside normal traffic: it applies a light load over a long
period. SIGINT stops it early and prints the results so far.`;

/** All calls are checked together at the end, which needs up to 3 KB of memory per call. */
const CALLS_MAX = 200_000;
const STATUS_MS = 2_000;

/** Durations are in ms. */
interface VerifyFlags extends ConnectionFlags {
  readonly duration: number;
  readonly rate: number;
  readonly leases: boolean;
  readonly clockLimit: number;
}

export function addVerify(program: Command): void {
  addConnectionOptions(program.command("verify"))
    .description("check that a running deployment meets its guarantees")
    .addOption(
      new Option("--duration <time>", "how long to check")
        .argParser(parseDurationBetween("1s", "1d"))
        .default(30_000, "30s"),
    )
    .addOption(
      new Option("--rate <n>", "approximate number of calls per second")
        .argParser(parseWhole(1, 1_000))
        .default(100),
    )
    .option("--no-leases", "skip the lease checks, so that no leases are acquired")
    .addOption(
      new Option(
        "--clock-limit <time>",
        "maximum allowed difference between timestamps and this machine's clock",
      )
        .argParser(parseDurationBetween("10ms", "1d"))
        .default(360_000, "6m"),
    )
    .addHelpText("after", HELP)
    .action(run);
}

async function run(flags: VerifyFlags): Promise<void> {
  // On these runtimes `process.hrtime` counts from the start of each process, so the times of the
  // load-generating processes cannot be compared, and a correct server would be reported as broken.
  for (const runtime of ["Bun", "Deno"]) {
    if (runtime.toLowerCase() in process.versions) {
      throw usageError(
        `verify does not work on ${runtime}, whose processes do not share a monotonic clock: run it on Node. The servers may use any runtime`,
      );
    }
  }
  const { duration, rate } = flags;
  const calls = (duration / 1_000) * rate;
  if (calls > CALLS_MAX) {
    throw usageError(
      `--duration ${formatDuration(duration)} with --rate ${rate} makes ${calls} calls, but at most ${CALLS_MAX} can be checked: lower one of them`,
    );
  }
  const credentials = await readCredentials(flags);
  const { tls, token } = credentials;
  const [first = "", ...others] = resolveEndpoints(flags.endpoints, tls !== undefined).endpoints;
  const endpoints = [first, ...others] as const;
  const statuses = await Promise.all(
    endpoints.map((each) =>
      fetchStatus(each, { ...credentials, endpoints }, Math.min(STATUS_MS, flags.timeout)),
    ),
  );
  for (const line of formatNotice(flags, endpoints.length)) printNote(line);

  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  // A second signal terminates the process.
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, interrupt);
  const startedAt = performance.now();
  const { verify } = await import("./verify/run.ts");
  const { findingLines, progressLine } = await import("./verify/report.ts");
  try {
    const { findings, calls: made } = await verify({
      endpoints,
      tls,
      token,
      timeoutMs: flags.timeout,
      callsPerSecond: rate,
      leases: flags.leases,
      clockLimitMs: flags.clockLimit,
      // Rust tsoracle has no status method.
      isRust: statuses.every(({ type }) => type !== "responded"),
      durationMs: duration,
      signal: stop.signal,
      onProgress: (...soFar) => printNote(progressLine(...soFar)),
    });
    const named = (wanted: string): readonly string[] =>
      findings.filter(({ result }) => result === wanted).map(({ name }) => name);
    const broken = named("broken");
    const unchecked = named("unchecked");
    const report = {
      holds: broken.length === 0 && unchecked.length === 0,
      interrupted: stop.signal.aborted,
      elapsedMs: Math.round(performance.now() - startedAt),
      calls: made,
      endpoints,
      promises: findings,
    };
    await print(flags, report, findingLines(findings));
    if (broken.length > 0) throw new ExitError(EXIT.failed, `broken: ${broken.join(", ")}`);
    if (unchecked.length > 0) {
      throw new ExitError(EXIT.notApplied, `could not be checked: ${unchecked.join(", ")}`);
    }
  } catch (error) {
    throw error instanceof OracleError
      ? new ExitError(exitCodeOfCall(error), `${error.message}${tokenHint(error.code)}`)
      : error;
  } finally {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.off(signal, interrupt);
  }
}

/** Describes the load that the run generates and the state that it leaves behind. */
function formatNotice({ rate, duration, leases }: VerifyFlags, nodes: number): readonly string[] {
  return [
    `sending about ${rate} calls per second to ${nodes === 1 ? "one node" : `${nodes} nodes`} for ${formatDuration(duration)}`,
    "the sequences tsoracle-verify/1 to tsoracle-verify/8 remain afterwards; every run reuses them",
    ...(leases
      ? [
          "leases are acquired one at a time with the minimum TTL and released immediately (--no-leases disables this)",
        ]
      : []),
  ];
}
