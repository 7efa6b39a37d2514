/** The checks that depend on the state. `test/process/server/access` has the rule of each method. */
import { expect, test } from "vitest";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import {
  type ClaimedBlocks,
  NodeServiceDefinition,
} from "../../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { TsoServiceDefinition } from "../../../../src/lib/gen/tsoracle/v1/tso.ts";
import type { Caller } from "../../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { type MethodCodec, methodCodecs } from "../../../../src/lib/grpc/method-codec.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import { nodeMethods } from "../../../../src/server/rpc/node-service.ts";
import { tsoMethods } from "../../../../src/server/rpc/tso-service.ts";
import { ACCESS, bearer, tokenOf, type UserName } from "../../../support/access.ts";
import {
  type ServingWorldOptions,
  settle,
  startServing,
  value,
} from "../../../support/oracle/serving.ts";
import { callMethod } from "../../../support/wire/fake-call.ts";

const tso = methodCodecs(TsoServiceDefinition);
const node = methodCodecs(NodeServiceDefinition);

async function start(options: ServingWorldOptions = {}) {
  const world = await startServing({ access: ACCESS, ...options });
  const { serving } = world;
  const methods = [
    ...tsoMethods(serving),
    ...nodeMethods(serving, { version: "0", startedAtMs: 0 }),
  ];
  async function call<Request, Response>(
    who: UserName | Caller,
    { path, encodeRequest, decodeResponse }: MethodCodec<Request, Response>,
    request: NoInfer<Request>,
  ) {
    const caller = typeof who === "string" ? { authorization: bearer(who), isPrivate: true } : who;
    const answer = await callMethod(
      methods,
      path.split("/").at(-1) ?? "",
      encodeRequest(request),
      caller,
    );
    return { ...answer, response: answer.message && decodeResponse(answer.message) };
  }
  const claim = async (user: UserName, ...requests: ClaimedBlocks[]) =>
    (await call(user, node.claimSeq, { requests })).response?.answers.map(
      ({ starts, refusal }) => refusal?.code ?? starts,
    );
  const acquire = async (holder: string) => {
    const request = { holder: Buffer.from(holder), holderEpoch: 1n, ttlMs: 10_000n };
    return BigInt(value(await serving.acquireLease(request)).lease.id);
  };
  return { ...world, call, claim, acquire };
}

const blocksOf = (keys: string[]) => keys.map((key) => ({ key, count: 1 }));
const claimed = (...keys: string[]): ClaimedBlocks => ({
  blocks: blocksOf(keys),
  claim: "c",
  session: undefined,
});
const inSession = (key: string, id: bigint, serial: bigint): ClaimedBlocks => ({
  blocks: blocksOf([key]),
  claim: "",
  session: { id, serial, done: 0n },
});

test("ClaimSeq refuses each request separately, and a group needs the right for every key", async () => {
  const { call, claim, serving } = await start();
  expect(
    await claim(
      "shop",
      claimed("blog/a"),
      claimed("shop/a"),
      claimed("shop/b", "blog/b"),
      claimed("shop/c"),
    ),
  ).toEqual([Status.PERMISSION_DENIED, [0n], Status.PERMISSION_DENIED, [0n]]);
  const batch = await call("shop", tso.getSeqBatch, {
    entries: blocksOf(["shop/d", "blog/shop/"]),
  });
  expect(batch.code).toBe(Status.PERMISSION_DENIED);
  expect([...serving.view.sequences()].map(([key]) => key)).toEqual(["shop/a", "shop/c"]);
});

