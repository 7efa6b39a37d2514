/** curl, a stock grpc-js client and `tsoracle call` use an application on real ports. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Client, credentials, Metadata, type ServiceError, status } from "@grpc/grpc-js";
import { loadSync, type MethodDefinition } from "@grpc/proto-loader";
import { Validator } from "@seriousme/openapi-schema-validator";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { defineMachine, startNode, table } from "../../../../src/app/index.ts";
import { connect } from "../../../../src/client/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import { reservePort, reservePorts } from "../../../support/processes/ports.ts";
import {
  COMMAND,
  commandEnvironment,
  Processes,
} from "../../../support/processes/server-process.ts";
import { CURL_ENV, isMissing } from "../../../support/tools.ts";
import { FaultProxy } from "../../../support/wire/fault-proxy.ts";

const counter = defineMachine({
  state: { totals: table<string, number>() },
  commands: {
    add: ({ totals }, input: unknown, tx) => {
      totals.set("all", (totals.get("all") ?? 0) + 1);
      return { input, user: tx.user };
    },
    decline: (_, size: number, tx) =>
      tx.refuse("é".repeat(size), { code: "closed", data: [1n, "x".repeat(size)] }),
    crash: ({ totals }) => {
      throw new Error(`the total is ${totals.get("all")}`);
    },
    concealed: ({ totals }) => void totals.set("all", -1),
  },
  queries: {
    total: ({ totals }) => totals.get("all") ?? 0,
    page: ({ totals }) => totals.page({ token: `the total is ${totals.get("all")}` }),
  },
});

const writer = createToken();
const reader = createToken();
const PROTO = fileURLToPath(new URL("../../../../proto", import.meta.url));
const TAGGED = '[{"$bigint":"18446744073709551615"},{"$bytes":"AQI="},{"$$a":"é"}]';
const ECHO = `{"input":${TAGGED},"user":"writer"}`;
const BAD_INPUTS = [
  ["{", "not valid JSON"],
  ['{"a":1,"a":2}', "appears twice"],
  ["9007199254740993", "would be rounded"],
  ["1790000000000000256", '{"$bigint":"1790000000000000256"}'],
  ["[".repeat(8_000), "nested more than 64"],
  [`${"[".repeat(65)}${"]".repeat(65)}`, "nested more than 64"],
] as const;

const processes = new Processes();
const run = promisify(execFile);
type Node = Awaited<ReturnType<typeof startCluster>>[number];
let nodes: readonly Node[] = [];
/** The node that receives the requests. It is a follower until the last test. */
let target: Node;

beforeAll(async () => {
  nodes = await startCluster();
  await nodes[0]?.machines.counter.add(0, { deadlineMs: 50_000 });
  target = nodes.find((node) => node.status().role !== "leader") as Node;
}, 60_000);

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  await processes.end();
});

