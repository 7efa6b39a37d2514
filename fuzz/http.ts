/**
 * Fuzzes the HTTP API of a server in this process. An input is the head of a request, an empty
 * line and a body. The response must be a success or a problem with a 4xx status, and the numbers
 * that it grants must either continue their sequence or repeat an earlier grant.
 */
import { deepStrictEqual, ok } from "node:assert";
import { connect } from "node:net";
import { memoryDriver } from "../src/oracle/drivers/memory.ts";
import { createToken } from "../src/server/access/rules.ts";
import { OracleServer } from "../src/server/server.ts";
import { main } from "./harness.ts";

const { token, hash } = createToken();
const driver = memoryDriver();
const server = await OracleServer.start({
  driver,
  listen: "127.0.0.1:0",
  httpListen: "127.0.0.1:0",
  access: { fuzz: { tokens: [hash], take: ["a"], leases: ["a"] } },
});
for await (const { type } of server.states()) if (type === "serving") break;
const port = Number(server.httpAddress?.split(":")[1]);
/** The next number of each sequence, and every block that has been granted. */
const nextNumbers = new Map<string, bigint>();
const blocks = new Set<string>();

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

await main({
  name: "http",
  corpus: [
    'POST /v1/timestamps\n\n{"count":2}',
    "POST /v1/sequences/a/next\nIdempotency-Key: order-1\n\n",
    'POST /v1/sequences/a%2F%C3%A9/next\nIdempotency-Key: "a,\\"b"\n\n{"count":3,"since":1000}',
    'POST /v1/sequences/a/b/next\n\n{"claim":"é","first":"1000","since":"2020-01-31T12:00:00Z"}',
    "GET /v1/sequences/a\n\n",
    'POST /v1/leases\n\n{"holder":"a","holderEpoch":"1","ttlMs":5000}',
    'POST /v1/leases\n\n{"holder":"abc","ttlMs":5000}',
    'POST /v1/leases/exclusive\n\n{"holder":"ab","ttlMs":5000,"waitMs":0}',
    "POST /v1/leases/1798300813000/renew\n\n",
    "HEAD http://localhost/v1/sequences/a\n\n",
    "DELETE /v1/leases/1\n\n",
    "GET /v1/frontier\nAccept: */*\n\n",
  ].map(utf8),
  words: [
    ...["count", "first", "since", "claim", "holderEpoch", "__proto__"].map((name) => `"${name}":`),
    ...["null", "[]", "{}", '""', "-1", "0.5", "1e308", "4294967296", "9007199254740991"],
    ...["18446744073709551615", "\\ud800", "\\u0000", "%", "%00", "%ff", "%2F", "/", "/..", "?"],
    ...["\nIdempotency-Key: b", "\nOrigin: null", "\nAuthorization: Bearer b", "tsoracle-lost:"],
  ].map(utf8),
  run: async (bytes) => {
    const response = await exchange(frame(bytes));
    const [, status = "", head = "", body = ""] =
      /^HTTP\/1\.1 (\d+) (.*?)\r\n\r\n(.*)$/s.exec(response) ?? [];
    ok(/^(200|204|4\d\d)$/.test(status), response);
    ok(head.includes("cache-control: no-store") && !response.includes(token), response);
    if (status === "204" || /^\s*HEAD /.test(Buffer.from(bytes).toString())) return;
    const json = JSON.parse(body);
    if (status === "200") return checkGrant(json);
    ok(head.includes("content-type: application/problem+json"), response);
    deepStrictEqual([json.status, json.outcome], [Number(status), "not-applied"]);
  },
});
await server.close();
await driver.close();

/** Completes the request, so that the server never waits for more of it. */
function frame(bytes: Uint8Array): Uint8Array {
  const [head = "", ...rest] = Buffer.from(bytes).toString("latin1").split("\n\n");
  const [line, ...headers] = head.split("\n");
  const body = rest.join("\n\n");
  const lines = [
    ...[`${line} HTTP/1.1`, "host: localhost", "connection: close"],
    ...[`authorization: Bearer ${token}`, `content-length: ${body.length}`],
    ...headers.filter((header) => header !== ""),
  ];
  return Buffer.from(`${lines.join("\r\n")}\r\n\r\n${body}`, "latin1");
}

/** Returns everything that the server sends before it closes the connection. */
function exchange(request: Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    let response = "";
    const socket = connect(port, "127.0.0.1").setEncoding("utf8");
    socket.on("data", (text) => {
      response += text;
    });
    socket.on("error", () => undefined).on("close", () => resolve(response));
    socket.write(request);
  });
}

function checkGrant(grant: { key: string; start?: string; count: number; known: boolean }): void {
  const { key, start, count, known } = grant;
  if (start === undefined) return;
  ok(key.startsWith("a"), `the user has no right to ${key}`);
  const block = JSON.stringify([key, start, count]);
  deepStrictEqual(known, blocks.has(block), block);
  if (known) return;
  deepStrictEqual(BigInt(start), nextNumbers.get(key) ?? BigInt(start), block);
  blocks.add(block);
  nextNumbers.set(key, BigInt(start) + BigInt(count));
}
