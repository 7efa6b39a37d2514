/** The checks of `tsoracle verify`, which must report no violation for a correct deployment. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { blockSizes } from "../../../../src/cli/verify/rules/block-sizes.ts";
import { findHistoryViolations } from "../../../../src/cli/verify/rules/check-history.ts";
import {
  BATCH_KEYS,
  type Call,
  type CallOf,
  type Finding,
  type History,
  type PublicMethod,
  SINGLE_KEYS,
} from "../../../../src/cli/verify/rules/history.ts";
import type { Messages, Reply } from "../../../../src/client/connection/transport.ts";
import { LeaderHint } from "../../../../src/lib/gen/tsoracle/v1/tso.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { property } from "../../../support/property.ts";

const NODE = "127.0.0.1:1";
const START_MS = 1_700_000_000_000;
const SIZES = { least: 4_096, own: 5_000 };
const EPOCH = { hi: 0n, lo: 7n };
const LOST: Reply<never> = { type: "lost", sent: true, reason: "transport", details: "broken" };

/** Builds a call that lasts from `from` to `to`, in ms since the start. */
function call<M extends PublicMethod>(
  [from, to]: readonly [number, number],
  method: M,
  request: Messages[M]["request"],
  reply: Reply<Messages[M]["response"]>,
  endpoint = NODE,
): Call {
  const made: CallOf<M> = {
    method,
    endpoint,
    connection: "1.1",
    request,
    reply,
    clockMs: START_MS + from,
    invokedAt: BigInt(Math.round(from * 1e6)),
    respondedAt: BigInt(Math.round(to * 1e6)),
  };
  return made as Call;
}

function answer<T>(value: T): Reply<T> {
  return { type: "answer", value };
}

function refusal(code: number, details = "x", hint?: Uint8Array): Reply<never> {
  return { type: "status", code, details, hint };
}

function findingsOf(calls: readonly Call[], rest: Partial<History> = {}): readonly Finding[] {
  return findHistoryViolations({
    calls,
    isPartial: false,
    endpoints: [NODE],
    blocks: SIZES,
    leases: true,
    clockLimitMs: 10_000,
    isRust: false,
    ...rest,
  });
}

const broken = (findings: readonly Finding[]): readonly string[] =>
  findings.flatMap(({ name, violations }) => violations.map((each) => `${name}: ${each}`));

const ts = (
  times: readonly [number, number],
  physicalMs: number,
  logicalStart = 0,
  epochLo = 7n,
): Call =>
  call(
    times,
    "getTs",
    { count: 1 },
    answer({
      physicalMs: BigInt(START_MS + physicalMs),
      logicalStart,
      count: 1,
      epochHi: 0n,
      epochLo,
    }),
  );

const seq = (times: readonly [number, number], start: number, count = SIZES.own): Call => {
  const request = { key: SINGLE_KEYS[0], count };
  return call(times, "getSeq", request, answer({ ...request, start: BigInt(start), epoch: EPOCH }));
};

const batch = (times: readonly [number, number], starts: readonly number[]): Call => {
  const entries = BATCH_KEYS.map((key) => ({ key, count: SIZES.own }));
  const grants = entries.map((entry, at) => ({ ...entry, start: BigInt(starts[at] ?? 0) }));
  return call(times, "getSeqBatch", { entries }, answer({ grants, epoch: EPOCH }));
};