describe("a stock gRPC client", () => {
  test("finds the service by reflection", async () => {
    const { client, method } = load(
      "grpc/reflection/v1/reflection.proto",
      "grpc.reflection.v1.ServerReflection",
      "ServerReflectionInfo",
    );
    const { path, requestSerialize, responseDeserialize } = method;
    const stream = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    stream.end({ listServices: "*" });
    const [response] = await stream.toArray();
    expect(response.listServicesResponse.service).toContainEqual({
      name: "tsoracle.app.v1.ApplicationService",
    });
  });

  test("runs a command once, and a query", async () => {
    const before = await readTotal();
    expect(await grpc({ name: "add", input: TAGGED })).toEqual({ result: ECHO });
    expect(await grpc({ name: "total" }, reader.token)).toEqual({ result: `${before + 1}` });
  });

  test("may send the byte order mark of a file", async () => {
    expect(await grpc({ name: "add", input: `\ufeff${TAGGED}` })).toEqual({ result: ECHO });
  });

  test("receives a refusal in trailers that fit", async () => {
    expect(await grpc({ name: "decline", input: "1" })).toEqual({
      status: "FAILED_PRECONDITION",
      code: "TSO_COMMAND_REFUSED",
      details: "é",
      refusal: '{"code":"closed","data":[{"$bigint":"1"},"x"]}',
    });
    expect(await grpc({ name: "decline", input: "50000" })).toMatchObject({
      refusal: '{"code":"closed","truncated":true}',
    });
  });

  test("changes nothing with a bad request", async () => {
    const before = await readTotal();
    const invalid = (text: string) => ({
      status: "INVALID_ARGUMENT",
      code: "TSO_INVALID_ARGUMENT",
      details: expect.stringContaining(text),
    });
    for (const [input, text] of BAD_INPUTS) {
      expect(await grpc({ name: "add", input })).toEqual(invalid(text));
    }
    const input = `"${"x".repeat(300_000)}"`;
    expect(await grpc({ name: "add", input })).toEqual(invalid("the limit is 262144"));
    expect(await grpc({ name: "concealed" })).toEqual(invalid("does not expose"));
    expect(await grpc({ name: "add", requires: ["tax"] })).toEqual(invalid("features"));
    expect(await grpc({ name: "total", requires: ["tax"] })).toEqual(invalid("is a query"));
    expect(await grpc({ name: "total", requires: ["claim=a"] })).toEqual(invalid("Only a command"));
    expect(await grpc({ name: "add", requires: ["claim="] })).toEqual(invalid("0 bytes"));
    expect(await grpc({ name: "add", deadlineMs: 60_001 })).toEqual(invalid("limit is 60000"));
    expect(await grpc({ name: "add" }, reader.token)).toMatchObject({
      status: "PERMISSION_DENIED",
      code: "TSO_DENIED",
    });
    expect(await grpc({ name: "add" }, createToken().token)).toMatchObject({
      status: "UNAUTHENTICATED",
      code: "TSO_UNAUTHENTICATED",
    });
    expect(await readTotal()).toBe(before);
  });
});

