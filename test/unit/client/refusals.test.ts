/** Tokens as options, and refusals of the caller that follow an attempt whose answer was lost. */
import { inspect } from "node:util";
import { afterEach, expect, test, vi } from "vitest";
import { mayFollowHint } from "../../../src/client/connection/token.ts";
import { type ClientOptions, resolveClientOptions } from "../../../src/client/options.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

afterEach(() => vi.unstubAllEnvs());

test.each([
  ["", "is empty"],
  ["Bearer SECRET", "only the token"],
  ["SECRET\r\nx: y", "only the token"],
  ["SECRETé", "only the token"],
  ["sha256:SECRET", "is a hash"],
  ["SECRET".repeat(1_000), "4096"],
  [Buffer.from("SECRET"), "not object"],
  [Promise.resolve("SECRET"), "not a promise"],
  [null, "not null"],
])("invalid token %# is refused without being quoted", (token, reason) => {
  const resolve = () => resolveClientOptions("localhost:1", { token } as ClientOptions);
  expect(resolve).toThrow(reason);
  expect(resolve).toThrow(expect.toSatisfy((error) => !inspect(error).includes("SECRET")));
});

test("a token leaves this machine only over TLS, or if that is waived", () => {
  const resolve = (endpoints: string, options?: ClientOptions) =>
    resolveClientOptions(endpoints, { token: "t\n", ...options }).token;
  expect(() => resolve("127.0.0.1:1,a:1")).toThrow(/TSO_INVALID_OPTION.* a:1 without TLS/);
  expect(() => resolve("a:1", { token: () => "t" })).toThrow("a:1 without TLS");
  expect(() => resolve("a:1", { allowTokensWithoutTls: "false" as never })).toThrow("true or");
  expect(resolve("127.0.0.2:1,[::1]:1,LOCALHOST:1")).toBe("t");
  expect(resolve("https://a:1")).toBe("t");
  expect(resolve("a:1", { tls: true })).toBe("t");
  expect(resolve("a:1", { allowTokensWithoutTls: true })).toBe("t");
});

test("a hint receives the token only over TLS that is verified", () => {
  vi.stubEnv("NODE_TLS_REJECT_UNAUTHORIZED", undefined);
  expect([mayFollowHint("a:1", true), mayFollowHint("a:1", false)]).toEqual([true, false]);
  vi.stubEnv("NODE_TLS_REJECT_UNAUTHORIZED", "0");
  expect([mayFollowHint("a:1", true), mayFollowHint("[::1]:1", false)]).toEqual([false, true]);
});

const LOST = { type: "lost", sent: true, reason: "transport", details: "scripted drop" };
const DETAILS = 'user "u" may not';
const status = (code: number, details = DETAILS) => ({ type: "status", code, details });
const ONE_REQUEST_DENIED = {
  type: "answer",
  value: {
    answers: [{ starts: [], refusal: { code: Status.PERMISSION_DENIED, message: DETAILS } }],
    epoch: { hi: 0n, lo: 1n },
  },
};

type Use = (client: OracleClient) => Promise<unknown>;

/** Runs `use` while `method` gets `replies`, of which the last is repeated. */
async function run(method: string, replies: readonly object[], use: Use) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const { send } = world.transport;
  const methods: string[] = [];
  let attempts = 0;
  world.transport.send = (endpoint, sent, request, done) => {
    methods.push(sent);
    if (sent !== method) return send(endpoint, sent, request, done);
    const reply = replies[attempts++] ?? replies.at(-1);
    return world.at(world.now + 1, () => done(reply as never));
  };
  const using = use(OracleClient.inWorld(["a:1"], {}, world)).catch((error) => error);
  await world.run(5_000);
  return { result: await using, attempts, methods };
}

const inSession: Use = (client) => client.getSeq("k");
const withClaim: Use = (client) => client.getSeq("k", 1, { claim: "c" });
const waiting: Use = (client) => client.withLease("job", { ifHeld: "wait" }, () => undefined);
const DENIED = status(Status.PERMISSION_DENIED);

test.each([
  ["a call in a session", "claimSeq", DENIED, inSession],
  ["a request in a session", "claimSeq", ONE_REQUEST_DENIED, inSession],
  ["a call with a claim", "claimSeq", DENIED, withClaim],
  ["a request with a claim", "claimSeq", ONE_REQUEST_DENIED, withClaim],
  ["a lease", "acquireLease", DENIED, (client) => client.acquireLease("job", { holderEpoch: 0n })],
  ["an exclusive lease", "acquireExclusiveLease", DENIED, (client) => client.acquireLease("job")],
  ["a waiter", "acquireExclusiveLease", DENIED, waiting],
] satisfies [string, string, object, Use][])(
  "the denial of %s is final, and is unknown after a lost answer",
  async (_, method, denial, use) => {
    expect(await run(method, [denial], use)).toMatchObject({
      result: { code: "TSO_DENIED", outcome: "not-applied" },
      attempts: 1,
    });
    const { result } = await run(method, [LOST, denial], use);
    expect(result).toMatchObject({ code: "TSO_OUTCOME_UNKNOWN", cause: { code: "TSO_DENIED" } });
    expect(result instanceof OracleError && result.claim !== undefined).toBe(use === inSession);
  },
);

test.each([
  [Status.UNAUTHENTICATED, "TSO_UNAUTHENTICATED"],
  [Status.PERMISSION_DENIED, "TSO_DENIED"],
])(
  "a caller who is refused a session with status %d does not continue without one",
  async (sent, code) => {
    expect(await run("openSession", [status(sent)], inSession)).toMatchObject({
      result: { code },
      methods: ["openSession"],
    });
  },
);

test("a client continues without a session if a proxy denies only that method", async () => {
  const denial = status(Status.PERMISSION_DENIED, "no route for this method");
  expect(await run("openSession", [denial], inSession)).toMatchObject({
    result: { count: 1 },
    methods: ["openSession", "getSeq"],
  });
});