test("another user can neither read a session's answers, nor plant one, nor close it", async () => {
  const { call, claim } = await start();
  await call("shop", node.createSeq, { key: "shop/a", first: 500n });
  const id = (await call("shop", node.openSession, {})).response?.id ?? 0n;
  expect(await claim("blog", inSession("blog/a", id, 1n))).toEqual([Status.NOT_FOUND]);
  expect(await claim("shop", inSession("shop/a", id, 1n))).toEqual([[500n]]);
  expect(
    await claim(
      "blog",
      inSession("blog/a", id, 1n),
      claimed("blog/a"),
      inSession("blog/a", id, 2n),
    ),
  ).toEqual([Status.NOT_FOUND, [0n], Status.NOT_FOUND]);
  await call("blog", node.closeSession, { id });
  expect(await claim("shop", inSession("shop/a", id, 1n), inSession("shop/a", id, 2n))).toEqual([
    [500n],
    [501n],
  ]);
  await call("shop", node.closeSession, { id });
  expect(await claim("shop", inSession("shop/a", id, 3n))).toEqual([Status.NOT_FOUND]);
});

test("a session cannot be taken over while it is being opened", async () => {
  const { call, claim, driver, commandsOf } = await start();
  await call("blog", node.openSession, {});
  const commit = Promise.withResolvers<"committed">();
  driver.script(commit.promise);
  const opening = call("shop", node.openSession, {});
  await settle();
  const planted = claim("blog", inSession("blog/a", 2n, 1n));
  await settle();
  expect(commandsOf("session-open")).toHaveLength(2);
  commit.resolve("committed");
  expect((await opening).response?.id).toBe(2n);
  expect(await planted).toEqual([Status.NOT_FOUND]);
});

test("the next leader answers a resent request, and binds the session to its sender", async () => {
  const first = await start();
  const id = (await first.call("shop", node.openSession, {})).response?.id ?? 0n;
  await first.claim("shop", inSession("shop/a", id, 1n));
  first.serving.stop();
  await first.ended;
  first.driver.lead();
  const { call, claim, driver } = await start({ on: first.driver });
  driver.confirms = () => false;
  const deposed = await call("shop", node.claimSeq, { requests: [inSession("shop/a", id, 1n)] });
  expect(deposed.details).toBe("not leader");
  driver.confirms = undefined;
  await call("blog", node.closeSession, { id });
  expect(await claim("shop", inSession("shop/a", id, 1n))).toEqual([[0n]]);
  expect(await claim("blog", inSession("blog/a", id, 1n))).toEqual([Status.NOT_FOUND]);
});

test("lists and their page tokens contain only the user's keys and leases", async () => {
  const { call, serving, acquire, pass } = await start();
  for (const key of ["a", "blog/1", "blog/2", "blog0", "shop/1"]) {
    await serving.getBlocks(blocksOf([key]));
    await acquire(key);
  }
  const listSeqs = async (user: UserName, pageToken: string, pageSize = 1) => {
    const { response } = await call(user, node.listSeqs, { pageSize, pageToken });
    await pass(20);
    return [response?.sequences.map(({ key }) => key), response?.nextPageToken];
  };
  expect(await listSeqs("blog", "")).toEqual([["blog/1"], "blog/1"]);
  expect(await listSeqs("blog", "blog/1")).toEqual([["blog/2"], ""]);
  expect(await listSeqs("blog", "blog/2")).toEqual([[], ""]);
  expect((await listSeqs("operator", "", 10))[0]).toHaveLength(5);

  const listLeases = async (user: UserName, pageToken = "", pageSize = 1) =>
    (await call(user, node.listLeases, { pageSize, pageToken })).response;
  const first = await listLeases("blog");
  const second = await listLeases("blog", first?.nextPageToken);
  expect(
    [first, second].map((page) => page?.leases.map(({ holder }) => Buffer.from(holder).toString())),
  ).toEqual([["blog/1"], ["blog/2"]]);
  expect([first?.nextPageToken, second?.nextPageToken]).toEqual([`${first?.leases[0]?.id}`, ""]);
  expect((await listLeases("operator", "", 10))?.leases).toHaveLength(5);
});

