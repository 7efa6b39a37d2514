/** What the HTTP API of a single server accepts, answers and refuses. */
import { expect, test } from "vitest";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/server.ts";
import { claimed, problem, type Sending, startApi } from "../../../support/http-api.ts";
import { reservePort } from "../../../support/processes/ports.ts";

const NEXT = "POST /v1/sequences/invoices/next";
const INVALID = "TSO_INVALID_ARGUMENT";

test("timestamps increase, are exact, and need no body", async () => {
  const { send } = await startApi();
  const block = await send("POST /v1/timestamps", { body: { count: 1_000 } });
  const { timestamp, physicalMs, logical } = block.body;
  expect(block).toMatchObject({ status: 200, headers: { "cache-control": "no-store" } });
  expect(timestamp).toBe(`${(BigInt(Number(physicalMs)) << 18n) + BigInt(Number(logical))}`);
  const { body } = await send("POST /v1/timestamps");
  expect(body.count).toBe(1);
  expect((await send("POST /v1/timestamps", { body: [] })).body.count).toBe(1);
  expect(BigInt(`${body.timestamp}`)).toBeGreaterThanOrEqual(BigInt(`${timestamp}`) + 1_000n);
});

test("a claim is the same whether it is bare, quoted or in the body", async () => {
  const { send } = await startApi();
  const first = "9007199254740993";
  const granted = { key: "invoices", start: first, count: 2 };
  expect((await send(NEXT, claimed("a\\b", { count: 2, first }))).body).toMatchObject({
    ...granted,
    known: false,
  });
  for (const again of [claimed('"a\\\\b"', { count: 2 }), { body: { count: 2, claim: "a\\b" } }]) {
    expect((await send(NEXT, again)).body).toMatchObject({ ...granted, known: true });
  }
  expect(await send(NEXT, claimed("a\\b"))).toMatchObject(problem(422, "TSO_CLAIM_DIFFERS"));
  expect((await send(NEXT, claimed('"b, c"', { first: 1 }))).body.start).toBe("9007199254740995");
  expect((await send("GET /v1/sequences/invoices")).body).toMatchObject({
    first,
    next: "9007199254740996",
  });
});

test("since reaches the server as a number or as a time", async () => {
  const { send } = await startApi({ claims: { retentionMs: 86_400_000 } });
  expect(await send(NEXT, claimed("a"))).toMatchObject(problem(400, INVALID, "since"));
  for (const [start, since] of [Date.now(), new Date().toISOString()].entries()) {
    expect((await send(NEXT, claimed(`${start}`, { since }))).body.start).toBe(`${start}`);
  }
  expect(await send(NEXT, claimed("b", { since: "2999-01-01T02:00:00+02:00" }))).toMatchObject(
    problem(400, INVALID, "2999-01-01T00:00:00"),
  );
});

test("since is read as RFC 3339 defines it", async () => {
  const { send } = await startApi({ claims: { retentionMs: 86_400_000 } });
  // The refusal of a future time shows how it was read.
  for (const [since, detail] of [
    ["2996-02-29t00:00:00z", "2996-02-29T00:00:00"],
    ["2999-03-01T00:30:00.123456789+01:00", "2999-02-28T23:30:00"],
    ["2999-12-31T23:59:60Z", "2999-12-31T23:59:59"],
    ...["02-29", "02-30", "04-31", "13-01", "01-00"].map((day) => [
      `2999-${day}T00:00:00Z`,
      "valid time",
    ]),
  ]) {
    expect(await send(NEXT, claimed("a", { since })), since).toMatchObject(
      problem(400, INVALID, detail),
    );
  }
});

test("a body may be null, or begin with a byte order mark", async () => {
  const { send } = await startApi();
  for (const [body, count] of [
    ["null\n", 1],
    ["\ufeff", 1],
    ['\ufeff{"count":2}', 2],
  ] as const) {
    expect((await send("POST /v1/timestamps", { body })).body.count).toBe(count);
  }
});

