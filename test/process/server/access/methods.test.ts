/** Every method on the client port, with its rule and the users whom that rule admits. */
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { describe, expect, onTestFinished, test } from "vitest";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import type { RuleName } from "../../../../src/server/access/user.ts";
import { OracleServer } from "../../../../src/server/server.ts";
import { ACCESS, bearer, USERS, type UserName } from "../../../support/access.ts";
import { value } from "../../../support/oracle/serving.ts";
import { encodeRequest, type Fields, field, pathOf } from "../../../support/wire/raw-client.ts";
import { exchange, grpcFrame, openSession } from "../../../support/wire/raw-http2.ts";

interface Row {
  readonly rule: RuleName;
  /** Every other user must be refused. */
  readonly allowed: readonly UserName[];
  readonly request?: (leaseId: bigint) => Fields;
}

const KEY = "shop/invoices";
const BLOCK = { key: KEY, count: 1 };
const LEASE = { holder: Buffer.from("shop/mailer"), holder_epoch: 2n, ttl_ms: 60_000n };
const READERS: readonly UserName[] = ["shop", "auditor", "operator"];

const METHODS: Readonly<Record<string, Row>> = {
  GetTs: {
    rule: "timestamps",
    allowed: ["clock", "worker", "blog"],
    request: () => ({ count: 1 }),
  },
  GetCurrentMaxSafe: { rule: "user", allowed: USERS },
  GetSafeFrontier: { rule: "user", allowed: USERS },
  Status: { rule: "user", allowed: USERS },
  GetSeq: { rule: "take", allowed: ["shop"], request: () => BLOCK },
  GetSeqBatch: { rule: "take", allowed: ["shop"], request: () => ({ entries: [BLOCK] }) },
  ClaimSeq: {
    rule: "take",
    allowed: ["shop"],
    request: () => ({ requests: [{ blocks: [BLOCK], claim: "order-1" }] }),
  },
  OpenSession: { rule: "take", allowed: ["shop", "blog"] },
  CloseSession: { rule: "take", allowed: ["shop", "blog"], request: () => ({ id: 1n }) },
  CreateSeq: {
    rule: "create",
    allowed: ["shop", "operator"],
    request: () => ({ key: "shop/new", first: 7n }),
  },
  InitSeq: {
    rule: "admin",
    allowed: ["operator"],
    request: () => ({ key: "shop/new", first: 7n }),
  },
  CopyState: { rule: "admin", allowed: ["operator"] },
  Correct: { rule: "admin", allowed: ["operator"] },
  RemoveConsumer: { rule: "admin", allowed: ["operator"] },
  Revert: { rule: "admin", allowed: ["operator"] },
  PeekSeq: { rule: "read", allowed: READERS, request: () => ({ key: KEY }) },
  ListClaims: { rule: "read", allowed: READERS, request: () => ({ key: KEY }) },
  ListSeqs: { rule: "read", allowed: [...READERS, "blog"] },
  AcquireLease: { rule: "leases", allowed: ["worker"], request: () => LEASE },
  AcquireExclusiveLease: { rule: "leases", allowed: ["worker"], request: () => LEASE },
  RenewLease: { rule: "leases", allowed: ["worker"], request: (id) => ({ lease_id: id }) },
  ReleaseLease: { rule: "leases", allowed: ["worker"], request: (id) => ({ lease_id: id }) },
  ListLeases: { rule: "list-leases", allowed: ["worker", "blog", "operator"] },
};

/** The methods that need no credentials, with a request and the status that ends the call. */
const OPEN: Readonly<Record<string, readonly [Uint8Array[], Status]>> = {
  "/grpc.health.v1.Health/Check": [[new Uint8Array()], Status.OK],
  "/grpc.health.v1.Health/List": [[new Uint8Array()], Status.OK],
  // A watch has no end, so this request lacks its message.
  "/grpc.health.v1.Health/Watch": [[], Status.UNIMPLEMENTED],
  "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": [[field(7, "*")], Status.OK],
  "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": [[field(7, "*")], Status.OK],
};

