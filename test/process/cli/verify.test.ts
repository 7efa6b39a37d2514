/** `tsoracle verify` on real servers, and in front of them what no correct server does. */
import { status } from "@grpc/grpc-js";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { NODES, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { type Ended, Processes, type Server } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";
import { type Alterations, AlteringProxy } from "../../support/wire/altering-proxy.ts";
import { originalNode } from "./original-node.ts";

interface Report {
  readonly holds: boolean;
  readonly interrupted: boolean;
  readonly promises: readonly {
    readonly name: string;
    readonly result: string;
    readonly evidence: string;
    readonly violations: readonly string[];
  }[];
}

const PROMISES = [
  ...["order", "leaders", "sequences", "batches", "leases"],
  ...["frontier", "answers", "nodes", "clock"],
];
const processes = new Processes();
let server: Server;
let proxy: AlteringProxy | undefined;
beforeAll(async () => {
  server = await processes.serve(processes.directory());
});
afterEach(() => proxy?.close());
afterAll(() => processes.end());

const verify = (endpoints: string, ...args: readonly string[]): Promise<Ended> =>
  processes.run(["verify", "--endpoints", endpoints, "--duration", "2s", ...args]);

async function reported(endpoints: string, ...args: readonly string[]) {
  const { code, stdout, stderr } = await verify(endpoints, "--json", ...args);
  const report: Report = JSON.parse(stdout || `{"nothing": ${JSON.stringify(stderr)}}`);
  const results = Object.fromEntries(report.promises.map(({ name, result }) => [name, result]));
  return { code, stderr, report, results, text: JSON.stringify(report, undefined, 1) };
}

const all = (result: string, but: Readonly<Record<string, string>> = {}) => ({
  ...Object.fromEntries(PROMISES.map((name) => [name, result])),
  ...but,
});

test("reports that a correct server keeps every guarantee, and exits with 0", async () => {
  const { code, stdout, stderr } = await verify(server.address);
  expect({ code, stderr }).toEqual({
    code: 0,
    stderr: expect.stringMatching(
      /^sending about 100 calls per second to one node .*\nthe sequences tsoracle-verify\/1 to .*\/8 remain.*\nleases are acquired /,
    ),
  });
  const lines = stdout.trimEnd().split("\n");
  expect(lines.map((line) => line.split(/ +/).slice(0, 2))).toEqual(
    PROMISES.map((name) => ["ok", name]),
  );
  expect(lines[0]).toMatch(/timestamps in \d+ calls .* over \d+ connections? of \d process/);
});

test("two concurrent runs report no false gap, and use the same eight sequences", async () => {
  const runs = await Promise.all([reported(server.address), reported(server.address)]);
  for (const { code, results, text } of runs) {
    expect({ code, results }, text).toEqual({ code: 0, results: all("holds") });
  }
  expect(runs[0].text).toContain("attributed to other runs of this command");
  const { stdout } = await processes.run(["seq", "list", "--endpoints", server.address]);
  expect(stdout.match(/^\S+/gm)).toEqual(
    [1, 2, 3, 4, 5, 6, 7, 8].map((number) => `tsoracle-verify/${number}`),
  );
});

test("SIGINT ends it early, with what it found, and with its lease released", async () => {
  const live = new Set<bigint>();
  let isWaiting = false;
  proxy = await AlteringProxy.open(server.address, {
    acquireLease: async (request, ask) => {
      const lease = await ask(request);
      live.add(lease.leaseId);
      return lease;
    },
    renewLease: async (request, ask) => {
      if (live.size > 0) isWaiting = true;
      await until("it was interrupted", () => !live.has(request.leaseId) || stopped || undefined);
      return ask(request);
    },
    releaseLease: async (request, ask) => {
      live.delete(request.leaseId);
      return ask(request);
    },
  });
  let stopped = false;
  const args = ["verify", "--json", "--duration", "30m", "--endpoints", proxy.address];
  const running = processes.start(args);
  await until("it has a lease", () => isWaiting || undefined);
  running.signal("SIGINT");
  stopped = true;
  const { code, stdout } = await running.ended;
  expect(JSON.parse(stdout)).toMatchObject({ interrupted: true });
  expect([0, 3]).toContain(code); // too few answers for some promise
  expect([...live]).toEqual([]);
});

test("--no-leases requests no lease", async () => {
  proxy = await AlteringProxy.open(server.address);
  const { code, results } = await reported(proxy.address, "--no-leases");
  expect({ code, results }).toEqual({ code: 0, results: all("holds", { leases: "absent" }) });
  expect([...proxy.calls.keys()].filter((method) => method.endsWith("Lease"))).toEqual([]);
});

describe("Rust tsoracle", () => {
  test("keeps every guarantee", async () => {
    proxy = await AlteringProxy.open(server.address, originalNode());
    const { code, results, text } = await reported(proxy.address);
    expect({ code, results }, text).toEqual({ code: 0, results: all("holds") });
  });

  test("passes although leases have moved its timestamps an hour ahead of its clock", async () => {
    proxy = await AlteringProxy.open(server.address, originalNode({ aheadMs: 3_600_000n }));
    const { code, results, text } = await reported(proxy.address);
    expect({ code, results }, text).toEqual({ code: 0, results: all("holds") });
    expect(text).toMatch(/3\d{3}\.\d s ahead of .* clock; the server's own clock was \d+ ms off/);
  });
});

test("a server without sequences and leases keeps what it promises", async () => {
  const refuse = (): never => {
    throw Object.assign(new Error("x"), {
      code: status.UNIMPLEMENTED,
      details: "not supported by this consensus driver",
    });
  };
  const unsupported = async () => refuse();
  proxy = await AlteringProxy.open(server.address, {
    getSeq: unsupported,
    getSeqBatch: unsupported,
    acquireLease: unsupported,
    // of tsoracle in Rust: ahead of the timestamps while there is any lease
    getCurrentMaxSafe: async (request, ask) => {
      const answer = await ask(request);
      return { ...answer, maxSafePhysicalMs: answer.maxSafePhysicalMs + 2_000n };
    },
  });
  const { code, results, text } = await reported(proxy.address);
  expect({ code, results }, text).toEqual({
    code: 0,
    results: all("holds", { sequences: "absent", batches: "absent", leases: "absent" }),
  });
});

test("reports an unreachable node and exits with 3, even if it is the only one", async () => {
  const { code, results, text } = await reported(`${server.address},127.0.0.1:1`);
  expect({ code, results }).toEqual({ code: 3, results: all("holds", { nodes: "unchecked" }) });
  expect(text).toContain("127.0.0.1:1: No connection established: connect ECONNREFUSED");
  expect(await verify("127.0.0.1:1")).toMatchObject({
    code: 3,
    stdout: "",
    stderr: expect.stringMatching(/\nerror: TSO_NO_LEADER: 127\.0\.0\.1:1: .*ECONNREFUSED/),
  });
});

test("reports no violation while the leader is killed and restarted", async () => {
  const cluster = await OracleCluster.start();
  try {
    await cluster.waitForCatchUp();
    const endpoints = cluster.endpoints.join(",");
    const running = processes.start([
      ...["verify", "--json", "--duration", "10m", "--timeout", "1s", "--endpoints", endpoints],
    ]);
    const rounds = (): number => running.stderr.match(/calls so far/g)?.length ?? 0;
    await running.until("it makes calls", () => rounds() > 0 || undefined);
    const leader = (await cluster.leader()) ?? NODES[0];
    cluster.signal(leader, "SIGKILL");
    await cluster.ended(leader);
    cluster.restart(leader);
    await cluster.waitForCatchUp();
    const before = rounds();
    await running.until("it has asked every node again", () => rounds() > before || undefined);
    running.signal("SIGINT");
    const { code, stdout } = await running.ended;
    const report: Report = JSON.parse(stdout);
    expect({ code, promises: report.promises }, stdout).toMatchObject({
      code: 0,
      promises: PROMISES.map((name) => ({ name, result: "holds" })),
    });
    expect(stdout).toContain("1 change of leader during the run");
    expect(stdout).toContain("refers to");
  } finally {
    await cluster.end();
  }
});

describe("detects an incorrect server, and exits with 1", () => {
  let asked = 0;
  /** Calls `now` every third time, and returns what it returns. */
  const sometimes = <T>(now: () => T): T | undefined => (++asked % 3 === 0 ? now() : undefined);
  const notLeader = { code: status.FAILED_PRECONDITION, details: "not leader" };
  let last: { readonly physicalMs: bigint; readonly logicalStart: number } | undefined;
  let frontier = 0n;

  const planted: readonly (readonly [
    name: string,
    what: string,
    alterations: Alterations,
    violation: RegExp,
  ])[] = [
    [
      "order",
      "timestamps are answered again",
      {
        getTs: async (request, ask) => {
          const answer = await ask(request);
          if (request.count > 1) return answer;
          const repeated = sometimes(() => last);
          last ??= answer;
          return { ...answer, ...repeated };
        },
      },
      /granted twice: \d+ by 127/,
    ],
    [
      "leaders",
      "an earlier leader answers",
      {
        getTs: async (request, ask) => {
          const answer = await ask(request);
          return { ...answer, epochLo: sometimes(() => 0n) ?? answer.epochLo };
        },
      },
      /answered in epoch 0 to a request sent .* ms after/,
    ],
    [
      "sequences",
      "a call is repeated, so its first values are lost",
      {
        getSeq: async (request, ask) => {
          if (request.count > 1) await sometimes(() => ask(request));
          return ask(request);
        },
      },
      /blocks? of \d+ values allocated for this run and never returned/,
    ],
    [
      "sequences",
      "a value is skipped",
      {
        getSeq: async (request, ask) => {
          if (request.count > 1) await sometimes(() => ask({ ...request, count: 1 }));
          return ask(request);
        },
      },
      /: \d+ skipped/,
    ],
    [
      "sequences",
      "values are answered twice",
      {
        getSeq: async (request, ask) => {
          const answer = await ask(request);
          const start = sometimes(() => answer.start - 1n) ?? answer.start;
          return { ...answer, start };
        },
      },
      /some values were granted twice/,
    ],
    [
      "batches",
      "a refused batch takes its first block",
      {
        getSeqBatch: async (request, ask) => {
          const [first, second] = request.entries;
          if (first !== undefined && second?.count === 0) await ask({ entries: [first] });
          return ask(request);
        },
      },
      /a batch was applied only partly/,
    ],
    [
      "leases",
      "a renewal lowers the bound",
      {
        renewLease: async (request, ask) => {
          const answer = await ask(request);
          return { ...answer, tsUpperBound: answer.tsUpperBound - 60_000n };
        },
      },
      /the bound of a lease was lowered/,
    ],
    [
      "frontier",
      "an old answer comes late",
      {
        getSafeFrontier: async (request, ask) => {
          const answer = await ask(request);
          const { frontierPhysicalMs } = answer;
          const late = sometimes(() => frontier) ?? frontierPhysicalMs;
          if (frontier === 0n) frontier = frontierPhysicalMs - 1n;
          return { ...answer, frontierPhysicalMs: late === 0n ? frontierPhysicalMs : late };
        },
      },
      /the safe frontier went down/,
    ],
    [
      "answers",
      "another status refuses a wrong request",
      {
        getTs: async (request, ask) => {
          if (request.count === 0) throw Object.assign(new Error("x"), { code: status.INTERNAL });
          return ask(request);
        },
      },
      /answered GetTs \{"count":0\} with INTERNAL instead of INVALID_ARGUMENT/,
    ],
    [
      "nodes",
      "a node refuses without the trailer",
      {
        getSeq: async (request, ask) => {
          if (request.count > 1) throw Object.assign(new Error("x"), notLeader);
          return ask(request);
        },
      },
      /refused getSeq as "not leader" without the leader-hint trailer/,
    ],
    [
      "clock",
      "the clock is an hour ahead",
      {
        getTs: async (request, ask) => {
          const answer = await ask(request);
          return { ...answer, physicalMs: answer.physicalMs + 3_600_000n };
        },
        acquireLease: async (request, ask) => {
          const answer = await ask(request);
          const tsUpperBound = answer.tsUpperBound + 3_600_000n;
          return { ...answer, tsUpperBound, expiresAtMs: answer.expiresAtMs + 3_600_000n };
        },
      },
      /up to 3\d{3}\.\d s ahead of .* own clock was 3\d{3}\.\d s off, and the limit is 360\.0 s/,
    ],
  ];
  test.each(planted)("%s: %s", async (name, _, alterations, violation) => {
    proxy = await AlteringProxy.open(server.address, alterations);
    const { code, report, text } = await reported(proxy.address, "--rate", "300");
    const found = report.promises.find((promise) => promise.name === name);
    expect({ code, result: found?.result }, text).toEqual({ code: 1, result: "broken" });
    expect(found?.violations.join("\n")).toMatch(violation);
  });
});
