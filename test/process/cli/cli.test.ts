/**
 * The command as its users meet it: what it prints, how it ends, and where its options come from.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server as NetServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { runInProcess } from "../../support/in-process.ts";
import { reservePort } from "../../support/processes/ports.ts";
import {
  type Ended,
  logLines,
  Processes,
  type Server,
  type StartOptions,
} from "../../support/processes/server-process.ts";

const processes = new Processes();
/** For the verbs of all tests. */
let server: Server;
beforeAll(async () => {
  server = await processes.serve(processes.directory(), ["--log", "warn"]);
});
afterAll(() => processes.end());

const { version } = JSON.parse(
  readFileSync(new URL("../../../package.json", import.meta.url), "utf8"),
);

/** Runs a verb against that server, without the cost of a new process. */
const ask = (...args: readonly string[]): Promise<Ended> =>
  runInProcess([...args, "--endpoints", server.address, "--timeout", "60s"]);
const run = (args: readonly string[], options?: StartOptions): Promise<Ended> =>
  processes.run(args, options);

async function linesOf(ending: Promise<Ended>): Promise<readonly string[]> {
  const { code, stdout, stderr } = await ending;
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(stdout.endsWith("\n")).toBe(true);
  return stdout.slice(0, -1).split("\n");
}

/** What a verb printed as JSON: one line. */
async function jsonOf(ending: Promise<Ended>): Promise<unknown> {
  const lines = await linesOf(ending);
  expect(lines).toHaveLength(1);
  return JSON.parse(lines[0] ?? "");
}

/** A refusal: nothing on stdout, the reason on stderr. */
async function refusalOf(
  ending: Promise<Ended>,
): Promise<{ readonly code: number | undefined; readonly reason: string }> {
  const { code, stdout, stderr } = await ending;
  expect(stdout).toBe("");
  expect(stderr).toMatch(/^error: .*\n/);
  return { code, reason: stderr.slice("error: ".length).trimEnd() };
}

describe.concurrent("a server", () => {
  test.each([
    { name: "the bare command", args: [] },
    { name: "serve", args: ["serve"] },
    { name: "serve file", args: ["serve", "file"] },
  ])(
    "$name serves from ./tsoracle-data, and prints its address and nothing else",
    async ({ args }) => {
      const cwd = processes.directory();
      const running = processes.start(args, { cwd, env: { TSORACLE_LISTEN: "127.0.0.1:0" } });
      const address = await running.serving();
      expect(address).toMatch(/^127\.0\.0\.1:\d+$/);
      await linesOf(run(["ts", "--endpoints", address]));
      const { code, stdout } = await running.stop();
      expect({ code, stdout }).toEqual({ code: 0, stdout: `serving on ${address}\n` });
      const again = ["--require-data", "--state-dir", join(cwd, "tsoracle-data")];
      const restarted = processes.start([...again, "--listen", "127.0.0.1:0"]);
      await restarted.serving();
      expect(await restarted.stop()).toMatchObject({ code: 0 });
    },
  );
});