test("HEAD answers as GET does, and never allocates", async () => {
  const { send } = await startApi();
  await send(NEXT, claimed("a"));
  for (const path of ["frontier", "openapi.json", "sequences/invoices", "sequences/unused"]) {
    const { status, headers } = await send(`GET /v1/${path}`);
    const expected = { status, headers: { "content-length": headers["content-length"] } };
    expect(await send(`HEAD /v1/${path}`)).toMatchObject(expected);
  }
  expect((await send(NEXT.replace("POST", "HEAD"), claimed("b"))).status).toBe(405);
  expect((await send("POST /v1/frontier")).headers.allow).toBe("GET, HEAD");
});

test("an absolute target is read as its path, without normalisation", async () => {
  const { send, server } = await startApi();
  for (const origin of [`http://${server.httpAddress}`, "HTTPS://[::1]"]) {
    const take = (key: string) => send(`POST ${origin}/v1/sequences/${key}/next`, claimed("a"));
    expect((await take("a%2F%2Fb")).body).toMatchObject({ key: "a//b", start: "0" });
    expect(await take("a/../b")).toMatchObject(problem(400, INVALID, "segment"));
  }
});

test("a path selects exactly the key that it spells", async () => {
  const { send } = await startApi();
  for (const [path, key] of [
    ["a/b", "a/b"],
    ["a%2F..%2Fc", "a/../c"],
    ["gr%C3%B6%C3%9Fe", "größe"],
    ["a%2Bb%2520", "a+b%20"],
    ["a%2Fnext", "a/next"],
    ["next", "next"],
    ["...", "..."],
  ]) {
    const { body } = await send(`POST /v1/sequences/${path}/next`, claimed("a"));
    expect(body).toMatchObject({ key, start: "0", known: false });
    expect((await send(`GET /v1/sequences/${path}`)).body).toMatchObject({ key, next: "1" });
  }
});

test("a bare + selects an existing key, but creates none, because it may stand for a space", async () => {
  const { send } = await startApi();
  const take = (path: string, claim: string) =>
    send(`POST /v1/sequences/${path}/next`, claimed(claim, { first: 1 }));
  expect(await take("acme+corp", "a")).toMatchObject(problem(400, INVALID, "%2B"));
  expect((await take("acme%2Bcorp", "a")).body).toMatchObject({ start: "1", known: false });
  expect((await take("acme+corp", "b")).body).toMatchObject({ key: "acme+corp", start: "2" });
});

test("a new key with a byte order mark is refused, and not read as the key without it", async () => {
  const { send } = await startApi();
  for (const body of [{}, { first: 1 }]) {
    expect(await send("POST /v1/sequences/%EF%BB%BFa/next", claimed("a", body))).toMatchObject({
      status: 400,
      body: { code: INVALID, detail: expect.stringContaining('the new key "\\ufeffa"') },
    });
  }
  for (const path of ["%EF%BB%BFa", "a"]) {
    expect((await send(`GET /v1/sequences/${path}`)).status).toBe(404);
  }
});

