import { status } from "@grpc/grpc-js";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ClientMetrics } from "../../../src/client/metrics.ts";
import { type Leader, LeaderCache } from "../../../src/client/routing/leader-cache.ts";
import {
  LeaderSearch,
  REDIRECTS_PER_PASS,
  REDIRECTS_PER_SEARCH,
} from "../../../src/client/routing/search.ts";
import { classifyFailure, type Verdict } from "../../../src/client/routing/verdict.ts";
import { type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { LeaderHint } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { property } from "../../support/property.ts";

const TTL_MS = 30_000;
const A = "a:1";
const B = "b:1";
const C = "c:1";

function createSearches(
  options: {
    readonly endpoints?: readonly string[];
    readonly secure?: boolean;
    readonly random?: () => number;
  } = {},
) {
  const counts: Record<string, number> = {};
  const metrics: ClientMetrics = {
    add: (name, amount) => {
      counts[name] = (counts[name] ?? 0) + amount;
    },
    set: () => undefined,
    observe: () => undefined,
  };
  const endpoints = options.endpoints ?? [A, B, C];
  const changes: (Leader | undefined)[] = [];
  const leaders = new LeaderCache({
    configured: endpoints,
    ttlMs: TTL_MS,
    onChange: (leader) => changes.push(leader),
    onAnswer: () => undefined,
  });
  const context = {
    endpoints,
    secure: options.secure ?? false,
    leaders,
    metrics,
    backoff: { baseMs: 50, maxMs: 500 },
    random: options.random ?? (() => 0),
  };
  return { leaders, changes, counts, search: (now = 0) => new LeaderSearch(context, now) };
}

const hint = (leaderEndpoint?: string, of?: bigint): Uint8Array =>
  LeaderHint.encode({
    leaderEndpoint,
    leaderEpoch: of === undefined ? undefined : { hi: 0n, lo: of },
  }).finish();

const notLeader = (trailer?: Uint8Array): Verdict => ({ type: "not-leader", hint: trailer });
const lost = (detail: string): Verdict => ({
  type: "lost",
  reason: "transport",
  detail,
  mayBeApplied: false,
});
const failed = (detail: string): Verdict => ({
  type: "failed",
  reason: "transport",
  detail,
  mayBeApplied: false,
});

function passOf(search: LeaderSearch): string[] {
  const asked: string[] = [];
  for (let endpoint = search.next(); endpoint !== undefined; endpoint = search.next()) {
    asked.push(endpoint);
  }
  return asked;
}

test("a pass asks every endpoint once, starting at a random one; the next pass starts at the one after", () => {
  const { search } = createSearches({ random: () => 0.4 });
  const first = search();
  expect(passOf(first)).toEqual([B, C, A]);
  first.endPass(0);
  expect(passOf(first)).toEqual([C, A, B]);
});

test("the cached leader is asked first, and only once, until its cache entry expires", () => {
  const { search, leaders } = createSearches();
  leaders.recordAnswer(B, epoch(1n), 0);
  expect(passOf(search(TTL_MS - 1))).toEqual([B, A, C]);
  expect(passOf(search(TTL_MS)), "after its time").toEqual([A, B, C]);
});

test("a hint is followed immediately, before the other endpoints", () => {
  const { search } = createSearches();
  const searched = search();
  expect(searched.next()).toBe(A);
  searched.learn(A, notLeader(hint("d:9", 4n)), 0);
  expect(passOf(searched)).toEqual(["d:9", B, C]);
});

test("a hint is followed in each pass", () => {
  const { search } = createSearches({ endpoints: [A] });
  const searched = search();
  for (let pass = 0; pass < 3; pass++) {
    const asked: string[] = [];
    for (let endpoint = searched.next(); endpoint !== undefined; endpoint = searched.next()) {
      asked.push(endpoint);
      searched.learn(endpoint, notLeader(endpoint === A ? hint("d:9", 4n) : hint()), 0);
    }
    expect(asked).toEqual([A, "d:9"]);
    searched.endPass(0);
  }
});

test("two nodes that name each other are each asked once in a pass", () => {
  const { search } = createSearches({ endpoints: [A, B] });
  const searched = search();
  for (let pass = 0; pass < 5; pass++) {
    const asked: string[] = [];
    for (let endpoint = searched.next(); endpoint !== undefined; endpoint = searched.next()) {
      asked.push(endpoint);
      searched.learn(endpoint, notLeader(hint(endpoint === A ? B : A, 4n)), 0);
    }
    expect(asked.toSorted()).toEqual([A, B]);
    searched.endPass(0);
  }
});

property(
  "hints are followed at most 16 times in a pass and 64 in a search, wherever they lead",
  fc.property(
    fc.array(fc.boolean(), { minLength: 50, maxLength: 400 }),
    fc.integer(),
    (followsHint, seed) => {
      const prng = createPrng(seed);
      const { search } = createSearches({ random: () => prng.next() });
      const searched = search();
      let inPass = 0;
      let inAll = 0;
      let names = 0;
      for (const withHint of followsHint) {
        const endpoint = searched.next();
        if (endpoint === undefined) {
          expect(searched.endPass(0)).toBeTypeOf("number");
          inPass = 0;
          continue;
        }
        if (endpoint.startsWith("hinted")) {
          inPass = inPass + 1;
          inAll = inAll + 1;
        }
        // A pass may also ask the leader that was cached in the previous pass.
        expect(inPass).toBeLessThanOrEqual(REDIRECTS_PER_PASS + 1);
        expect(inAll).toBeLessThanOrEqual(
          REDIRECTS_PER_SEARCH + followsHint.length / (REDIRECTS_PER_PASS + 1),
        );
        searched.learn(
          endpoint,
          notLeader(withHint ? hint(`hinted-${names++}:1`, 4n) : undefined),
          0,
        );
      }
    },
  ),
);

test("an endless chain of hints ends a pass after 16 of them, and all passes after 64", () => {
  const { search, counts } = createSearches();
  const searched = search();
  let names = 0;
  const followed: number[] = [];
  for (let pass = 0; pass < 6; pass++) {
    const before = names;
    for (let endpoint = searched.next(); endpoint !== undefined; endpoint = searched.next()) {
      searched.learn(endpoint, notLeader(hint(`hinted-${names++}:1`)), 0);
    }
    // The three configured endpoints do not count as hints.
    followed.push(names - before - 3);
    searched.endPass(0);
  }
  expect(followed).toEqual([16, 16, 16, 16, 0, 0]);
  expect(counts["tsoracle_client_leader_redirect_cap_total"]).toBeGreaterThan(0);
  expect(counts["tsoracle_client_leader_redirect_total_cap_total"]).toBeGreaterThan(0);
});

test.each([
  ["http://d:9", true, 0],
  ["https://d:9", false, 0],
  ["https://d:9", true, 1],
  ["http://d:9", false, 1],
  ["d:9", true, 1],
  ["d:9", false, 1],
  ["dns:///d:9", false, 0],
  ["unix:/tmp/socket", false, 0],
  ["user@d:9", false, 0],
  ["d:9/path", false, 0],
  ["d", false, 0],
  ["d:0", false, 0],
  ["d:65536", false, 0],
  [`${"d".repeat(400)}:9`, false, 0],
  ["D:9", false, 1],
  ["[::1]:9", false, 1],
] as const)("a hint %s, secure %s, is followed %i times", (named, secure, times) => {
  const { search, counts } = createSearches({ secure });
  const searched = search();
  searched.next();
  searched.learn(A, notLeader(hint(named, 4n)), 0);
  expect(passOf(searched)).toHaveLength(2 + times);
  expect(counts["tsoracle_client_leader_hint_decode_failures_total"] ?? 0).toBe(1 - times);
});

test("a hint that cannot be decoded is counted, and the search continues", () => {
  const { search, counts } = createSearches();
  const searched = search();
  searched.next();
  searched.learn(A, notLeader(new Uint8Array([0xff, 0xff, 0xff, 0xff])), 0);
  expect(passOf(searched)).toEqual([B, C]);
  expect(counts["tsoracle_client_leader_hint_decode_failures_total"]).toBe(1);
});

property(
  "whatever bytes a hint has, only valid endpoints are asked",
  fc.property(
    fc.oneof(
      fc.uint8Array({ maxLength: 40 }),
      fc
        .tuple(fc.string(), fc.option(fc.bigInt({ min: 0n, max: 9n })))
        .map(([text, of]) => hint(text, of ?? undefined)),
    ),
    (bytes) => {
      const { search } = createSearches();
      const searched = search();
      searched.next();
      searched.learn(A, notLeader(bytes), 0);
      for (const endpoint of passOf(searched)) {
        expect(endpoint).toMatch(/^([a-z0-9._-]+|\[[0-9a-f:.]+\]):\d{1,5}$/);
      }
    },
  ),
);

test("the wait between passes is random, from a range that doubles up to its maximum", () => {
  const { search } = createSearches({ random: () => 0.999_999 });
  const searched = search();
  const waits = Array.from({ length: 6 }, () => Math.ceil(Number(searched.endPass(0))));
  expect(waits).toEqual([50, 100, 200, 400, 500, 500]);
});

test("the error reports the most specific cause: a server error, then no leader, then no answer", () => {
  const { search } = createSearches();
  const unreachable = search();
  unreachable.learn(A, lost("connection refused"), 0);
  expect(unreachable.endPass(0)).toBeTypeOf("number");
  expect(unreachable.timeoutError(100)).toMatchObject({
    code: "TSO_DEADLINE",
    message: expect.stringContaining("a:1: connection refused"),
  });
  const leaderless = search();
  leaderless.learn(A, lost("connection refused"), 0);
  leaderless.learn(B, notLeader(), 0);
  expect(leaderless.endPass(0)).toBeTypeOf("number");
  expect(leaderless.timeoutError(100)).toMatchObject({
    code: "TSO_NO_LEADER",
    message: expect.stringContaining("connection refused"),
  });
  const broken = search();
  broken.learn(A, failed("out of order"), 0);
  expect(broken.endPass(0)).toMatchObject({
    code: "TSO_SERVER_ERROR",
    message: expect.stringContaining("a:1: out of order"),
  });
  expect(broken.timeoutError(100)).toMatchObject({
    code: "TSO_SERVER_ERROR",
    message: expect.stringContaining("out of order"),
  });
});

test("the error omits a failed connection to a node that has answered since", () => {
  const searched = createSearches().search();
  searched.learn(A, lost("connection refused"), 0);
  searched.learn(A, notLeader(), 0);
  const { code, message } = searched.timeoutError(100);
  expect(code).toBe("TSO_NO_LEADER");
  expect(message).not.toContain("connection refused");
  expect(message).toContain("tsoracle status");
});

test("a search continues during an election even if a node fails: another one may lead soon", () => {
  const { search } = createSearches();
  const searched = search();
  searched.learn(A, failed("out of order"), 0);
  searched.learn(B, notLeader(), 0);
  expect(searched.endPass(0)).toBeTypeOf("number");
  expect(searched.endPass(0), "and it is remembered").toBeTypeOf("number");
});

test("the cached epoch never goes back, and a hint does not raise it", () => {
  const { leaders } = createSearches();
  expect(leaders.recordAnswer(A, epoch(5n), 0)).toBe(true);
  expect(leaders.recordAnswer(B, epoch(4n), 0)).toBe(false);
  expect(leaders.leader(0)).toEqual({ endpoint: A, epoch: 5n });
  expect(leaders.acceptHint({ endpoint: B, epoch: epoch(9n) }, 0)).toBe(true);
  expect(leaders.epoch).toBe(5n);
  expect(leaders.recordAnswer(B, epoch(6n), 0), "a hint does not count").toBe(true);
  expect(leaders.epoch).toBe(6n);
});

const seated = (at: Epoch | undefined): LeaderCache => {
  const { leaders } = createSearches();
  if (at === undefined) leaders.acceptHint({ endpoint: A, epoch: undefined }, 0);
  else leaders.recordAnswer(A, at, 0);
  return leaders;
};

test.each([
  ["of an earlier epoch", seated(epoch(5n)), { endpoint: B, epoch: epoch(4n) }, false],
  ["of the same epoch", seated(epoch(5n)), { endpoint: B, epoch: epoch(5n) }, true],
  ["of a later epoch", seated(epoch(5n)), { endpoint: "d:9", epoch: epoch(6n) }, true],
  [
    "without an epoch, to an endpoint that is not configured, while a leader with an epoch is known",
    seated(epoch(5n)),
    { endpoint: "d:9", epoch: undefined },
    false,
  ],
  [
    "without an epoch, to a configured endpoint",
    seated(epoch(5n)),
    { endpoint: B, epoch: undefined },
    true,
  ],
  [
    "without an epoch, while no epoch is known",
    seated(undefined),
    { endpoint: "d:9", epoch: undefined },
    true,
  ],
] as const)("a hint %s", (_, leaders, leader, follows) => {
  expect(leaders.acceptHint(leader, 1)).toBe(follows);
  expect(leaders.leader(1)?.endpoint).toBe(follows ? leader.endpoint : A);
});

test("a hint without an epoch to the cached leader keeps its epoch, and is not reported as a change", () => {
  const { leaders, changes } = createSearches();
  leaders.recordAnswer(A, epoch(5n), 0);
  expect(leaders.acceptHint({ endpoint: A, epoch: undefined }, 1)).toBe(true);
  expect(leaders.leader(1)).toEqual({ endpoint: A, epoch: 5n });
  expect(changes).toHaveLength(1);
  expect(leaders.leader(TTL_MS), "and it extends the time").toBeDefined();
});

test("after the cached leader expires, a hint is refused only if its epoch is outdated", () => {
  const leaders = seated(epoch(5n));
  expect(leaders.acceptHint({ endpoint: "d:9", epoch: undefined }, TTL_MS)).toBe(true);
  expect(leaders.acceptHint({ endpoint: "d:9", epoch: epoch(4n) }, TTL_MS)).toBe(false);
});

test("an endpoint that does not lead is forgotten, unless another node leads already", () => {
  const { leaders, changes } = createSearches();
  leaders.recordAnswer(A, epoch(5n), 0);
  leaders.recordAnswer(B, epoch(6n), 0);
  leaders.forget(A);
  expect(leaders.leader(0)?.endpoint).toBe(B);
  leaders.forget(B);
  expect(leaders.leader(0)).toBeUndefined();
  expect(changes.map((leader) => leader?.endpoint)).toEqual([A, B, undefined]);
});

test("an answer of the same leader and epoch is not reported as a change", () => {
  const { leaders, changes } = createSearches();
  for (let now = 0; now < 5; now++) leaders.recordAnswer(A, epoch(5n), now);
  expect(changes).toHaveLength(1);
  expect(leaders.leader(TTL_MS + 3), "and it extends the time").toBeDefined();
});

const codes = Object.values(status).filter(
  (code): code is status => typeof code === "number" && code !== status.OK,
);

test.each(codes.map((code) => [status[code], code] as const))(
  "a sequence request that fails with %s is classified as final or possibly applied",
  (name, code) => {
    const definite: Readonly<Record<string, string>> = {
      INVALID_ARGUMENT: "TSO_INVALID_ARGUMENT",
      RESOURCE_EXHAUSTED: "TSO_LIMIT_REACHED",
      UNIMPLEMENTED: "TSO_SERVER_ERROR",
      FAILED_PRECONDITION: "TSO_LIMIT_REACHED",
      UNAUTHENTICATED: "TSO_UNAUTHENTICATED",
      PERMISSION_DENIED: "TSO_DENIED",
    };
    for (const method of ["getSeq", "getSeqBatch"] as const) {
      const verdict = classifyFailure(method, A, {
        type: "status",
        code,
        details: "why",
        hint: undefined,
      });
      if (name in definite) {
        expect(verdict).toMatchObject({
          type: "final",
          error: { code: definite[name], message: expect.stringContaining("a:1: why") },
        });
      } else {
        expect(verdict, "it may have been applied").toMatchObject({
          mayBeApplied: true,
          detail: `why (${name})`,
        });
      }
      // Only a "not leader" response has the trailer, and it means that nothing was applied.
      const hinted = classifyFailure(method, A, {
        type: "status",
        code,
        details: "why",
        hint: new Uint8Array(),
      });
      expect(hinted.type).toBe(code === status.FAILED_PRECONDITION ? "not-leader" : verdict.type);
    }
  },
);

test("a request that was sent and has no answer may have been applied", () => {
  const lost = { type: "lost", reason: "transport", details: "gone" } as const;
  expect(classifyFailure("getSeq", A, { ...lost, sent: false })).toMatchObject({
    type: "lost",
    mayBeApplied: false,
  });
  expect(classifyFailure("getSeq", A, { ...lost, sent: true })).toMatchObject({
    type: "lost",
    mayBeApplied: true,
  });
  expect(classifyFailure("getTs", A, { ...lost, sent: true })).toMatchObject({
    type: "lost",
    mayBeApplied: false,
  });
});

test.each([
  ["acquireLease", status.FAILED_PRECONDITION, "TSO_FENCED"],
  ["acquireLease", status.RESOURCE_EXHAUSTED, "TSO_LIMIT_REACHED"],
  ["renewLease", status.FAILED_PRECONDITION, "TSO_LEASE_LOST"],
  ["renewLease", status.NOT_FOUND, "TSO_LEASE_LOST"],
  ["getTs", status.INVALID_ARGUMENT, "TSO_INVALID_ARGUMENT"],
  ["getTs", status.OUT_OF_RANGE, "TSO_LIMIT_REACHED"],
] as const)("a failure of %s with status %i is final", (method, code, expected) => {
  expect(
    classifyFailure(method, A, { type: "status", code, details: "", hint: undefined }),
  ).toMatchObject({
    type: "final",
    error: { code: expected },
  });
});

test("an overloaded server has a dedicated error code", () => {
  const verdict = classifyFailure("getSeq", A, {
    type: "status",
    code: status.RESOURCE_EXHAUSTED,
    details: "overloaded: 3 wait",
    hint: undefined,
  });
  expect(verdict).toMatchObject({ type: "final", error: { code: "TSO_OVERLOADED" } });
});

test.each(["getTs", "acquireLease", "getSafeFrontier"] as const)(
  "%s is retried after an inconclusive status",
  (method) => {
    const answered = (code: status) =>
      classifyFailure(method, A, { type: "status", code, details: "", hint: undefined });
    const mayBeApplied = method === "acquireLease";
    expect(answered(status.UNAVAILABLE)).toMatchObject({
      type: "lost",
      reason: "transport",
      mayBeApplied,
    });
    expect(answered(status.DEADLINE_EXCEEDED)).toMatchObject({
      type: "lost",
      reason: "deadline_exceeded",
      mayBeApplied,
    });
    expect(answered(status.INTERNAL)).toMatchObject({ type: "failed", mayBeApplied });
    expect(answered(status.PERMISSION_DENIED)).toMatchObject({
      type: "final",
      error: { code: "TSO_DENIED" },
    });
  },
);

test("a failed precondition on a read is treated as an election", () => {
  expect(
    classifyFailure("getTs", A, {
      type: "status",
      code: status.FAILED_PRECONDITION,
      details: "",
      hint: undefined,
    }),
  ).toEqual({
    type: "not-leader",
    hint: undefined,
  });
});
