/** The output of `tsoracle bench`: a progress line on stderr, and the report on stdout. */

import { arch, cpus, release, type } from "node:os";
import type { RecordableHistogram } from "node:perf_hooks";
import { quoteForShell } from "../../lib/base/shell.ts";
import { VERSION } from "../../lib/base/version.ts";
import { formatCount } from "../../lib/platform/format.ts";
import { formatDuration } from "../options/values.ts";
import type { BenchFlags, Load } from "./load.ts";

/** Prints a line every second on stderr, with the rate and latencies since the last line. */
export class ProgressLine {
  readonly #load: Load;
  readonly #timer: NodeJS.Timeout;
  readonly #startedAt = performance.now();
  #writtenAt = performance.now();

  constructor(load: Load) {
    this.#load = load;
    this.#timer = setInterval(() => this.#write(), 1_000);
  }

  end(): void {
    clearInterval(this.#timer);
    if (process.stderr.isTTY && this.#writtenAt > this.#startedAt) process.stderr.write("\n");
  }

  #write(): void {
    const { recent, errors, phase } = this.#load;
    const now = performance.now();
    const perSecond = recent.count / ((now - this.#writtenAt) / 1_000);
    const latencies = ([50, 99, 99.9] as const).map(
      (each) => `p${String(each).replace(".", "")} ${formatMicroseconds(recent.percentile(each))}`,
    );
    const line = [
      `${Math.round((now - this.#startedAt) / 1_000)} s ${phase}`,
      `${formatCount(perSecond)} calls/s`,
      `errors ${formatCount(sum(errors.values()))}`,
      ...(recent.count === 0 ? [] : latencies),
    ].join("  ");
    const { isTTY, columns } = process.stderr;
    // On a terminal the line is truncated, because a wrapped line cannot be overwritten.
    process.stderr.write(
      isTTY ? `\r${line.slice(0, Math.max(40, columns) - 1)}\u001b[K` : `${line}\n`,
    );
    this.#writtenAt = now;
    recent.reset();
  }
}

/** The output of --json. `batch` and `key` are present only in the modes that use them. */
interface Report {
  /** The command line that repeats this run, with all defaults spelled out. */
  readonly command: string;
  readonly version: string;
  readonly node: string;
  readonly os: string;
  readonly cpus: { readonly count: number; readonly model: string };
  readonly endpoints: readonly string[];
  readonly mode: string;
  readonly batch?: number;
  readonly key?: string;
  readonly callers: number;
  readonly durationMs: number;
  readonly warmupMs: number;
  readonly timeoutMs: number;
  /** Whether any call of the run succeeded, measured or not. */
  readonly succeeded: boolean;
  readonly interrupted: boolean;
  readonly elapsedMs: number;
  readonly calls: number;
  readonly values: number;
  readonly callsPerSecond: number;
  readonly valuesPerSecond: number;
  readonly latency?: {
    readonly p50Us: number;
    readonly p90Us: number;
    readonly p99Us: number;
    readonly p999Us: number;
    readonly maxUs: number;
  };
  readonly unmeasured: { readonly calls: number; readonly values: number };
  readonly errors: Readonly<Record<string, number>>;
}

export function buildReport(
  { measured, unmeasured, errors, elapsedMs }: Load,
  flags: BenchFlags,
  interrupted: boolean,
): Report {
  const { mode, batch, key } = flags;
  const perCall = mode === "batch" ? batch : 1;
  const calls = measured.count;
  const callsPerSecond = elapsedMs === 0 ? 0 : calls / (elapsedMs / 1_000);
  const machine = cpus();
  return {
    command: formatCommand(flags),
    version: VERSION,
    node: process.version,
    os: `${type()} ${release()} ${arch()}`,
    cpus: { count: machine.length, model: machine[0]?.model ?? "unknown" },
    endpoints: flags.endpoints,
    mode,
    ...(mode === "batch" ? { batch } : {}),
    ...(mode === "seq" ? { key } : {}),
    callers: flags.callers,
    durationMs: flags.duration,
    warmupMs: flags.warmup,
    timeoutMs: flags.timeout,
    succeeded: calls + unmeasured > 0,
    interrupted,
    elapsedMs: Math.round(elapsedMs),
    calls,
    values: calls * perCall,
    callsPerSecond: Math.round(callsPerSecond),
    valuesPerSecond: Math.round(callsPerSecond * perCall),
    ...(calls === 0 ? {} : { latency: summariseLatency(measured) }),
    unmeasured: { calls: unmeasured, values: unmeasured * perCall },
    errors: Object.fromEntries([...errors].sort(([, a], [, b]) => b - a)),
  };
}

function summariseLatency(measured: RecordableHistogram): NonNullable<Report["latency"]> {
  const p50Us = measured.percentile(50);
  const p90Us = measured.percentile(90);
  const p99Us = measured.percentile(99);
  const p999Us = measured.percentile(99.9);
  return { p50Us, p90Us, p99Us, p999Us, maxUs: measured.max };
}

function formatCommand(flags: BenchFlags): string {
  const {
    mode,
    batch,
    key,
    callers,
    duration,
    warmup,
    timeout,
    endpoints,
    clientTlsCa,
    clientTlsCert,
    clientTlsKey,
    tokenFile,
    allowTokensWithoutTls,
    json,
  } = flags;
  const words: readonly (readonly [name: string, value: string | number | undefined])[] = [
    ["endpoints", endpoints.join(",")],
    ["mode", mode],
    ["batch", mode === "batch" ? batch : undefined],
    ["key", mode === "seq" ? key : undefined],
    ["callers", callers],
    ["duration", formatDuration(duration)],
    ["warmup", formatDuration(warmup)],
    ["timeout", formatDuration(timeout)],
    ["client-tls-ca", clientTlsCa],
    ["client-tls-cert", clientTlsCert],
    ["client-tls-key", clientTlsKey],
    ["token-file", tokenFile],
  ];
  const given = words.flatMap(([name, value]) =>
    value === undefined ? [] : [`--${name} ${quoteForShell(String(value))}`],
  );
  return [
    "tsoracle bench",
    ...given,
    ...(allowTokensWithoutTls === true ? ["--allow-tokens-without-tls"] : []),
    ...(json === true ? ["--json"] : []),
  ].join(" ");
}

/** Formats the human-readable report. */
export function formatReport(report: Report): readonly string[] {
  const { latency, errors, unmeasured } = report;
  return [
    report.command,
    `versions      tsoracle ${report.version}, node ${report.node}`,
    `machine       ${report.os}, ${report.cpus.count} x ${report.cpus.model}`,
    `endpoints     ${report.endpoints.join(", ")}`,
    `measured      ${(report.elapsedMs / 1_000).toFixed(2)} s${report.interrupted ? ", ended early by SIGINT" : ""}`,
    `calls         ${formatCount(report.calls)}, ${formatCount(report.callsPerSecond)}/s`,
    `values        ${formatCount(report.values)}, ${formatCount(report.valuesPerSecond)}/s`,
    `latency       ${latency === undefined ? "-" : formatLatency(latency)}`,
    `not measured  ${formatCount(unmeasured.calls)} calls, ${formatCount(unmeasured.values)} values: during warm-up, or answered after the end`,
    `errors        ${Object.keys(errors).length === 0 ? "none" : ""}`.trimEnd(),
    ...Object.entries(errors).map(([code, count]) => `  ${code} ${formatCount(count)}`),
    ...(report.succeeded ? [] : ["NO CALL SUCCEEDED"]),
  ];
}

function formatLatency({
  p50Us,
  p90Us,
  p99Us,
  p999Us,
  maxUs,
}: NonNullable<Report["latency"]>): string {
  const all = { p50: p50Us, p90: p90Us, p99: p99Us, p999: p999Us, max: maxUs };
  return Object.entries(all)
    .map(([name, us]) => `${name} ${formatMicroseconds(us)}`)
    .join("  ");
}

function formatMicroseconds(us: number): string {
  return us < 1_000 ? `${us} µs` : `${(us / 1_000).toFixed(2)} ms`;
}

function sum(values: Iterable<number>): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}