test("an ambiguous or malformed request is refused, and allocates nothing", async () => {
  const { send, server } = await startApi();
  const keys = ["", "a//b", "a/", "a/../b", "./a", "a/%2E%2e/b", "%ff", "%", "%C0%AF", "%ED%A0%80"];
  const cases: readonly (readonly [string, Sending, number, string])[] = [
    ...keys.map((key) => [`POST /v1/sequences/${key}/next`, claimed("a"), 400, "key"] as const),
    [NEXT, { body: { first: 1 } }, 400, "-H 'Idempotency-Key: "],
    [NEXT, claimed(""), 400, "1 to 256"],
    [NEXT, claimed("a".repeat(257), { first: 1 }), 400, "257"],
    ...[undefined, null, {}].map((id) => [NEXT, claimed(`${id}`), 400, "same number"] as const),
    ["POST /v1/sequences/invoices/next/", claimed("a"), 405, "{key}/next"],
    [NEXT, { ...claimed("a"), body: [2] }, 400, "JSON object"],
    [NEXT, claimed(["a", "b"]), 400, "several"],
    [NEXT, claimed(['"a', 'b"']), 400, "several"],
    [NEXT, claimed("a", { claim: "b" }), 400, "several"],
    [NEXT, claimed("a, b"), 400, "one value"],
    [NEXT, claimed('"a", "b"'), 400, "one value"],
    [NEXT, claimed("größe"), 400, "ASCII"],
    [NEXT, { body: '{"claim":"\\ud800"}' }, 400, "Unicode"],
    [NEXT, { body: Buffer.from('{"claim":"\xff"}', "latin1") }, 400, "UTF-8"],
    [NEXT, { body: { claim: 17 } }, 400, "17"],
    [NEXT, claimed("a", { Count: 2 }), 400, '"Count"'],
    [NEXT, claimed("a", { constructor: 2 }), 400, '"constructor"'],
    [NEXT, claimed("a", { count: null }), 400, "null"],
    [NEXT, claimed("a", { count: 2 ** 32 + 1 }), 400, "4294967297"],
    [NEXT, claimed("a", { first: 2 ** 53 }), 400, "2^53"],
    [NEXT, claimed("a", { first: `${2n ** 64n}` }), 400, `${2n ** 64n}`],
    [NEXT, claimed("a", { first: "0x10" }), 400, "0x10"],
    [NEXT, claimed("a", { since: "2026-01-31T12:00:00" }), 400, "zone"],
    [NEXT, { ...claimed("a"), body: "count=2" }, 400, "curl -d '{"],
    [NEXT, { body: `{"claim":${"[".repeat(8_000)}${"]".repeat(8_000)}}` }, 400, "an array"],
    [`${NEXT}?count=2`, claimed("a"), 400, "query"],
    [NEXT, { headers: { "idempotency-key": "a", origin: "null" } }, 403, "Origin"],
    ["GET /v1/sequences/invoices/next", claimed("a"), 405, "POST"],
    ["GET /v1/timestamps", {}, 405, "POST"],
    ["POST /v1/timestamps/", {}, 404, "openapi.json"],
    ["GET /v1/sequences/invoices", {}, 404, "invoices"],
    ["POST /v1/timestamps", { body: { count: 0 } }, 400, "262144"],
    [
      "POST /v1/leases",
      { body: { holder: "a", ttlMs: 10_000, holderEpoch: null } },
      400,
      "holderEpoch",
    ],
    ["DELETE /v1/leases/undefined", {}, 400, "undefined"],
  ];
  for (const [line, sending, status, detail] of cases) {
    expect(await send(line, sending), `${line} ${detail}`).toMatchObject(
      problem(status, INVALID, detail),
    );
  }
  expect([...server.serving.view.sequences()]).toEqual([]);
  expect(server.serving.counters.timestampsIssued).toBe(0);
});

test("a lease is acquired, superseded, renewed and released", async () => {
  const { send } = await startApi();
  const acquire = (holderEpoch: number) =>
    send("POST /v1/leases", { body: { holder: "mailer", holderEpoch, ttlMs: 60_000 } });
  const old = (await acquire(1)).body.id;
  const { id } = (await acquire(2)).body;
  expect(await acquire(1)).toMatchObject(problem(409, "TSO_FENCED"));
  expect(await send(`POST /v1/leases/${old}/renew`)).toMatchObject(problem(410, "TSO_LEASE_LOST"));
  expect(await send(`POST /v1/leases/${id}/renew`)).toMatchObject({ status: 200, body: { id } });
  expect((await send(`DELETE /v1/leases/${id}`)).status).toBe(204);
  expect(await send(`POST /v1/leases/${id}/renew`)).toMatchObject(problem(410, "TSO_LEASE_LOST"));
});

test("a request without a holder epoch gets only a free lease", async () => {
  const { send } = await startApi();
  const acquire = () => send("POST /v1/leases", { body: { holder: "mailer", ttlMs: 60_000 } });
  const { id } = (await acquire()).body;
  expect(await acquire()).toMatchObject(problem(409, "TSO_LEASE_HELD", "mailer"));
  await send(`DELETE /v1/leases/${id}`);
  expect((await acquire()).status).toBe(200);
});