describe.skipIf(isMissing("curl"))("curl", () => {
  test("runs a command once, and a query", async () => {
    const before = await readTotal();
    expect(await post("add", `{"input":${TAGGED}}`)).toEqual([200, { result: JSON.parse(ECHO) }]);
    expect(await post("total", "")).toEqual([200, { result: before + 1 }]);
  });

  test("may send an Idempotency-Key with a query, whose result is not stored", async () => {
    const header = ["-H", "Idempotency-Key: every-post"];
    const [, { result }] = await post("total", "", header);
    await post("add", "");
    expect(await post("total", "", header)).toEqual([200, { result: result + 1 }]);
  });

  test("receives a large double with an exponent, and may send a byte order mark", async () => {
    const url = `http://${target.server.httpAddress}/v1/machines/counter/add`;
    const args = ["-s", "-H", `Authorization: Bearer ${writer.token}`, url];
    const body = '\ufeff{"input":1.79e18}';
    const { stdout } = await run("curl", [...args, "-d", body], { env: CURL_ENV });
    expect(stdout).toContain('"input":1.79e+18');
  });

  test("receives the whole refusal", async () => {
    const refusal = { code: "closed", data: [{ $bigint: "1" }, "x".repeat(5_000)] };
    expect(await post("decline", '{"input":5000}')).toMatchObject([
      422,
      { code: "TSO_COMMAND_REFUSED", outcome: "not-applied", refusal },
    ]);
  });

  test("changes nothing with a bad request", async () => {
    const before = await readTotal();
    const problem = (httpStatus: number, text: string) => [
      httpStatus,
      { outcome: "not-applied", detail: expect.stringContaining(text) },
    ];
    for (const [input, text] of BAD_INPUTS) {
      expect(await post("add", `{"input":${input}}`)).toMatchObject(problem(400, text));
    }
    for (const [name, body, args, httpStatus, text] of [
      ["concealed", "", [], 400, "does not expose"],
      ["add", '{"order":1}', [], 400, "takes input"],
      ["add", "[1]", [], 400, "a JSON object"],
      ["add", '{"requires":["tax"]}', [], 400, "features"],
      ["add", `{"input":"${"x".repeat(17_000)}"}`, [], 413, "larger"],
      ["add", "", ["-H", "Idempotency-Key;"], 400, "0 bytes"],
      ["add", "", ["-H", "Idempotency-Key: a, b"], 400, "one value"],
      ["add", "", ["-H", "Idempotency-Key: é"], 400, 'the field "claim"'],
      ["add", "", ["-H", 'Idempotency-Key: "a "'], 400, "padding"],
      ["add", "", ["-H", "Idempotency-Key: a", "-H", "Idempotency-Key: a"], 400, "several"],
      ["add", '{"claim":"a"}', ["-H", "Idempotency-Key: b"], 400, "several"],
      ["add", '{"requires":["claim=a"]}', ["-H", "Idempotency-Key: b"], 400, "several"],
      ["add", '{"claim":null}', [], 400, "claim must be a string"],
      ["total", '{"claim":"a"}', [], 400, "Only a command"],
      ["add", "", ["-H", "Origin: null"], 403, "Origin"],
      ["add", "", ["-X", "GET"], 405, "POST"],
    ] as const) {
      expect(await post(name, body, args)).toMatchObject(problem(httpStatus, text));
    }
    expect(await post("add", "", [], reader.token)).toMatchObject(problem(403, "may not call"));
    expect(await post("add", "", [], createToken().token)).toMatchObject(problem(401, "token"));
    expect(await readTotal()).toBe(before);
  });

  test("sees in the OpenAPI document only the names that it may call", async () => {
    const list = async (token: string) => {
      const [, document] = await curl("openapi.json", [], token);
      expect(JSON.stringify(document)).not.toContain("concealed");
      return Object.keys(document.paths).flatMap((path) => path.split("/machines/")[1] ?? []);
    };
    expect(await list(writer.token)).toEqual(
      ["add", "crash", "decline", "page", "total"].map((name) => `counter/${name}`),
    );
    expect(await list(reader.token)).toEqual(["counter/total"]);
    expect(await list(createToken().token)).toEqual([]);
  });

  test("finds the same named types in the OpenAPI document, whatever it may call", async () => {
    for (const { token } of [writer, reader]) {
      const [, document] = await curl("openapi.json", [], token);
      expect(await new Validator().validate(document)).toEqual({ valid: true });
      const operation = JSON.stringify(document.paths["/v1/machines/counter/total"]);
      expect(operation).toMatch(/schemas\/CallRequest.*schemas\/CallResponse/);
      expect(operation).toContain('"name":"Idempotency-Key","in":"header"');
    }
  });
});

test.skipIf(isMissing("curl")).each([
  ["crash", "TSO_COMMAND_FAILED"],
  ["page", "TSO_INVALID_ARGUMENT"],
])("the failure of %s shows no stored value over gRPC or HTTP", async (name, code) => {
  const message = expect.not.stringContaining("the total is");
  expect(await grpc({ name })).toMatchObject({ code, details: message });
  expect((await post(name, ""))[1]).toMatchObject({ code, detail: message });
});