describe("a correct oracle, with lost answers and another run on the same sequences", () => {
  /** An operation takes effect before its answer, or at any later time if it gets no answer. */
  const operation = fc.record({
    kind: fc.constantFrom("getTs", "getSeq", "getSeqBatch", "getSafeFrontier", "getCurrentMaxSafe"),
    at: fc.integer({ min: 0, max: 500 }),
    before: fc.integer({ min: 1, max: 60 }),
    after: fc.integer({ min: 1, max: 60 }),
    key: fc.constantFrom(...SINGLE_KEYS),
    fate: fc.constantFrom("answered", "answered", "answered", "answered", "lost", "never"),
    isOurs: fc.boolean(),
  });
  const runs = fc.record({ run: fc.bigInt(0n, 1_000n), runsBetween: fc.bigInt(0n, 400n) });

  property(
    "violates no guarantee",
    fc.property(
      fc.array(operation, { minLength: 1, maxLength: 80 }),
      runs,
      (all, { run, runsBetween }) => {
        const blocks = blockSizes(4_096, run);
        const other = blockSizes(4_096, run + 1n + runsBetween).own;
        const next = new Map<string, number>();
        let last = 0;
        let epoch = 1n;
        const calls: Call[] = [];
        const take = (key: string, count: number): bigint => {
          const start = next.get(key) ?? 0;
          next.set(key, start + count);
          return BigInt(start);
        };
        for (const { kind, at, before, after, key, fate, isOurs } of all.toSorted(
          (a, b) => a.at - b.at,
        )) {
          const times = [
            at - before,
            at + (fate === "answered" || kind.includes("Safe") ? after : -before / 2),
          ] as const;
          const count = isOurs ? blocks.own : other;
          if (at % 97 === 0) epoch += 1n;
          const wire = { epoch: { hi: 0n, lo: epoch } };
          const flat = { epochHi: 0n, epochLo: epoch };
          const made = (): Call => {
            switch (kind) {
              case "getTs": {
                if (fate !== "never") last += 1;
                const grant = {
                  physicalMs: BigInt(START_MS),
                  logicalStart: last,
                  count: 1,
                  ...flat,
                };
                return call(times, kind, { count: 1 }, fate === "answered" ? answer(grant) : LOST);
              }
              case "getSeq": {
                const start = fate === "never" ? 0n : take(key, count);
                const reply = fate === "answered" ? answer({ key, count, start, ...wire }) : LOST;
                return call(times, kind, { key, count }, reply);
              }
              case "getSeqBatch": {
                const entries = BATCH_KEYS.map((each) => ({ key: each, count }));
                const grants = entries.map((entry) => ({
                  ...entry,
                  start: fate === "never" ? 0n : take(entry.key, count),
                }));
                const reply = fate === "answered" ? answer({ grants, ...wire }) : LOST;
                return call(times, kind, { entries }, reply);
              }
              case "getSafeFrontier": {
                const frontierPhysicalMs = BigInt(START_MS + last);
                return call(times, kind, {}, answer({ frontierPhysicalMs, ...flat }));
              }
              default: {
                const maxSafePhysicalMs = BigInt(START_MS - 1);
                return call(times, kind, {}, answer({ maxSafePhysicalMs, ...flat }));
              }
            }
          };
          const each = made();
          if (isOurs) calls.push(each);
        }
        expect(broken(findingsOf(calls, { blocks }))).toEqual([]);
      },
    ),
  );
});