test("after an unknown outcome, the problem says how to get the lease that was granted", async () => {
  const { send, server } = await startApi();
  const method = server.methods.find(({ path }) => path.endsWith("/AcquireExclusiveLease"));
  if (method === undefined || !("handle" in method)) throw new Error("no such method");
  const { handle } = method;
  method.handle = (request, call) => {
    method.handle = handle;
    handle(request, { ...call, reply: () => call.fail(Status.UNAVAILABLE, "the answer is lost") });
  };
  const body = { holder: "mailer", ttlMs: 60_000 };
  const lost = await send("POST /v1/leases", { body });
  expect(lost).toMatchObject(
    problem(503, "TSO_OUTCOME_UNKNOWN", "/v1/leases/exclusive", "unknown"),
  );
  const [granted] = server.serving.view.leases();
  const [, holderEpoch] = /holderEpoch (\d+)/.exec(JSON.stringify(lost.body)) ?? [];
  const again = await send("POST /v1/leases/exclusive", { body: { ...body, holderEpoch } });
  expect(again).toMatchObject({ status: 200, body: { id: `${granted?.id}` } });
});

test("an exclusive lease has one holder, and a request that has waited tries again", async () => {
  const { send, server } = await startApi();
  const acquire = (fields: object) =>
    send("POST /v1/leases/exclusive", { body: { holder: "mailer", ttlMs: 60_000, ...fields } });
  expect(await acquire({ holderEpoch: Date.now() })).toMatchObject(problem(400, INVALID, "omit"));
  const holderEpoch = (await send("POST /v1/timestamps")).body.timestamp;
  const { id } = (await acquire({ holderEpoch })).body;
  expect(await acquire({ holderEpoch })).toMatchObject({ status: 200, body: { id } });
  expect(await acquire({})).toMatchObject(problem(409, "TSO_LEASE_HELD", "mailer"));

  // The lease is released between the end of the wait and the next call.
  const method = server.methods.find(({ path }) => path.endsWith("/AcquireExclusiveLease"));
  if (method === undefined || !("handle" in method)) throw new Error("no such method");
  const { handle } = method;
  method.handle = (request, call) => {
    method.handle = handle;
    handle(request, {
      ...call,
      reply: (message) => {
        const copy = new Uint8Array(message);
        void send(`DELETE /v1/leases/${id}`).then(() => call.reply(copy));
      },
    });
  };
  expect((await acquire({ waitMs: 10 })).status).toBe(200);
});

test("a request whose outcome is unknown says so, and its repetition gets one number", async () => {
  const { send, driver } = await startApi();
  await send(NEXT, claimed("a"));
  driver.answer = () => ({ type: "unknown", reason: "storage" });
  expect(await send(NEXT, claimed("b"))).toMatchObject(
    problem(503, "TSO_OUTCOME_UNKNOWN", "again", "unknown"),
  );
  driver.answer = undefined;
  await expect.poll(async () => (await send(NEXT, claimed("b"))).body.start).toBe("1");
});

test("the HTTP port is off by default, and a failed start leaves no port open", async () => {
  const { server } = await startApi({ httpListen: undefined });
  expect(server.httpAddress).toBeUndefined();
  const httpListen = `127.0.0.1:${await reservePort()}`;
  for (const [options, detail] of [
    [{ httpListen }, "requires listen"],
    [{ listen: "127.0.0.1:0", httpListen: "8080" }, '"8080"'],
    [{ listen: "127.0.0.1:0", httpListen: server.address }, "EADDRINUSE"],
    [{ listen: server.address, httpListen }, "EADDRINUSE"],
  ] as const) {
    await expect(OracleServer.start({ driver: memoryDriver(), ...options })).rejects.toMatchObject({
      code: "TSO_INVALID_OPTION",
      detail: expect.stringContaining(detail),
    });
  }
  expect((await startApi({ httpListen })).server.httpAddress).toBe(httpListen);
});