describe.skipIf(isMissing("curl"))("a claim", () => {
  test.each([
    ["a+b@c%2B=d e", ["a+b@c%2B=d e", '"a+b@c%2B=d e"']],
    ['a,"b"', ['"a,\\"b\\""']],
    ["注文-é", []],
  ])("%s is one call over every transport", async (claim, headers) => {
    const before = await readTotal();
    await using app = connect<{ counter: typeof counter }>({
      endpoints: `${target.server.address}`,
      token: writer.token,
    });
    const requires = [`claim=${claim}`];
    const echo = [200, { result: JSON.parse(ECHO) }];
    expect(await grpc({ name: "add", input: TAGGED, requires })).toEqual({ result: ECHO });
    expect(await post("add", `{"input":${TAGGED},"claim":${JSON.stringify(claim)}}`)).toEqual(echo);
    for (const header of headers) {
      const args = ["-H", `Idempotency-Key: ${header}`];
      expect(await post("add", `{"input":${TAGGED}}`, args)).toEqual(echo);
    }
    expect(await cli(["add", TAGGED, "--claim", claim])).toMatchObject({ stdout: `${ECHO}\n` });
    await app.machines.counter.add([2n ** 64n - 1n, Uint8Array.of(1, 2), { $a: "é" }], { claim });
    expect(await readTotal()).toBe(before + 1);
  });

  test("with another input has the same code over every transport", async () => {
    const code = "TSO_CLAIM_DIFFERS";
    const header = ["-H", "Idempotency-Key: differs"];
    await post("add", '{"input":1}', header);
    expect(await post("add", '{"input":2}', header)).toMatchObject([422, { code }]);
    const overGrpc = await grpc({ name: "add", requires: ["claim=differs"] });
    expect(overGrpc).toMatchObject({ status: "ALREADY_EXISTS", code });
    const ended = await cli(["add", "--claim", "differs"]);
    expect(ended).toMatchObject({ code: 3, stderr: expect.stringContaining(code) });
  });
});

describe("tsoracle call", () => {
  test("skips a node that is down, and prints the result", async () => {
    const before = await readTotal();
    const endpoints = `127.0.0.1:${await reservePort()},${target.server.address}`;
    expect(await cli(["add", TAGGED], endpoints)).toMatchObject({ code: 0, stdout: `${ECHO}\n` });
    expect(await readTotal()).toBe(before + 1);
  });

  test.each([
    [["decline", "1"], 3, 'TSO_COMMAND_REFUSED: é {"code":"closed"'],
    [["concealed"], 2, "does not expose"],
    [["add", "order-17"], 2, `'"order-17"'`],
    [["decline", "\ufeff1"], 3, "TSO_COMMAND_REFUSED"],
    [["add", ""], 2, "not valid JSON"],
    [["add", "--claim", ""], 2, "0 bytes"],
    [["add", "--claim", "a\r"], 2, "CRLF"],
    [["add", "--requires", "claim=a"], 2, "--claim"],
    [["total", "--claim", "a"], 2, "Only a command"],
  ])("%j exits with %i", async (args, code, text) => {
    expect(await cli(args)).toEqual({ code, stdout: "", stderr: expect.stringContaining(text) });
  });

  test("does not repeat a command whose response is lost", async () => {
    const before = await readTotal();
    const ended = await cli(["add"], await loseFirstResponse("writer"));
    expect(ended).toMatchObject({ code: 4, stderr: expect.stringContaining("outcome is unknown") });
    expect(await readTotal()).toBe(before + 1);
  });

  test("repeats such a command if it has a claim", async () => {
    const before = await readTotal();
    const ended = await cli(["add", TAGGED, "--claim", "lost"], await loseFirstResponse("writer"));
    expect(ended).toMatchObject({ code: 0, stdout: `${ECHO}\n` });
    expect(await readTotal()).toBe(before + 1);
  });

  test("does not take the refusal of a retry for the outcome of the first attempt", async () => {
    const ended = await cli(
      ["decline", "1", "--claim", "no"],
      await loseFirstResponse("tsoracle-"),
    );
    expect(ended).toMatchObject({ code: 4, stderr: expect.stringContaining("COMMAND_REFUSED") });
  });
});

// This test ends the cluster.
test.skipIf(isMissing("curl"))("an unknown outcome has no status that is retried", async () => {
  const leader = nodes.find((node) => node.status().role === "leader") as Node;
  await Promise.all(nodes.filter((node) => node !== leader).map((node) => node.close()));
  target = leader;
  const [overGrpc, overHttp] = await Promise.all([
    grpc({ name: "add", deadlineMs: 300 }),
    post("add", '{"deadlineMs":300}', ["--retry", "3"]),
  ]);
  expect(overGrpc).toMatchObject({ status: "UNKNOWN", code: "TSO_OUTCOME_UNKNOWN" });
  expect(overHttp).toMatchObject([424, { code: "TSO_OUTCOME_UNKNOWN", outcome: "unknown" }]);
});