/** Starts a server that has a sequence, a session and a lease. */
async function start(port: "own" | "attached" = "own") {
  const driver = memoryDriver();
  const commands: string[] = [];
  driver.answer = ({ type }) => void commands.push(type);
  const now = Date.now();
  const options = {
    driver,
    access: ACCESS,
    clock: () => now,
    windowAheadMs: 3_600_000,
    failoverAdvanceMs: 3_600_000,
  };
  const server = await OracleServer.start({
    ...options,
    listen: port === "own" ? "127.0.0.1:0" : undefined,
  });
  onTestFinished(() => server.close({ graceMs: 0 }));
  await expect.poll(() => server.state.type).toBe("serving");
  const { serving } = server;
  value(await serving.getBlocks([BLOCK]));
  value(await serving.claims.openSession());
  const { lease } = value(
    await serving.acquireLease({ holder: LEASE.holder, holderEpoch: 1n, ttlMs: 60_000n }),
  );
  const session = await openSession(server.address ?? (await attach(server)));
  onTestFinished(() => session.destroy());
  const call = (method: string, authorization: string | undefined) =>
    exchange(session, {
      path: pathOf(method),
      body: [grpcFrame(encodeRequest(method, METHODS[method]?.request?.(BigInt(lease.id)) ?? {}))],
      headers: authorization === undefined ? {} : { authorization },
    });
  const readState = () => ({
    // The leader extends its window and expires leases without being asked.
    commands: commands.filter((type) => type !== "advance" && type !== "expire"),
    timestamps: serving.counters.timestampsIssued,
    sequences: [...serving.view.sequences()],
    leases: [...serving.view.leases()],
  });
  return { server, driver, session, call, readState };
}

async function attach(server: OracleServer): Promise<string> {
  const host = new Server();
  onTestFinished(() => host.forceShutdown());
  server.attach(host);
  return new Promise((resolve, reject) =>
    host.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, port) =>
      error === null ? resolve(`127.0.0.1:${port}`) : reject(error),
    ),
  );
}

async function expectRefusals(
  { call, readState }: Awaited<ReturnType<typeof start>>,
  method: string,
  { allowed }: Row,
): Promise<void> {
  const before = readState();
  for (const authorization of [undefined, `Bearer ${createToken().token}`]) {
    expect((await call(method, authorization)).grpcStatus, method).toBe(Status.UNAUTHENTICATED);
  }
  for (const user of USERS.filter((name) => !allowed.includes(name))) {
    expect(await call(method, bearer(user)), `${method} as ${user}`).toMatchObject({
      grpcStatus: Status.PERMISSION_DENIED,
      message: expect.stringContaining(`"${user}"`),
    });
  }
  expect(readState()).toEqual(before);
}

test("every method on the port has a rule, and a row in this file", async () => {
  const { server } = await start();
  expect(Object.fromEntries(server.methods.map(({ path, rule }) => [path, rule]))).toEqual(
    Object.fromEntries([
      ...Object.entries(METHODS).map(([method, { rule }]) => [pathOf(method), rule]),
      ...Object.keys(OPEN).map((path) => [path, "open"]),
    ]),
  );
});

describe.each(["own", "attached"] as const)("on the %s port", (port) => {
  test.each(Object.entries(METHODS))(
    "%s admits only users with the right, and a refusal changes nothing",
    async (method, row) => {
      const world = await start(port);
      await expectRefusals(world, method, row);
      for (const user of row.allowed) {
        expect((await world.call(method, bearer(user))).grpcStatus, user).toBe(Status.OK);
      }
    },
  );
});

test("a follower refuses instead of naming the leader", async () => {
  const world = await start();
  world.driver.follow({ epoch: epoch(1n << 100n), endpoint: "127.0.0.1:1" });
  await expect.poll(() => world.server.state.type).toBe("not-serving");
  for (const [method, row] of Object.entries(METHODS)) await expectRefusals(world, method, row);
  expect(world.server.serving.counters.notLeader).toBe(0);
  expect(await world.call("GetSeq", bearer("shop"))).toMatchObject({ message: "not leader" });
});

test("health checks and reflection need no credentials", async () => {
  const { session } = await start();
  for (const [path, [messages, status]] of Object.entries(OPEN)) {
    const body = messages.map((message) => grpcFrame(message));
    expect((await exchange(session, { path, body })).grpcStatus, path).toBe(status);
  }
});
