/**
 * `tsoracle bench` against a real server: a report whose counts are those of the server, and a code
 * for a script.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { reservePort } from "../../support/processes/ports.ts";
import { Processes, type Server } from "../../support/processes/server-process.ts";

const processes = new Processes();
let server: Server;
beforeAll(async () => {
  server = await processes.serve(processes.directory(), ["--log", "warn"]);
});
afterAll(() => processes.end());

/** The fields that `bench --json` prints. */
interface Report {
  readonly calls: number;
  readonly values: number;
  readonly elapsedMs: number;
  readonly callsPerSecond: number;
  readonly valuesPerSecond: number;
  readonly latency?: Readonly<Record<string, number>>;
  readonly unmeasured: { readonly calls: number; readonly values: number };
  readonly errors: Readonly<Record<string, number>>;
}

const SHORT = ["--duration", "500ms", "--warmup", "200ms", "--callers", "8"] as const;
/** A flush on a busy machine can take longer than a short run. */
const DURABLE = ["--duration", "4s", "--warmup", "200ms", "--callers", "8"] as const;

async function benched(args: readonly string[], code = 0): Promise<Report> {
  const ended = await processes.run(["bench", "--json", ...args]);
  expect(ended.code, ended.stderr).toBe(code);
  expect(ended.stdout).toMatch(/^\{.*\}\n$/);
  return JSON.parse(ended.stdout);
}

/** What the sequence gives next: as many values as were ever taken. */
async function taken(key: string): Promise<number> {
  const { stdout, code } = await processes.run(["seq", "peek", key, "--endpoints", server.address]);
  return code === 0 ? Number(stdout) : 0;
}

