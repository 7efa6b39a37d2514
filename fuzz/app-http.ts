/**
 * Fuzzes the HTTP route of a command, after Node's parser. An input is the values of its
 * `Idempotency-Key` headers, each on a line, and then a body. It must be refused without an effect,
 * or take effect once. A repeat must run again only if the request has no claim.
 */
import { deepStrictEqual, ok } from "node:assert";
import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { defineMachine, table } from "../src/app/index.ts";
import { ANONYMOUS_CALLER as caller } from "../src/lib/grpc/core/service.ts";
import { UNRESTRICTED } from "../src/server/access/user.ts";
import { callMachine, type Machines } from "../src/server/http/machines.ts";
import { Problem } from "../src/server/http/problem.ts";
import { TestCluster } from "../src/testing/index.ts";
import { main } from "./harness.ts";

let runs = 0;
const till = defineMachine({
  state: { rows: table<string, number>() },
  features: ["tax"],
  commands: { pay: (_state, _input: unknown) => ++runs },
});
const cluster = await TestCluster.start({
  machines: { till },
  expose: { till: ["pay"] },
  nodes: 1,
});
const { exposed } = cluster.node(1).parts.application;
const admitted = { user: UNRESTRICTED, caller, deny: () => throwError("nobody is denied") };
const machines: Machines = {
  list: () => [],
  call: (_, call) => exposed.call(call, admitted, { deadlineMs: 10_000, signal: undefined }),
};

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

await main({
  name: "app-http",
  corpus: [
    'order-1\n{"input":{"cents":{"$bigint":"5"},"order":1}}',
    '"a,\\"b+c@d"\n{"requires":["tax"],"deadlineMs":100}',
    '{"claim":"é%2B","input":[null,{"$date":"2027-01-31T09:30:00.000Z"}]}',
    '{"requires":["claim=a=b","tax"]}',
    '{"input":1}',
  ].map(utf8),
  words: [
    ...['"claim":"a",', '"claim=b",', '"claim":null,', "b\n", "\n", '""', "undefined"],
    ...["\\r", "\\ud800", "\\ufffd", "+", "@", "%", ",", " ", "x".repeat(255)],
  ].map(utf8),
  run: async (bytes) => {
    const keys = Buffer.from(bytes).toString("latin1").split("\n");
    const body = Buffer.from(keys.pop() ?? "", "latin1");
    const before = runs;
    const first = await post(keys, body);
    if (first instanceof Problem) {
      return ok([400, 422].includes(first.status) && runs === before, first.message);
    }
    const text = new TextDecoder().decode(body);
    const { claim, requires = [] } = JSON.parse(text || "{}") ?? {};
    const claims = [...keys, ...(claim === undefined ? [] : [claim]), ...requires];
    const count = claims.length - requires.filter((each: string) => each === "tax").length;
    ok(count <= 1, "a request with several claims is refused");
    deepStrictEqual(await post(keys, body), count === 1 ? first : { result: before + 2 });
  },
});
await cluster.end();

function post(keys: string[], body: Uint8Array): Promise<unknown> {
  const request = new IncomingMessage(new Socket());
  request.method = "POST";
  request.headersDistinct = keys.length === 0 ? {} : { "idempotency-key": keys };
  const sent = { path: "/v1/machines/till/pay", request, body, caller };
  return callMachine(machines, sent, throwError).catch((error: unknown) =>
    error instanceof Problem ? error : throwError(error),
  );
}

function throwError(error: unknown): never {
  throw error;
}