async function startCluster() {
  const ports = await reservePorts(3);
  const peers = ports.map((port, at) => ({ id: at + 1, address: `127.0.0.1:${port}` }));
  const start = (id: number) =>
    startNode({
      id,
      peers,
      directory: processes.directory(),
      init: true,
      logger: silentLogger,
      machines: { counter },
      electionTimeoutMs: 5_000, // a leader without a majority must still accept the last calls
      expose: { counter: ["add", "crash", "decline", "page", "total"] },
      access: {
        writer: { tokens: [writer.hash], call: { counter: true } },
        reader: { tokens: [reader.hash], call: { counter: ["total"] } },
      },
      oracle: { listen: "127.0.0.1:0", httpListen: "127.0.0.1:0" },
    });
  return Promise.all([1, 2, 3].map(start));
}

/** Returns the address of a proxy that breaks the connection at the first response with `text`. */
async function loseFirstResponse(text: string): Promise<string> {
  let isLost = false;
  const proxy = await FaultProxy.start(`${target.server.address}`, (_, far) => ({
    responses: {
      chunk: (bytes) => {
        if (isLost || !bytes.includes(text)) return bytes;
        isLost = true;
        return void far.destroy();
      },
    },
  }));
  onTestFinished(() => proxy.close());
  return proxy.address;
}

function readTotal(): Promise<number> {
  return target.queries.counter.total();
}

function load(file: string, service: string, name: string) {
  const definition = loadSync(file, { includeDirs: [PROTO] });
  const method: MethodDefinition<object, object> = Object(definition[service])[name];
  const client = new Client(`${target.server.address}`, credentials.createInsecure(), {
    "grpc.enable_http_proxy": 0,
  });
  onTestFinished(() => client.close());
  return { client, method };
}

function grpc(request: object, token = writer.token): Promise<object | undefined> {
  const service = "tsoracle.app.v1.ApplicationService";
  const { client, method } = load("tsoracle/app/v1/app.proto", service, "Call");
  const { path, requestSerialize: write, responseDeserialize: read } = method;
  const metadata = new Metadata();
  metadata.set("authorization", `Bearer ${token}`);
  return new Promise((resolve) => {
    const message = { machine: "counter", ...request };
    client.makeUnaryRequest(path, write, read, message, metadata, (error, response) =>
      resolve(error === null ? response : describeFailure(error)),
    );
  });
}

function describeFailure({ code, details, metadata }: ServiceError): object {
  const refusal = metadata.get("tsoracle-refusal-bin")[0]?.toString();
  return { status: status[code], code: metadata.get("tsoracle-code")[0], details, refusal };
}

function post(name: string, body: string, args: readonly string[] = [], token = writer.token) {
  return curl(`machines/counter/${name}`, ["-d", body, ...args], token);
}

async function curl(path: string, args: readonly string[], token: string) {
  const url = `http://${target.server.httpAddress}/v1/${path}`;
  const common = ["-s", "-w", "%{http_code}", "-H", `Authorization: Bearer ${token}`];
  const { stdout } = await run("curl", [...common, ...args, url], { env: CURL_ENV });
  return [Number(stdout.slice(-3)), JSON.parse(stdout.slice(0, -3))];
}

async function cli(args: readonly string[], endpoints = `${target.server.address}`) {
  const env = { ...commandEnvironment(), TSORACLE_TOKEN: writer.token };
  const all = [COMMAND, "call", "counter", ...args, "--endpoints", endpoints];
  const ended = await run(process.execPath, all, { env }).catch((error) => error);
  return { code: ended.code ?? 0, stdout: ended.stdout, stderr: ended.stderr };
}
