/** Checks the OpenAPI document, and real responses against it, with third-party validators. */
import { Validator } from "@seriousme/openapi-schema-validator";
import { Ajv2020 } from "ajv/dist/2020.js";
import formats from "ajv-formats";
import { expect, onTestFinished, test } from "vitest";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import { STATUSES } from "../../../../src/server/http/problem.ts";
import { OracleServer } from "../../../../src/server/server.ts";
import type { ServerClaimOptions } from "../../../../src/server/shared/options.ts";
import { readFile } from "../../../support/manual.ts";

type Content = Readonly<Record<string, { readonly schema: object }>>;

interface Operation {
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>;
}

type Paths = Readonly<Record<string, Readonly<Record<string, Operation>>>>;

interface Request {
  /** Replaces `{key}` or `{id}`. */
  readonly name?: string;
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
  /** Replaces the operation's method. */
  readonly method?: string;
}

interface Response {
  readonly status: number;
  readonly json: Readonly<Record<string, unknown>>;
}

const OWNER = createToken();
const GUEST = createToken();
const NEXT = "POST /v1/sequences/{key}/next";
const TIMESTAMPS = "POST /v1/timestamps";
const EXCLUSIVE = "POST /v1/leases/exclusive";
const RENEW = "POST /v1/leases/{id}/renew";

const ajv = formats.default(new Ajv2020({ strict: true, allErrors: true }));
const claim = (value: string) => ({ "idempotency-key": value });

test("every route succeeds with a response that the document describes", async () => {
  const { send, paths, succeeded } = await start();
  const since = new Date().toISOString();
  const most = `${2n ** 64n - 10n}`;
  await send(TIMESTAMPS);
  const { timestamp } = (await send(TIMESTAMPS, { body: { count: 3 } })).json;
  await send(NEXT, { headers: claim("a") });
  await send(NEXT, { name: "b/é", body: { claim: "é", count: 2, first: most, since } });
  await send(NEXT, { name: "c", headers: claim("a"), body: { first: "1", since } });
  await send("GET /v1/sequences/{key}", { name: "b/é" });
  await send("POST /v1/leases", { body: { holder: "a", holderEpoch: "1", ttlMs: 60_000 } });
  const body = { holder: "b", ttlMs: 60_000, waitMs: 1, holderEpoch: timestamp };
  const name = `${(await send(EXCLUSIVE, { body })).json["id"]}`;
  await send(RENEW, { name });
  await send("DELETE /v1/leases/{id}", { name });
  await send("GET /v1/frontier");
  await send("GET /v1/openapi.json");

  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
  );
  expect(succeeded).toHaveLength(12);
  expect(new Set(succeeded)).toEqual(new Set(operations));
  const page = readFile("docs/reference/http.md");
  expect(operations.filter((each) => !page.includes(`| \`${each}\` |`))).toEqual([]);
});

test("the document avoids what breaks generated clients", async () => {
  const { send } = await start();
  JSON.stringify((await send("GET /v1/openapi.json")).json, (name, value) => {
    expect(name).not.toMatch(/^(one|any)Of$/);
    expect(value).not.toBe("mutualTLS");
    if (value.maximum >= 2 ** 31) expect(value.format, name).toBe("int64");
    if (value.type === "object") expect(value).toHaveProperty("additionalProperties");
    return value;
  });
});

test("the document and the server agree on the limits of fields", async () => {
  const { send, paths } = await start();
  const lease = { holder: "b", ttlMs: 60_000 };
  for (const [route, body] of [
    ...[0, 1, 128, 1_025].map((n) => [EXCLUSIVE, { ...lease, holder: "a".repeat(n) }] as const),
    ...[1, "1", `${2 ** 53}`].map((holderEpoch) => [EXCLUSIVE, { ...lease, holderEpoch }] as const),
    ...[0, 1, 256, 257].map((n) => [NEXT, { claim: "a".repeat(n) }] as const),
    [NEXT, { claim: "b", first: "1".repeat(21) }] as const,
  ]) {
    const content = paths[route.replace("POST ", "")]?.["post"]?.requestBody?.content;
    const isValid = ajv.validate(content?.["application/json"]?.schema ?? false, body);
    expect((await send(route, { body })).status, JSON.stringify(body)).toBe(isValid ? 200 : 400);
  }
});