describe.concurrent("bench", () => {
  test("ts prints JSON with every field and consistent counts", async () => {
    const report = await benched([...SHORT, "--endpoints", server.address]);
    expect(report).toEqual({
      command: `tsoracle bench --endpoints ${server.address} --mode ts --callers 8 --duration 500ms --warmup 200ms --timeout 5s --json`,
      version: expect.stringMatching(/^\d+\.\d+\.\d+/),
      node: process.version,
      os: expect.stringContaining(process.arch),
      cpus: { count: expect.any(Number), model: expect.any(String) },
      endpoints: [server.address],
      mode: "ts",
      callers: 8,
      durationMs: 500,
      warmupMs: 200,
      timeoutMs: 5_000,
      succeeded: true,
      interrupted: false,
      elapsedMs: expect.any(Number),
      calls: expect.any(Number),
      values: report.calls,
      callsPerSecond: expect.any(Number),
      valuesPerSecond: report.callsPerSecond,
      latency: {
        p50Us: expect.any(Number),
        p90Us: expect.any(Number),
        p99Us: expect.any(Number),
        p999Us: expect.any(Number),
        maxUs: expect.any(Number),
      },
      unmeasured: { calls: expect.any(Number), values: report.unmeasured.calls },
      errors: {},
    });
    expect(report.calls).toBeGreaterThan(0);
    expect(report.elapsedMs).toBeGreaterThanOrEqual(500);
    const rate = report.calls / (report.elapsedMs / 1_000);
    expect(report.callsPerSecond / rate).toBeCloseTo(1, 1);
    const { p50Us = 0, p90Us = 0, p99Us = 0, p999Us = 0, maxUs = 0 } = report.latency ?? {};
    expect([p50Us, p90Us, p99Us, p999Us, maxUs]).toEqual(
      [p50Us, p90Us, p99Us, p999Us, maxUs].toSorted((a, b) => a - b),
    );
    expect(p50Us, "microseconds: callers that ask one after the other").toBeGreaterThan(1);
    expect(p50Us * report.calls, "no more than all callers had").toBeLessThan(
      2 * 8 * report.elapsedMs * 1_000,
    );
  });

  test("batch requests --batch values in each call", async () => {
    const report = await benched([
      ...SHORT,
      "--mode",
      "batch",
      "--batch",
      "7",
      "--endpoints",
      server.address,
    ]);
    expect(report).toMatchObject({ mode: "batch", batch: 7, values: report.calls * 7, errors: {} });
    expect(report.unmeasured.values).toBe(report.unmeasured.calls * 7);
    expect(report.calls).toBeGreaterThan(0);
  });

  test("seq reports every granted value if there are no errors", async () => {
    for (const [key, args] of [
      ["bench/own", ["--key", "bench/own"]],
      ["tsoracle-bench", []],
    ] as const) {
      const report = await benched([
        ...DURABLE,
        "--mode",
        "seq",
        ...args,
        "--endpoints",
        server.address,
      ]);
      expect(report).toMatchObject({ mode: "seq", key, errors: {} });
      expect(report.calls).toBeGreaterThan(0);
      expect(report.unmeasured.calls).toBeGreaterThan(0);
      expect(await taken(key)).toBe(report.values + report.unmeasured.values);
    }
  });

  test("seq survives a server crash, and counts the unknown outcomes by error code", async () => {
    const directory = processes.directory();
    const first = await processes.serve(directory, [
      "--listen",
      `127.0.0.1:${await reservePort()}`,
    ]);
    const bench = processes.start([
      "bench",
      "--json",
      "--mode",
      "seq",
      "--duration",
      "1d",
      "--warmup",
      "0s",
      "--endpoints",
      first.address,
    ]);
    await bench.until("calls succeeded", () => / [1-9][\d,]* calls\/s/.exec(bench.stderr)?.[0]);
    await first.kill();
    await bench.until("calls failed", () => /errors [1-9]/.exec(bench.stderr)?.[0]);
    const again = processes.start(["--listen", first.address, "--state-dir", directory]);
    await again.serving();
    const from = bench.stderr.length;
    await bench.until(
      "calls succeeded again",
      () => / [1-9][\d,]* calls\/s/.exec(bench.stderr.slice(from))?.[0],
    );
    bench.signal("SIGINT");
    const { code, stdout } = await bench.ended;
    const report: Report = JSON.parse(stdout);
    expect(code).toBe(0);
    const { TSO_OUTCOME_UNKNOWN: unknown = 0 } = report.errors;
    expect(unknown).toBeGreaterThan(0);
    const { stdout: next } = await processes.run([
      "seq",
      "peek",
      "tsoracle-bench",
      "--endpoints",
      first.address,
    ]);
    const known = report.values + report.unmeasured.values;
    expect(Number(next)).toBeGreaterThanOrEqual(known);
    expect(Number(next)).toBeLessThanOrEqual(known + unknown);
    await again.stop();
  });

  test("without --json, prints a report on stdout and progress every second on stderr", async () => {
    const { code, stdout, stderr } = await processes.run([
      "bench",
      "--duration",
      "2s",
      "--warmup",
      "1s",
      "--endpoints",
      server.address,
    ]);
    expect(code).toBe(0);
    expect(stdout.split("\n")).toEqual([
      `tsoracle bench --endpoints ${server.address} --mode ts --callers 64 --duration 2s --warmup 1s --timeout 5s`,
      expect.stringMatching(/^versions {6}tsoracle \S+, node v/),
      expect.stringMatching(/^machine {7}.* \d+ x /),
      `endpoints     ${server.address}`,
      expect.stringMatching(/^measured {6}\d+\.\d\d s$/),
      expect.stringMatching(/^calls {9}[\d,]+, [\d,]+\/s$/),
      expect.stringMatching(/^values {8}[\d,]+, [\d,]+\/s$/),
      expect.stringMatching(
        /^latency {7}p50 [\d.]+ [mµ]s {2}p90 .* {2}p99 .* {2}p999 .* {2}max [\d.]+ [mµ]s$/,
      ),
      expect.stringMatching(/^not measured {2}[\d,]+ calls, [\d,]+ values: /),
      "errors        none",
      "",
    ]);
    const lines = stderr.slice(0, -1).split("\n");
    expect(lines.length).toBeGreaterThanOrEqual(2);
    for (const line of lines) {
      expect(line).toMatch(
        /^\d+ s (warm-up|measured|ending) {2}[\d,]+ calls\/s {2}errors 0( {2}p50 .* {2}p99 .* {2}p999 .* [mµ]s)?$/,
      );
    }
  });

  test("SIGINT ends the run early, with a partial report", async () => {
    const bench = processes.start([
      "bench",
      "--duration",
      "1d",
      "--warmup",
      "0s",
      "--endpoints",
      server.address,
    ]);
    await bench.until("it measured", () => /measured/.exec(bench.stderr)?.[0]);
    bench.signal("SIGINT");
    const { code, stdout } = await bench.ended;
    expect(code).toBe(0);
    expect(stdout).toMatch(/^measured .*, ended early by SIGINT$/m);
    expect(stdout).toMatch(/^calls {9}[1-9][\d,]*, [1-9]/m);
  });

  test("after SIGINT in the warm-up, the report says that nothing was measured", async () => {
    const bench = processes.start([
      "bench",
      "--json",
      "--warmup",
      "1h",
      "--endpoints",
      server.address,
    ]);
    await bench.until("it ran", () => /warm-up/.exec(bench.stderr)?.[0]);
    bench.signal("SIGINT");
    const { code, stdout } = await bench.ended;
    const report: Report = JSON.parse(stdout);
    expect({ code, report }).toMatchObject({
      code: 0,
      report: { interrupted: true, succeeded: true, calls: 0, elapsedMs: 0, callsPerSecond: 0 },
    });
    expect(report.unmeasured.calls).toBeGreaterThan(0);
    expect(report).not.toHaveProperty("latency");
  });

  test("exits with 3 if no call succeeds, counts the errors, and backs off between calls", async () => {
    const args = [
      "--callers",
      "4",
      "--duration",
      "1s",
      "--warmup",
      "0s",
      "--timeout",
      "100ms",
      "--endpoints",
      "127.0.0.1:1",
    ];
    const report = await benched(args, 3);
    expect(report).toMatchObject({
      succeeded: false,
      calls: 0,
      values: 0,
      errors: { TSO_DEADLINE: expect.any(Number) },
    });
    expect(report.errors["TSO_DEADLINE"]).toBeGreaterThanOrEqual(4);
    expect(
      report.errors["TSO_DEADLINE"],
      "each took its timeout, and the wait after it",
    ).toBeLessThanOrEqual(4 * 7);
    const { code, stdout, stderr } = await processes.run(["bench", ...args]);
    expect(code).toBe(3);
    expect(stdout).toMatch(/\nerrors\n {2}TSO_DEADLINE \d+\nNO CALL SUCCEEDED\n$/);
    expect(stderr).toMatch(/^error: no call succeeded: TSO_DEADLINE: .*127\.0\.0\.1:1/m);
  });

  test("waits for the calls in flight at the end, counts their failures, and exits with 3", async () => {
    const report = await benched(
      [
        "--callers",
        "2",
        "--duration",
        "100ms",
        "--warmup",
        "0s",
        "--timeout",
        "1s",
        "--endpoints",
        "127.0.0.1:1",
      ],
      3,
    );
    expect(report.errors).toEqual({ TSO_DEADLINE: 2 });
  });

  test("refusals that are the same for every caller are counted, and each caller waits after one", async () => {
    const small = await processes.serve(processes.directory(), ["--max-seq-keys", "1"]);
    await processes.run(["seq", "next", "a", "--endpoints", small.address]);
    const args = [
      "--mode",
      "seq",
      "--key",
      "bench",
      "--callers",
      "2",
      "--duration",
      "1s",
      "--warmup",
      "0s",
      "--endpoints",
      small.address,
    ];
    const { errors } = await benched(args, 3);
    expect(Object.keys(errors)).toEqual(["TSO_LIMIT_REACHED"]);
    expect(errors["TSO_LIMIT_REACHED"]).toBeLessThanOrEqual(2 * 12);
    await small.stop();
  });

  test("exits immediately with 2 if the server refuses the key", async () => {
    const args = [
      "bench",
      "--mode",
      "seq",
      "--key",
      "bench".padEnd(129, "x"),
      "--duration",
      "1d",
      "--endpoints",
      server.address,
    ];
    expect(await processes.run(args)).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining("invalid sequence key"),
    });
  });
});