test("a refusal reveals neither a lease's holder nor whether a key exists", async () => {
  const { call, acquire, serving } = await start();
  const refused = await call("blog", tso.releaseLease, { leaseId: await acquire("shop/secret") });
  expect(refused.code).toBe(Status.PERMISSION_DENIED);
  expect(refused.details).not.toContain("shop");
  const missing = await call("blog", node.peekSeq, { key: "shop/a" });
  await serving.getBlocks(blocksOf(["shop/a"]));
  expect(await call("blog", node.peekSeq, { key: "shop/a" })).toEqual(missing);
});

test("a lease whose ID was guessed before it was granted is not released", async () => {
  const { call, acquire, driver, serving, commandsOf } = await start();
  const leaseId = (await acquire("shop/first")) + 1n;
  const commit = Promise.withResolvers<"committed">();
  driver.script(commit.promise);
  const acquiring = acquire("shop/second");
  await settle();
  const guesses = [
    call("blog", tso.releaseLease, { leaseId }),
    call("blog", tso.renewLease, { leaseId }),
  ];
  await settle();
  commit.resolve("committed");
  expect(await acquiring).toBe(leaseId);
  await Promise.all(guesses);
  expect([...commandsOf("lease-release"), ...commandsOf("lease-renew")]).toEqual([]);
  expect(serving.view.lease(Number(leaseId))).toBeDefined();
});

test("only a confirmed leader reports a lease as unknown", async () => {
  const { call, driver } = await start();
  const readCodes = async () => [
    (await call("worker", tso.renewLease, { leaseId: 5n })).code,
    (await call("worker", tso.releaseLease, { leaseId: 5n })).code,
  ];
  expect(await readCodes()).toEqual([Status.NOT_FOUND, Status.OK]);
  driver.confirms = () => false;
  expect(await readCodes()).toEqual([Status.FAILED_PRECONDITION, Status.FAILED_PRECONDITION]);
  driver.follow({ epoch: epoch(1n << 100n) });
  await settle();
  expect(await readCodes()).toEqual([Status.FAILED_PRECONDITION, Status.FAILED_PRECONDITION]);
});

test.each([
  [false, Status.UNAUTHENTICATED],
  [true, Status.OK],
])(
  "a token on an exposed connection, with allowTokensWithoutTls %s",
  async (allowTokensWithoutTls, code) => {
    const { call } = await start({ allowTokensWithoutTls });
    const caller = { authorization: `bearer ${tokenOf("clock")}`, isPrivate: false };
    expect((await call(caller, tso.getTs, { count: 1 })).code).toBe(code);
  },
);

test("refusals are all counted, logged at a bounded rate, and never contain a token", async () => {
  const { call, log, serving, pass } = await start();
  const { token } = createToken();
  const callers: Caller[] = [
    { authorization: `Bearer ${token}`, isPrivate: true },
    { authorization: token, isPrivate: true },
    { authorization: `Bearer ${token}`, isPrivate: false },
    { forwardedUser: token, isPrivate: true },
  ];
  const answers = [];
  for (const who of [...callers, "shop", "shop", "shop"] as const) {
    answers.push(await call(who, tso.getTs, { count: 1 }));
  }
  await pass(10_000);
  await call("shop", tso.getTs, { count: 1 });
  expect(
    log.map(({ fields }) => fields).filter(({ event }) => `${event}`.startsWith("access-")),
  ).toMatchObject([
    { event: "access-unauthenticated", method: "GetTs", count: 1 },
    { event: "access-denied", user: "shop", count: 1 },
    { event: "access-denied", user: "shop", count: 3 },
  ]);
  expect(serving.access.refusals).toEqual([
    { user: "", reason: "unauthenticated", count: 4 },
    { user: "shop", reason: "denied", count: 4 },
  ]);
  expect(
    JSON.stringify([
      log.map(({ fields, message }) => [message, Object.values(fields).join()]),
      answers,
    ]),
  ).not.toContain("tso_");
});