describe.concurrent("client commands", () => {
  test("ts prints one timestamp per line, consecutive within a grant", async () => {
    const [single = ""] = await linesOf(ask("ts"));
    expect(single).toMatch(/^\d{18}$/);
    const lines = await linesOf(ask("ts", "-n", "3"));
    const values = lines.map(BigInt);
    expect(values).toHaveLength(3);
    expect(values[0]).toBeGreaterThan(BigInt(single));
    expect(values.map((value) => value - (values[0] ?? 0n))).toEqual([0n, 1n, 2n]);
    expect(await jsonOf(ask("ts", "--count", "2", "--json"))).toEqual({
      timestamps: [expect.stringMatching(/^\d{18}$/), expect.stringMatching(/^\d{18}$/)],
      epoch: "1",
    });
  });

  test("ts prints more timestamps than fit in one grant", async () => {
    const lines = await linesOf(run(["ts", "-n", "300000", "--endpoints", server.address]));
    expect(lines).toHaveLength(300_000);
    const values = lines.map(BigInt);
    expect(
      values.every((value, index) => index === 0 || value > (values[index - 1] ?? value)),
    ).toBe(true);
  });

  test("decode prints the parts of a timestamp without contacting a server", async () => {
    expect(await linesOf(runInProcess(["decode", "470668800000000123"]))).toEqual([
      "physical ms  1795458984375",
      "time         2026-11-23T18:36:24.375Z",
      "logical      123",
    ]);
    expect(await jsonOf(runInProcess(["decode", "18446744073709551615", "--json"]))).toEqual({
      timestamp: "18446744073709551615",
      physicalMs: 2 ** 46 - 1,
      logical: 2 ** 18 - 1,
      time: "4199-11-24T01:22:57.663Z",
    });
    expect(await linesOf(runInProcess(["decode", "0"]))).toEqual([
      "physical ms  0",
      "time         1970-01-01T00:00:00.000Z",
      "logical      0",
    ]);
  });

  test("seq next prints one value per line, and seq peek allocates nothing", async () => {
    expect(await linesOf(ask("seq", "next", "plain"))).toEqual(["0"]);
    expect(await linesOf(ask("seq", "next", "plain", "-n", "3"))).toEqual(["1", "2", "3"]);
    expect(await jsonOf(ask("seq", "next", "plain", "--count", "2", "--json"))).toEqual({
      key: "plain",
      start: "4",
      count: 2,
      epoch: "1",
    });
    expect(await linesOf(ask("seq", "peek", "plain"))).toEqual(["6"]);
    expect(await jsonOf(ask("seq", "peek", "plain", "--json"))).toEqual({
      key: "plain",
      first: "0",
      next: "6",
    });
  });

  test("64-bit numbers are exact, and are strings in JSON", async () => {
    const first = "18446744073709551600";
    expect(await linesOf(ask("seq", "init", "high", "--first", first))).toEqual([first]);
    expect(await jsonOf(ask("seq", "init", "high", "--first", first, "--json"))).toEqual({
      key: "high",
      first,
      next: first,
    });
    expect(await jsonOf(ask("seq", "next", "high", "--json"))).toMatchObject({ start: first });
    expect(await linesOf(ask("seq", "next", "high", "-n", "2"))).toEqual([
      "18446744073709551601",
      "18446744073709551602",
    ]);
    expect(await jsonOf(ask("seq", "peek", "high", "--json"))).toEqual({
      key: "high",
      first,
      next: "18446744073709551603",
    });
    expect(await refusalOf(ask("seq", "next", "high", "-n", "13"))).toMatchObject({
      code: 3,
      reason: expect.stringContaining("dense counter overflow"),
    });
    const lease = await jsonOf(
      ask("lease", "acquire", "high", "--holder-epoch", "18446744073709551615", "--json"),
    );
    expect(lease).toMatchObject({
      leaseId: expect.stringMatching(/^\d{13}$/),
      tsUpperBound: expect.any(String),
      expiresAtMs: expect.any(String),
    });
  });

  test("seq list prints each key with its first and next value, and accepts a start key and a limit", async () => {
    for (const key of ["list/a", "list/b", "list/ä"]) {
      await linesOf(ask("seq", "init", key, "--first", "7"));
    }
    const all = await linesOf(ask("seq", "list", "--after", "list/"));
    expect(all.filter((line) => line.startsWith("list/"))).toEqual([
      "list/a\t7\t7",
      "list/b\t7\t7",
      "list/ä\t7\t7",
    ]);
    expect(await linesOf(ask("seq", "list", "--after", "list/a", "--limit", "1"))).toEqual([
      "list/b\t7\t7",
    ]);
    expect(await jsonOf(ask("seq", "list", "--after", "list/b", "--limit", "1", "--json"))).toEqual(
      {
        sequences: [{ key: "list/ä", first: "7", next: "7" }],
      },
    );
  });

  test("seq next --first starts a new sequence, and is a floor for an existing one", async () => {
    const next = (first: string) => linesOf(ask("seq", "next", "from 1", "--first", first));
    expect([await next("1"), await next("1")]).toEqual([["1"], ["2"]]);
    const refused = { code: 2, stderr: expect.stringMatching(/ 50\b.* 3\b/) };
    expect(await ask("seq", "next", "from 1", "--first", "50")).toMatchObject(refused);
  });

  test("lease list prints the ID, quoted holder, holder epoch, expiry and state", async () => {
    const holder = "two\tcolumns";
    for (const epoch of ["1", "2"]) {
      await linesOf(ask("lease", "acquire", holder, "--ttl", "5m", "--holder-epoch", epoch));
    }
    const lines = await linesOf(ask("lease", "list"));
    expect(lines.filter((line) => line.includes("columns"))).toEqual([
      expect.stringMatching(/^\d{13}\t"two\\tcolumns"\t1\t\d{13}\tsuperseded$/),
      expect.stringMatching(/^\d{13}\t"two\\tcolumns"\t2\t\d{13}\theld$/),
    ]);
    expect(await jsonOf(ask("lease", "list", "--json"))).toEqual({
      leases: expect.arrayContaining([
        expect.objectContaining({ holder, holderEpoch: "2", ttlMs: "300000", superseded: false }),
      ]),
    });
  });

  test("a lease is acquired, reported as held, renewed and released", async () => {
    const lines = await linesOf(ask("lease", "acquire", "me", "--ttl", "20s"));
    expect(lines).toEqual([
      expect.stringMatching(/^lease id {5}\d{13}$/),
      expect.stringMatching(/^upper bound {2}\d{13} ms$/),
      expect.stringMatching(/^expires at {3}\d{13} ms$/),
    ]);
    const id = lines[0]?.split(/ +/)[2] ?? "";
    const shape = {
      tsUpperBound: expect.stringMatching(/^\d{13}$/),
      expiresAtMs: expect.stringMatching(/^\d{13}$/),
      epoch: "1",
    };
    expect(await refusalOf(ask("lease", "acquire", "me"))).toEqual({
      code: 3,
      reason: expect.stringMatching(`^TSO_LEASE_HELD: .*"me".* ${id}\\b.*--holder-epoch`),
    });
    expect(await jsonOf(ask("lease", "acquire", "you", "--json"))).toEqual({
      leaseId: expect.stringMatching(/^\d{13}$/),
      ...shape,
    });
    expect(await linesOf(ask("lease", "renew", id))).toEqual([
      expect.stringMatching(/^upper bound {2}\d{13} ms$/),
      expect.stringMatching(/^expires at {3}\d{13} ms$/),
    ]);
    expect(await jsonOf(ask("lease", "renew", id, "--json"))).toEqual(shape);
    expect(await linesOf(ask("lease", "release", id))).toEqual([`released ${id}`]);
    expect(
      await jsonOf(ask("lease", "release", id, "--json")),
      "releasing what is not held is no error",
    ).toEqual({ released: id });
  });

  test("frontier and status", async () => {
    const [plain = ""] = await linesOf(ask("frontier"));
    expect(plain).toMatch(/^\d{13}$/);
    expect(await jsonOf(ask("frontier", "--json"))).toEqual({
      frontierPhysicalMs: expect.stringMatching(/^\d{13}$/),
      epoch: "1",
    });
    const ms = expect.stringMatching(/^\d{13}$/);
    const node = {
      endpoint: server.address,
      role: "leader",
      leads: true,
      version,
      serving: true,
      epoch: "1",
      highWaterMs: ms,
      clockMs: ms,
      wallClockMs: ms,
      frontierMs: ms,
      safePointMs: ms,
      sequences: expect.any(Number),
      maxSequences: 10_000,
      leases: expect.any(Number),
      claims: 0,
      maxClaims: 1_000_000,
      uptimeSeconds: expect.any(Number),
      lastFault: "",
    };
    const summary = `ok: ${server.address} serves`;
    for (const json of [["--json"], ["-w", "json"]]) {
      expect(await jsonOf(ask("status", ...json))).toEqual({
        health: "ok",
        summary,
        findings: [],
        nodes: [node],
      });
    }
    const time = String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`;
    expect(await linesOf(ask("status"))).toEqual([
      summary,
      "",
      expect.stringMatching(/^ {3}ENDPOINT {9,10}ROLE {4}SERVES {2}EPOCH {2}HIGH WATER {16}UP$/),
      expect.stringMatching(
        new RegExp(String.raw`^\*  ${server.address}  leader  yes     1      ${time}  \d+[sm]$`),
      ),
    ]);
  });
});

describe.concurrent("exit codes", () => {
  test("--help and --version exit with 0", async () => {
    expect((await linesOf(run(["--help"])))[0]).toMatch(/^Usage: tsoracle/);
    expect(await linesOf(run(["--version"]))).toEqual([version]);
  });

  test.each([
    [["ts", "--cuont", "1"], "--cuont"],
    [["--tls-cert", "no.pem", "--tls-key", "no.pem"], "no.pem"],
  ])("exits with 2: %s", async (args, value) => {
    const refusal = await refusalOf(run(args, { cwd: processes.directory() }));
    expect(refusal).toEqual({ code: 2, reason: expect.stringContaining(value) });
  });

  const TOO_LONG = /invalid sequence key.*\b129 bytes; the default limit is 128/;
  const refusedByServer: readonly (readonly [
    what: string,
    code: number,
    args: readonly string[],
    reason: RegExp,
  ])[] = [
    [
      "a time to live that the server does not give",
      2,
      ["lease", "acquire", "x", "--ttl", "1s"],
      /ttl_ms 1000 outside server bounds \[5000, 300000\]/,
    ],
    ["an empty key", 2, ["seq", "next", ""], /key "" is 0 bytes long, but must be 1 to 1024/],
    ["a key of 129 bytes", 2, ["seq", "next", "x".repeat(129)], TOO_LONG],
    ["a key of 129 bytes that is not taken", 2, ["seq", "peek", "x".repeat(129)], TOO_LONG],
    [
      "a first value for a key of 129 bytes",
      2,
      ["seq", "init", "x".repeat(129), "--first", "7"],
      TOO_LONG,
    ],
    [
      "a key of 65 characters and 130 bytes",
      2,
      ["seq", "next", "ä".repeat(65)],
      /invalid sequence key.*\b130 bytes; the default limit is 128/,
    ],
    [
      "more values than one block may hold",
      2,
      ["seq", "next", "x", "-n", "65537"],
      /count must be between 1 and the maximum/,
    ],
    [
      "an empty holder",
      2,
      ["lease", "acquire", ""],
      /holder is 0 bytes long, but must be 1 to 1024/,
    ],
    [
      "a holder of 129 bytes",
      2,
      ["lease", "acquire", "x".repeat(129)],
      /TSO_INVALID_ARGUMENT: \S+:\d+: lease holder must be 1\.\.=128 bytes, got 129$/,
    ],
    [
      "a sequence that was never used",
      3,
      ["seq", "peek", "never"],
      /unknown sequence: never \(NOT_FOUND\)/,
    ],
    [
      "a lease that is not held",
      3,
      ["lease", "renew", "12"],
      /TSO_LEASE_LOST: \S+:\d+: unknown lease id 12$/,
    ],
  ];
  test.each(refusedByServer)(
    "a refusal by the server or the client (%s) exits with %i",
    async (_, code, args, reason) => {
      const refusal = await refusalOf(runInProcess([...args, "--endpoints", server.address]));
      expect(refusal.reason).toMatch(reason);
      expect(refusal.reason, "one line").not.toContain("\n");
      expect(refusal.code).toBe(code);
    },
  );

  test("exits with 3 for a lower holder epoch, and for a first value that can no longer change", async () => {
    // it must live as long as the next commands take
    await linesOf(ask("lease", "acquire", "epochs", "--holder-epoch", "5", "--ttl", "300s"));
    expect(await refusalOf(ask("lease", "acquire", "epochs", "--holder-epoch", "4"))).toMatchObject(
      {
        code: 3,
        reason: expect.stringMatching(/^TSO_FENCED: .*epoch 4\b.*epoch 5\b/),
      },
    );
    const old = await jsonOf(ask("lease", "acquire", "epochs", "--holder-epoch", "5", "--json"));
    await linesOf(ask("lease", "acquire", "epochs", "--holder-epoch", "6"));
    const { leaseId } = old as { readonly leaseId: string };
    expect(await refusalOf(ask("lease", "renew", leaseId))).toMatchObject({
      code: 3,
      reason: expect.stringContaining("superseded by holder epoch 6"),
    });
    await linesOf(ask("seq", "next", "fixed"));
    expect(await refusalOf(ask("seq", "init", "fixed", "--first", "9"))).toMatchObject({
      code: 3,
      reason: expect.stringContaining("its first value is fixed"),
    });
  });

  test("exits with 3 if no server listens", async () => {
    const free = await reservePort();
    for (const args of [["ts"], ["seq", "next", "a"], ["lease", "acquire", "a"], ["frontier"]]) {
      const refusal = await refusalOf(
        run([...args, "--endpoints", `127.0.0.1:${free}`, "--timeout", "1s"]),
      );
      expect(refusal).toEqual({
        code: 3,
        reason: expect.stringMatching(
          new RegExp(
            `^TSO_DEADLINE: no answer within \\d+ ms; 127.0.0.1:${free}: No connection established.*ECONNREFUSED`,
          ),
        ),
      });
    }
    const refusal = await refusalOf(
      run(["seq", "peek", "a", "--endpoints", `127.0.0.1:${free}`, "--timeout", "200ms"]),
    );
    expect(refusal).toEqual({
      code: 3,
      reason: `cannot connect to 127.0.0.1:${free}, so no request was sent. Is a server running there?`,
    });
  });

  test("exits with 3 if the limit on sequences is reached", async () => {
    const small = await processes.serve(processes.directory(), ["--max-seq-keys", "1"]);
    await linesOf(run(["seq", "next", "a", "--endpoints", small.address]));
    expect(await refusalOf(run(["seq", "next", "b", "--endpoints", small.address]))).toMatchObject({
      code: 3,
      reason: expect.stringContaining("dense key cardinality cap 1 reached"),
    });
    await small.kill();
  });

  test.each([
    ["seq", "next", "a"],
    ["seq", "init", "a", "--first", "5"],
    ["lease", "acquire", "a"],
    ["lease", "renew", "ID"],
    ["lease", "release", "ID"],
  ])("exits with 4 if the server dies while it decides %s %s", async (...args) => {
    const directory = processes.directory();
    // a client with a session sends its request again
    const flags = [...LASTING, "--sessions-max", "0"];
    const dying = await processes.serve(directory, flags, { stalls: true });
    const endpoint = ["--endpoints", dying.address];
    // While there is a lease, the server records its clock: a write then shows no request.
    const needsLease = args.includes("ID");
    const site = needsLease ? "server/before-answer" : "journal/after-write";
    const { leaseId } = (
      needsLease ? await jsonOf(run(["lease", "acquire", "b", "--json", ...endpoint])) : {}
    ) as { readonly leaseId: string };
    await dying.stall(site, needsLease ? "drop" : "stall");
    const asked = processes.start([
      ...args.map((arg) => (arg === "ID" ? leaseId : arg)),
      "--timeout",
      "10s",
      ...endpoint,
    ]);
    await dying.stalled(site);
    await dying.kill();
    const refusal = await refusalOf(asked.ended);
    expect(refusal).toMatchObject({
      code: 4,
      reason: expect.stringMatching(
        /: the outcome is unknown; the request may have taken effect, or may still do so$/,
      ),
    });
    expect(refusal.reason, "says where").toContain(dying.address);
  });

  test("exits with 4 on a timeout while the server decides, and the block is still allocated", async () => {
    const flags = [...LASTING, "--sessions-max", "0"];
    const stalling = await processes.serve(processes.directory(), flags, { stalls: true });
    const endpoint = ["--endpoints", stalling.address];
    await stalling.stall("journal/after-write");
    // The request must have been sent by then, however slow this machine is: more time until it
    // was.
    for (let seconds = 2; ; seconds *= 2) {
      const asked = processes.start(["seq", "next", "a", "--timeout", `${seconds}s`, ...endpoint]);
      const [ending] = await Promise.all([
        asked.ended,
        Promise.race([asked.ended, stalling.stalled("journal/after-write")]),
      ]);
      const refusal = await refusalOf(Promise.resolve(ending));
      if (refusal.code === 3 && refusal.reason.startsWith("TSO_DEADLINE")) continue;
      expect(refusal).toMatchObject({
        code: 4,
        reason: expect.stringMatching(/^TSO_OUTCOME_UNKNOWN: .*no answer within/),
      });
      break;
    }
    await stalling.release("journal/after-write");
    expect(await linesOf(run(["seq", "next", "a", ...endpoint]))).toEqual(["1"]);
    await stalling.kill();
  });

  test("exits with 3 instead of 4 if the unanswered call was for a timestamp", async () => {
    const args = [
      "--window-ahead",
      "1ms",
      "--failover-advance",
      "1ms",
      "--heartbeat-interval",
      "10ms",
    ];
    const dying = await processes.serve(processes.directory(), args, { stalls: true });
    await dying.stall("journal/before-write");
    // the window is used up immediately, and its extension stands still
    await dying.stalled("journal/before-write");
    const asked = processes.start(["ts", "--timeout", "10s", "--endpoints", dying.address]);
    await dying.until("the request came", () =>
      logLines(dying.stderr).find(({ requests }) => Number(requests) > 0),
    );
    await dying.kill();
    expect(await refusalOf(asked.ended)).toMatchObject({
      code: 3,
      reason: expect.stringContaining(dying.address),
    });
  });
});

describe.concurrent("several endpoints", () => {
  test("commands find the endpoint that answers in repeated flags, a list or the environment", async () => {
    const free = `127.0.0.1:${await reservePort()}`;
    const key = "several";
    expect(
      await linesOf(run(["seq", "next", key, "--endpoints", free, "--endpoints", server.address])),
    ).toEqual(["0"]);
    expect(
      await linesOf(run(["seq", "next", key, "--endpoint", `${free},${server.address}`])),
      "one may say --endpoint",
    ).toEqual(["1"]);
    expect(
      await linesOf(
        run(["seq", "next", key], { env: { TSORACLE_ENDPOINTS: `${free},${server.address}` } }),
      ),
    ).toEqual(["2"]);
    const env = { TSORACLE_ENDPOINTS: free };
    expect(
      await linesOf(run(["seq", "next", key, "--endpoints", server.address], { env })),
      "a flag takes its place",
    ).toEqual(["3"]);
    for (const verb of [
      ["ts"],
      ["lease", "acquire", key],
      ["lease", "release", "1"],
      ["frontier"],
    ]) {
      await linesOf(run([...verb, "--endpoints", `${free},${server.address}`]));
    }
  });

  test("the commands that manage sequences also find the leader", async () => {
    const free = `127.0.0.1:${await reservePort()}`;
    const among = ["--endpoints", `${free},${server.address}`];
    expect(await linesOf(run(["seq", "init", "found", "--first", "7", ...among]))).toEqual(["7"]);
    expect(await linesOf(run(["seq", "peek", "found", ...among]))).toEqual(["7"]);
    expect(
      await linesOf(run(["seq", "list", "--after", "foun", "--limit", "1", ...among])),
    ).toEqual(["found\t7\t7"]);
  });

  test("one that never answers leaves time for the others", async () => {
    const silent = createServer();
    const at = await portOf(silent);
    try {
      await linesOf(
        run(["ts", "--timeout", "10s", "--endpoints", `127.0.0.1:${at},${server.address}`]),
      );
    } finally {
      silent.close();
    }
  });
});

/** Nothing is written but for requests, and the clock while there are leases. */
const LASTING = ["--window-ahead", "1h", "--failover-advance", "1h"] as const;

describe.concurrent("where options come from", () => {
  /** What bounds on a lease the server was started with. */
  async function boundsOf(args: readonly string[], options?: StartOptions): Promise<string> {
    const started = await processes.serve(processes.directory(), args, options);
    const { reason } = await refusalOf(
      runInProcess(["lease", "acquire", "x", "--ttl", "1ms", "--endpoints", started.address]),
    );
    await started.stop();
    return /\[(.*)\]/.exec(reason)?.[1] ?? reason;
  }

  function configFile(content: unknown): string {
    const path = join(processes.directory(), "tsoracle.json");
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    return path;
  }

  test("each option comes from its flag, the environment, the file or its default, in that order", async () => {
    const config = configFile({ "lease-ttl-floor": "2s", "lease-ttl-ceiling": "60s", log: "warn" });
    const env = { TSORACLE_LEASE_TTL_FLOOR: "3s" };
    expect(await boundsOf([])).toBe("5000, 300000");
    expect(await boundsOf(["--config", config])).toBe("2000, 60000");
    expect(await boundsOf(["--config", config], { env })).toBe("3000, 60000");
    expect(await boundsOf([], { env: { ...env, TSORACLE_CONFIG: config } })).toBe("3000, 60000");
    expect(await boundsOf(["--config", config, "--lease-ttl-floor", "4s"], { env })).toBe(
      "4000, 60000",
    );
    expect(
      await boundsOf(["--lease-ttl-floor", "5s", "--config", config], { env }),
      "also where the flag says the default",
    ).toBe("5000, 60000");
  });

  test("the file accepts numbers, and booleans for flags without a value", async () => {
    const directory = processes.directory();
    const config = configFile({
      "max-seq-count": 2,
      "require-data": false,
      "no-metrics": true,
      "metrics-listen": "127.0.0.1:1",
      "state-dir": directory,
    });
    const running = processes.start(["--config", config, "--listen", "127.0.0.1:0", "--init"]);
    const endpoint = ["--endpoints", await running.serving()];
    expect(await refusalOf(run(["seq", "next", "a", "-n", "3", ...endpoint]))).toMatchObject({
      code: 2,
    });
    expect(await linesOf(run(["seq", "next", "a", "-n", "2", ...endpoint]))).toEqual(["0", "1"]);
    await running.kill();
  });

  test("client commands also read the environment", async () => {
    expect(
      await linesOf(
        run(["seq", "next", "by-environment"], { env: { TSORACLE_ENDPOINTS: server.address } }),
      ),
    ).toEqual(["0"]);
    const refusal = await refusalOf(
      run(["ts", "--endpoints", server.address], { env: { TSORACLE_TIMEOUT: "3" } }),
    );
    expect(refusal).toMatchObject({ code: 2, reason: expect.stringContaining("TSORACLE_TIMEOUT") });
  });
});

async function portOf(holder: NetServer): Promise<number> {
  await new Promise<void>((resolve) => {
    holder.listen(0, "127.0.0.1", resolve);
  });
  const address = holder.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}