describe("reports a violation for", () => {
  const lease = (
    method: "acquireLease" | "renewLease",
    times: readonly [number, number],
    boundMs: number,
    { id = 9n, holder = "a" } = {},
  ): Call => {
    const granted = {
      tsUpperBound: BigInt(START_MS + boundMs),
      expiresAtMs: BigInt(START_MS + boundMs),
      epoch: EPOCH,
    };
    return method === "acquireLease"
      ? call(
          times,
          method,
          { holder: Buffer.from(holder), holderEpoch: 1n, ttlMs: 5_000n },
          answer({ leaseId: id, ...granted }),
        )
      : call(times, method, { leaseId: id }, answer(granted));
  };
  const frontier = (times: readonly [number, number], ms: number): Call =>
    call(
      times,
      "getSafeFrontier",
      {},
      answer({ frontierPhysicalMs: BigInt(START_MS + ms), epochHi: 0n, epochLo: 7n }),
    );
  const release = (times: readonly [number, number], leaseId = 9n): Call =>
    call(times, "releaseLease", { leaseId }, answer({}));
  const notLeader = (hint?: Uint8Array): Reply<never> =>
    refusal(Status.FAILED_PRECONDITION, "not leader", hint);
  const named = (leaderEndpoint: string): Uint8Array =>
    LeaderHint.encode({ leaderEndpoint, leaderEpoch: undefined }).finish();

  const wrong: readonly (readonly [violation: RegExp, calls: readonly Call[]])[] = [
    [/^order: granted twice/, [ts([0, 5], 1), ts([1, 6], 1)]],
    [/^order: .* granted .* for a request sent 1\.0 ms after/, [ts([0, 1], 2), ts([2, 3], 1)]],
    [
      /^leaders: .* in epoch 6 to a request sent 1\.0 ms after/,
      [ts([0, 1], 1), ts([2, 3], 2, 0, 6n)],
    ],
    [/^sequences: .*some values were granted twice/, [seq([0, 5], 0), seq([1, 6], 4_999)]],
    [/^sequences: .* for a request sent after/, [seq([0, 1], 5_000), seq([2, 3], 0)]],
    [/^sequences: .*\/4: 5000 skipped/, [seq([0, 1], 0), seq([2, 3], 5_001)]],
    [/^sequences: .*: 2 blocks of 5000 values allocated/, [seq([0, 1], 0), seq([2, 3], 15_000)]],
    [
      /^batches: .*from 0, 1 to 0, 9/,
      [batch([0, 1], [0, 0, 1]), batch([2, 3], [9_097, 9_097, 9_106])],
    ],
    [
      /^leases: lease 9 .* came after a timestamp/,
      [ts([0, 1], 50), lease("acquireLease", [2, 3], 50)],
    ],
    [
      /^leases: the bound of a lease was lowered/,
      [lease("acquireLease", [0, 1], 50), lease("renewLease", [2, 3], 49)],
    ],
    [
      /^leases: a lease was renewed after its release/,
      [lease("acquireLease", [0, 1], 50), release([2, 3]), lease("renewLease", [4, 5], 60)],
    ],
    [
      /^leases: a renewal was refused before/,
      [
        lease("acquireLease", [0, 1], 50),
        call([4_000, 4_001], "renewLease", { leaseId: 9n }, refusal(5, "unknown lease id 9")),
      ],
    ],
    [
      /^leases: a holder received lease 10 while it had lease 9/,
      [lease("acquireLease", [0, 1], 50), lease("acquireLease", [2, 3], 60, { id: 10n })],
    ],
    [
      /^leases: two holders received the same lease ID/,
      [lease("acquireLease", [0, 1], 50), lease("acquireLease", [2, 3], 60, { holder: "b" })],
    ],
    [/^frontier: the safe frontier went down/, [frontier([0, 1], 5), frontier([2, 3], 4)]],
    [
      /^frontier: the safe frontier passed a live lease/,
      [lease("acquireLease", [0, 1], 50), frontier([2, 3], 50), frontier([4, 5], 51)],
    ],
    [
      /^frontier: .* had answered GetCurrentMaxSafe with/,
      [
        frontier([0, 1], 5),
        frontier([0, 1], 5),
        call(
          [0, 1],
          "getCurrentMaxSafe",
          {},
          answer({ maxSafePhysicalMs: BigInt(START_MS + 9), epochHi: 0n, epochLo: 7n }),
        ),
        ts([2, 3], 9),
      ],
    ],
    [
      /^answers: .*returned 2 timestamps instead of 1/,
      [
        call(
          [0, 1],
          "getTs",
          { count: 1 },
          answer({ physicalMs: 1n, logicalStart: 0, count: 2, epochHi: 0n, epochLo: 7n }),
        ),
      ],
    ],
    [
      /^answers: .*GetTs \{"count":0\} with INTERNAL/,
      [call([0, 1], "getTs", { count: 0 }, refusal(13))],
    ],
    [
      /^answers: .*GetTs \{"count":1\} with INVALID/,
      [call([0, 1], "getTs", { count: 1 }, refusal(3))],
    ],
    [
      /^answers: .*GetSeq \{"key":"","count":1\} with OK/,
      [
        call(
          [0, 1],
          "getSeq",
          { key: "", count: 1 },
          answer({ key: "", count: 1, start: 0n, epoch: EPOCH }),
        ),
      ],
    ],
    [
      /^nodes: .* without the leader-hint trailer/,
      [call([0, 1], "getSeq", { key: "a", count: 1 }, notLeader())],
    ],
    [
      /^nodes: .*"http:\/\/a:1", which is not HOST:PORT/,
      [call([0, 1], "getTs", { count: 1 }, notLeader(named("http://a:1")))],
    ],
    [
      /^nodes: .*cannot be decoded/,
      [call([0, 1], "getTs", { count: 1 }, notLeader(Uint8Array.of(255, 255)))],
    ],
    [/^clock: .* 10\.1 s ahead of this machine's clock, .* 10\.0 s/, [ts([0, 1], 10_101)]],
    [/^clock: .* 11\.0 s behind/, [ts([0, 1], -11_000)]],
  ];
  test.each(wrong)("%s", (violation, calls) => {
    expect(broken(findingsOf(calls))).toEqual([expect.stringMatching(violation)]);
  });

  test("each of the first ten faults, and counts the rest", () => {
    const calls = Array.from({ length: 15 }, (_, at) => ts([2 * at, 2 * at + 1], -at));
    const [order] = findingsOf(calls);
    expect(order?.violations).toHaveLength(11);
    expect(order?.violations.at(-1)).toBe("4 more");
  });
});

describe("reports no violation for", () => {
  const lost = call([0, 1], "getSeq", { key: SINGLE_KEYS[0], count: SIZES.own }, LOST);
  const right: readonly (readonly [string, readonly Call[], Partial<History>])[] = [
    ["a gap that an unanswered request explains", [seq([0, 1], 0), lost, seq([2, 3], 10_000)], {}],
    [
      "a gap that fits another run's block size",
      [seq([0, 1], 0), seq([2, 3], 5_000 + 3 * 4_097)],
      {},
    ],
    ["a gap in a partial history", [seq([0, 1], 0), seq([2, 3], 10_000)], { isPartial: true }],
    [
      "a gap where blocks are too small to distinguish runs",
      [seq([0, 1], 0, 1), seq([2, 3], 9, 1)],
      { blocks: { least: 1, own: 1 } },
    ],
    [
      "a leader change while an invalid request is in flight",
      [call([0, 1], "getTs", { count: 0 }, refusal(Status.FAILED_PRECONDITION, "not leader"))],
      {},
    ],
    [
      "a node with an internal error",
      [call([0, 1], "getTs", { count: 1 }, refusal(Status.INTERNAL))],
      {},
    ],
  ];
  test.each(right)("%s", (_, calls, rest) => {
    expect(broken(findingsOf(calls, rest))).toEqual([]);
  });

  test("a node's error, whose message appears in the evidence", () => {
    const failed = call([0, 1], "getTs", { count: 1 }, refusal(Status.INTERNAL, "disk full"));
    const answers = findingsOf([failed, failed]).find(({ name }) => name === "answers");
    expect(answers?.evidence).toMatch(/; INTERNAL: 2 calls \(disk full\)$/);
  });

  test("Rust tsoracle timestamps that are ahead, unless a new lease reveals a wrong clock", () => {
    const clock = (calls: readonly Call[]): unknown =>
      findingsOf(calls, { isRust: true }).find(({ name }) => name === "clock");
    const ahead = ts([0, 1], 60_000);
    const lease = (serverMs: number): Call =>
      call(
        [2, 3],
        "acquireLease",
        { holder: Buffer.from("a"), holderEpoch: 1n, ttlMs: 5_000n },
        answer({
          leaseId: 9n,
          tsUpperBound: BigInt(START_MS + 65_001),
          expiresAtMs: BigInt(START_MS + serverMs + 5_000),
          epoch: EPOCH,
        }),
      );
    expect(clock([ahead])).toMatchObject({ result: "unchecked" });
    expect(clock([ahead, lease(2)])).toMatchObject({ result: "holds" });
    expect(clock([ahead, lease(59_000)])).toMatchObject({
      result: "broken",
      violations: [expect.stringMatching(/own clock was 59\.0 s off, and the limit is 10\.0 s/)],
    });
    expect(clock([ts([0, 1], -60_000), lease(2)])).toMatchObject({ result: "broken" });
  });

  test("a guarantee without responses (unchecked) or without server support (absent)", () => {
    const refused = (reply: Reply<never>): unknown =>
      findingsOf([call([0, 1], "getSeq", { key: "a", count: 1 }, reply)]).find(
        ({ name }) => name === "sequences",
      );
    expect(refused(refusal(Status.RESOURCE_EXHAUSTED, "cap 10000 reached"))).toMatchObject({
      result: "unchecked",
      evidence: "no answer: cap 10000 reached",
    });
    expect(refused(refusal(Status.UNIMPLEMENTED))).toMatchObject({ result: "absent" });
    expect(
      refused(refusal(Status.FAILED_PRECONDITION, "dense sequence format not yet activated")),
    ).toMatchObject({ result: "absent" });
  });
});

describe("a method that never answers is not reported as ok:", () => {
  const flat = { epochHi: 0n, epochLo: 7n };
  const bound = BigInt(START_MS + 5_000);
  const granted = { tsUpperBound: bound, expiresAtMs: bound, epoch: EPOCH };
  const lease = { holder: Buffer.from("a"), holderEpoch: 1n, ttlMs: 5_000n };
  const frontier = answer({ frontierPhysicalMs: BigInt(START_MS), ...flat });
  const healthy: readonly Call[] = [
    ts([0, 1], 1),
    ts([2, 3], 2),
    seq([4, 5], 0),
    seq([6, 7], 5_000),
    batch([8, 9], [0, 0, 0]),
    batch([10, 11], [5_000, 5_000, 5_000]),
    call([12, 13], "acquireLease", lease, answer({ leaseId: 9n, ...granted })),
    call([14, 15], "renewLease", { leaseId: 9n }, answer(granted)),
    call([16, 17], "releaseLease", { leaseId: 9n }, answer({})),
    call([18, 19], "getSafeFrontier", {}, frontier),
    call([20, 21], "getSafeFrontier", {}, frontier),
    call([22, 23], "getCurrentMaxSafe", {}, answer({ maxSafePhysicalMs: 1n, ...flat })),
  ];
  /** The refusal of an invalid request, which does not count as an answer. */
  const invalid = call([24, 25], "getSeq", { key: "", count: 1 }, refusal(Status.INVALID_ARGUMENT));
  const notHolding = (method: PublicMethod | undefined, reply: Reply<never>): readonly Finding[] =>
    findingsOf([
      ...healthy.map((each) => (each.method === method ? { ...each, reply } : each)),
      invalid,
    ]).filter(({ result }) => result !== "holds");

  test("all guarantees hold if every method answers", () => {
    expect(notHolding(undefined, LOST)).toEqual([]);
  });

  test.each<readonly [PublicMethod, readonly string[]]>([
    ["getTs", ["order", "leaders", "answers", "nodes", "clock"]],
    ["getSeq", ["sequences", "answers"]],
    ["getSeqBatch", ["batches", "answers"]],
    ["acquireLease", ["leases", "answers"]],
    ["renewLease", ["leases", "answers"]],
    ["releaseLease", ["leases", "answers"]],
    ["getSafeFrontier", ["frontier", "answers"]],
    ["getCurrentMaxSafe", ["frontier", "answers"]],
  ])("%s", (method, names) => {
    for (const reply of [LOST, refusal(Status.UNAVAILABLE, "broken")]) {
      const findings = notHolding(method, reply);
      expect(findings).toMatchObject(names.map((name) => ({ name, result: "unchecked" })));
      expect(findings.find(({ name }) => name === "answers")?.evidence).toMatch(
        new RegExp(`^${method}: no answer: broken; `, "i"),
      );
    }
  });

  test("a method that the servers do not implement is reported as absent", () => {
    expect(notHolding("getSeq", refusal(Status.UNIMPLEMENTED))).toMatchObject([
      { name: "sequences", result: "absent" },
    ]);
  });
});
