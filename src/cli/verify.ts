/**
 * `tsoracle verify`: checks that a running deployment keeps the promises of `tsoracle.v1`, beside
 * its production traffic. `src/verify` does the work. It is loaded only when the command runs,
 * because it needs the checkers.
 */
import { type Command, Option } from "commander";
import { OracleError } from "../base/errors.ts";
import { EXIT, ExitError, usageError } from "../base/exit-codes.ts";
import { resolveEndpoints } from "../net/endpoint.ts";
import { exitCodeOfCall } from "./io/exit-codes.ts";
import { print } from "./io/print.ts";
import { formatDuration, parseDurationBetween, parseWhole } from "./options/values.ts";
import { addConnectionOptions, type ConnectionFlags, readClientTls } from "./remote/connection.ts";
import { fetchStatus } from "./remote/leader-calls.ts";

const HELP = `
Each promise has a line with its result and what this is based on:
  ok         it held for all that was asked
  BROKEN     it did not; the line says where
  unchecked  there were too few answers to tell
  -          the servers do not offer it, or it was left out

Exit codes:
  0  every promise holds
  1  one is broken
  3  none is broken, but some could not be checked

Run it while the deployment works as usual: it asks a little, and for long.
SIGINT ends it early, with what it has found so far.`;

/** All are judged together at the end, which takes up to 3 KB of memory for each. */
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
    .description("check that a running deployment keeps its promises")
    .addOption(
      new Option("--duration <time>", "how long to check")
        .argParser(parseDurationBetween("1s", "1d"))
        .default(30_000, "30s"),
    )
    .addOption(
      new Option("--rate <n>", "calls a second, about")
        .argParser(parseWhole(1, 1_000))
        .default(100),
    )
    .option("--no-leases", "acquire no leases")
    .addOption(
      new Option("--clock-limit <time>", "how far timestamps may be from this machine's clock")
        .argParser(parseDurationBetween("10ms", "1d"))
        .default(360_000, "6m"),
    )
    .addHelpText("after", HELP)
    .action(run);
}

async function run(flags: VerifyFlags): Promise<void> {
  const { duration, rate } = flags;
  const calls = (duration / 1_000) * rate;
  if (calls > CALLS_MAX)
    throw usageError(
      `--duration ${formatDuration(duration)} with --rate ${rate} makes ${calls} calls, and at most ${CALLS_MAX} can be checked: lower one of them`,
    );
  const tls = await readClientTls(flags);
  const [first = "", ...others] = resolveEndpoints(flags.endpoints, tls !== undefined).endpoints;
  const endpoints = [first, ...others] as const;
  const statuses = await Promise.all(
    endpoints.map((each) => fetchStatus(each, tls, Math.min(STATUS_MS, flags.timeout))),
  );
  process.stderr.write(noticeOf(flags, endpoints.length));

  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  // a second one ends the process
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, interrupt);
  const startedAt = performance.now();
  const { verify } = await import("../verify/run.ts");
  const { findingLines, progressLine } = await import("../verify/report.ts");
  try {
    const { findings, calls: made } = await verify({
      endpoints,
      tls,
      timeoutMs: flags.timeout,
      callsPerSecond: rate,
      leases: flags.leases,
      clockLimitMs: flags.clockLimit,
      // this project's servers alone have a status
      isOriginal: statuses.every(({ type }) => type !== "responded"),
      durationMs: duration,
      signal: stop.signal,
      onProgress: (...soFar) => process.stderr.write(`${progressLine(...soFar)}\n`),
    });
    const named = (wanted: string): readonly string[] =>
      findings.filter(({ result }) => result === wanted).map(({ name }) => name);
    const [broken, unchecked] = [named("broken"), named("unchecked")];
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
    if (unchecked.length > 0)
      throw new ExitError(EXIT.notApplied, `could not be checked: ${unchecked.join(", ")}`);
  } catch (error) {
    throw error instanceof OracleError
      ? new ExitError(exitCodeOfCall(error), error.message)
      : error;
  } finally {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.off(signal, interrupt);
  }
}

/** What the run does, and what it leaves behind. */
function noticeOf({ rate, duration, leases }: VerifyFlags, nodes: number): string {
  return [
    `asks ${nodes === 1 ? "one node" : `${nodes} nodes`} about ${rate} times a second for ${formatDuration(duration)}`,
    "leaves behind: the sequences tsoracle-verify/1 to tsoracle-verify/8, the same for every run",
    ...(leases
      ? [
          "takes leases: one at a time, as short as the server allows, each released at once (--no-leases: none)",
        ]
      : []),
    "",
  ].join("\n");
}