test("every kind of error is a problem that the document describes", async () => {
  const seen = new Set<unknown>();
  const page = readFile("docs/reference/http.md");
  const refused = async (status: number, code: string, sent: Promise<Response>): Promise<void> => {
    expect(await sent).toMatchObject({ status, json: { status, code } });
    expect(page).toMatch(new RegExp(`^\\| [^|]*${status}[^|]* \\| [^|]*\`${code}\``, "m"));
    seen.add(code);
  };

  // These requests take as long as the server's deadline, so they run alongside the others.
  const hung = await start();
  const end = Promise.withResolvers<"committed">();
  onTestFinished(() => end.resolve("committed"));
  hung.driver.script(end.promise);
  hung.driver.confirms = () => end.promise.then(() => true);
  const late = [
    hung.send(NEXT, { headers: claim("a") }),
    hung.send("GET /v1/sequences/{key}"),
  ] as const;

  const { send, driver } = await start();
  const invalid = (status: number, route: string, request: Request): Promise<void> =>
    refused(status, "TSO_INVALID_ARGUMENT", send(route, request));
  await invalid(400, NEXT, {});
  await invalid(400, TIMESTAMPS, { body: { count: 0 } });
  await invalid(403, TIMESTAMPS, { headers: { origin: "http://localhost" } });
  await invalid(404, "GET /v1/sequences/{key}", { name: "unused" });
  await invalid(405, NEXT, { method: "GET" });
  await invalid(413, TIMESTAMPS, { body: { count: "1".repeat(16_384) } });
  await invalid(431, TIMESTAMPS, { headers: { cookie: "a".repeat(16_384) } });
  const as = (token: string) => send(TIMESTAMPS, { headers: { authorization: `Bearer ${token}` } });
  await refused(401, "TSO_UNAUTHENTICATED", as("unknown"));
  await refused(403, "TSO_DENIED", as(GUEST.token));

  const lease = { holder: "a", ttlMs: 300_000 };
  await send(EXCLUSIVE, { body: lease });
  await refused(409, "TSO_LEASE_HELD", send(EXCLUSIVE, { body: lease }));
  await refused(409, "TSO_FENCED", send("POST /v1/leases", { body: { ...lease, holderEpoch: 1 } }));
  await refused(410, "TSO_LEASE_LOST", send(RENEW, { name: "1" }));

  await send(NEXT, { headers: claim("a") });
  await refused(422, "TSO_CLAIM_DIFFERS", send(NEXT, { headers: claim("a"), body: { count: 2 } }));
  await send(NEXT, { name: "full", headers: claim("a"), body: { first: `${2n ** 64n - 2n}` } });
  await refused(409, "TSO_LIMIT_REACHED", send(NEXT, { name: "full", headers: claim("b") }));

  const expiring = await start({ retentionMs: 3_600_000 });
  const old = { headers: claim("a"), body: { since: 0 } };
  await refused(410, "TSO_CLAIM_FORGOTTEN", expiring.send(NEXT, old));

  const withoutClaims = await start({}, { ...memoryDriver(), claims: false });
  await refused(500, "TSO_SERVER_ERROR", withoutClaims.send(NEXT, { headers: claim("a") }));

  driver.answer = () => ({ type: "not-applied", reason: "overloaded" });
  await refused(503, "TSO_OVERLOADED", send(NEXT, { headers: claim("b") }));
  driver.answer = undefined;
  driver.loseLeader();
  await refused(503, "TSO_NO_LEADER", send("GET /v1/frontier"));
  await refused(503, "TSO_OUTCOME_UNKNOWN", late[0]);
  await refused(503, "TSO_DEADLINE", late[1]);
  expect(seen).toEqual(new Set(Object.keys(STATUSES)));
});

/** Starts a server, and validates its document. `send` validates each exchange against it. */
async function start(claims: ServerClaimOptions = {}, driver = memoryDriver()) {
  const server = await OracleServer.start({
    driver,
    claims,
    listen: "127.0.0.1:0",
    httpListen: "127.0.0.1:0",
    access: {
      owner: { tokens: [OWNER.hash], take: [""], leases: [""] },
      guest: { tokens: [GUEST.hash] },
    },
  });
  onTestFinished(async () => {
    await server.close();
    await driver.close();
  });
  for await (const { type } of server.states()) if (type === "serving") break;
  const base = `http://${server.httpAddress}`;
  const validator = new Validator();
  const document = await (await fetch(`${base}/v1/openapi.json`)).text();
  expect(await validator.validate(JSON.parse(document))).toEqual({ valid: true });
  const paths = validator.resolveRefs()["paths"] as Paths;
  const succeeded: string[] = [];

  const send = async (route: string, request: Request = {}): Promise<Response> => {
    const [method = "", path = ""] = route.split(" ");
    const { name = "key", body, headers } = request;
    const response = await fetch(base + path.replace(/\{\w+\}/, encodeURIComponent(name)), {
      method: request.method ?? method,
      headers: { authorization: `Bearer ${OWNER.token}`, ...headers },
      ...(body && { body: JSON.stringify(body) }),
    });
    const { status, ok } = response;
    const text = await response.text();
    const json = JSON.parse(text || "{}");
    const { responses = {}, requestBody } = paths[path]?.[method.toLowerCase()] ?? {};
    const described = responses[status] ?? (ok ? undefined : responses["default"]);
    expect(described, `${route} ${status}`).toBeDefined();
    if (described?.content === undefined) {
      expect(text).toBe("");
    } else {
      const schema = described.content[response.headers.get("content-type") ?? ""]?.schema;
      // The document allows later releases to add fields, but this release must list all of its own.
      const additionalProperties = path.endsWith("openapi.json");
      expectValid(schema && { ...schema, additionalProperties }, json);
    }
    if (ok && body) expectValid(requestBody?.content["application/json"]?.schema, body);
    if (ok) succeeded.push(route);
    return { status, json };
  };
  return { driver, paths, send, succeeded };
}

function expectValid(schema: object | undefined, value: unknown): void {
  const isValid = ajv.validate(schema ?? false, value);
  expect(isValid, `${JSON.stringify(value)}: ${ajv.errorsText()}`).toBe(true);
}
