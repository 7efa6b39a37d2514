/** The bounds of the HTTP port, and how it closes. */
import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import { HttpApiPort, type HttpPortOptions } from "../../../../src/server/http/port.ts";
import { type Api, claimed, problem, startApi } from "../../../support/http-api.ts";
import { issue, pair } from "../../../support/wire/certificates.ts";

const NEXT = "POST /v1/sequences/invoices/next";
const rawNext = (claim: number) =>
  `${NEXT} HTTP/1.1\r\nhost: localhost\r\nidempotency-key: raw-${claim}\r\n\r\n`;

/** Sends `bytes`, and collects what arrives until the server closes the connection. */
async function open(address: string | undefined, bytes: string, ca?: Buffer) {
  const target = { host: "127.0.0.1", port: Number(address?.split(":")[1]) };
  const socket = ca === undefined ? connect(target) : connectTls({ ...target, ca });
  onTestFinished(() => void socket.destroy());
  let text = "";
  socket.on("data", (chunk) => {
    text += chunk;
  });
  socket.on("error", () => undefined); // a reset also closes it
  const closed = new Promise<string>((resolve) => socket.on("close", () => resolve(text)));
  await once(socket, "connect");
  socket.write(bytes);
  const statuses = () => [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, code]) => Number(code));
  return { socket, closed, statuses };
}

async function openPort(options: Partial<HttpPortOptions>): Promise<string> {
  const port = await HttpApiPort.listen({
    host: "127.0.0.1",
    port: 0,
    tls: undefined,
    methods: [],
    connectionsMax: 100,
    logger: silentLogger,
    allowTokensWithoutTls: false,
    nameOf: () => undefined,
    findTakingRefusal: () => undefined,
    reliesOnLoopback: () => true,
    reportBug: String,
    ...options,
  });
  onTestFinished(() => port.close(0));
  return `127.0.0.1:${port.port}`;
}

/** Delays the next commit until the returned function is called. */
async function stall({ driver, send }: Api): Promise<() => void> {
  await send(NEXT, claimed("first"));
  const commit = Promise.withResolvers<"committed">();
  driver.script(commit.promise);
  onTestFinished(() => commit.resolve("committed"));
  return () => commit.resolve("committed");
}

const requestsOf = ({ server }: Api) => expect.poll(() => server.serving.counters.requests);

test("bodies and headers are bounded, and responses are counted", async () => {
  const { send, server } = await startApi();
  const post = (bytes: number) => send("POST /v1/timestamps", { body: "{}".padEnd(bytes) });
  expect((await post(16_384)).status).toBe(200);
  expect(await post(16_385)).toMatchObject(problem(413, "TSO_INVALID_ARGUMENT", "16384"));
  expect(await send(NEXT, claimed("a".repeat(17_000)))).toMatchObject(
    problem(431, "TSO_INVALID_ARGUMENT", "16384"),
  );
  const counts = Object.fromEntries(server.readings().httpResponses ?? []);
  expect(counts).toEqual({ 200: 1, 413: 1, 431: 1 });
});

test("a second claim is noticed behind thousands of headers", async () => {
  const { server } = await startApi();
  const rest = `\r\n${"a:\r\n".repeat(2_100)}idempotency-key: b\r\nconnection: close\r\n\r\n`;
  const { closed } = await open(server.httpAddress, rawNext(1).replace("\r\n\r\n", rest));
  expect(await closed).toContain("several claims");
});

test("a client that stops sending is disconnected", async () => {
  const address = await openPort({ receiveMs: 200 });
  const head = "POST /v1/timestamps HTTP/1.1\r\nhost: localhost\r\n";
  for (const bytes of ["", head, `${head}content-length: 2\r\n\r\n{`]) {
    expect(await (await open(address, bytes)).closed).toMatch(/^HTTP\/1\.1 408 .*not-applied/s);
  }
});

test("connections are bounded, and a refusal is logged", async () => {
  const logged: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => void logged.push(fields) };
  const address = await openPort({ connectionsMax: 1, logger });
  const request = "GET /v1/openapi.json HTTP/1.1\r\nhost: localhost\r\n\r\n";
  await expect.poll((await open(address, request)).statuses).toEqual([200]);
  expect(await (await open(address, request)).closed).toBe("");
  expect(logged).toMatchObject([{ event: "connection-refused", connectionsMax: 1 }]);
});

test("pipelined requests are bounded, and the excess allocates nothing", async () => {
  const api = await startApi();
  const resume = await stall(api);
  const requests = Array.from({ length: 66 }, (_, claim) => rawNext(claim));
  const { statuses } = await open(api.server.httpAddress, requests.join(""));
  await requestsOf(api).toBe(65);
  resume();
  await expect.poll(statuses).toEqual([...Array(64).fill(200), 503, 503]);
  expect((await api.send("GET /v1/sequences/invoices")).body.next).toBe("65");
});

test("a request in progress is not reported as refused because of the bytes after it", async () => {
  const api = await startApi();
  await stall(api);
  const { socket, closed } = await open(api.server.httpAddress, rawNext(1));
  await requestsOf(api).toBe(2);
  socket.write("not a request\r\n\r\n");
  expect(await closed).toBe("");
});

test.each(["TCP", "TLS"])("a client that half-closes %s gets its responses", async (transport) => {
  const own = transport === "TLS" ? issue("server") : undefined;
  const { server, driver, send } = await startApi({ tls: own && pair(own) });
  const secure = own && { tls: { ca: own.cert } };
  await send(NEXT, { ...claimed("first"), ...secure });
  const commit = Promise.withResolvers<"committed">();
  driver.script(commit.promise);
  const { socket, closed, statuses } = await open(
    server.httpAddress,
    rawNext(1) + rawNext(2),
    own?.cert,
  );
  await once(socket.end(), "finish");
  // The server has seen the end of that connection by the time it answers a later one.
  await send("GET /v1/openapi.json", secure);
  commit.resolve("committed");
  await closed;
  expect(statuses()).toEqual([200, 200]);
});

test("a request does not wait for a leader if its client may have left", async () => {
  const { server, driver, send } = await startApi();
  driver.loseLeader();
  await expect.poll(() => server.state.type).toBe("not-serving");
  const { socket, closed } = await open(server.httpAddress, rawNext(1));
  await once(socket.end(), "finish");
  await send("GET /v1/openapi.json");
  driver.lead();
  expect(await closed).toMatch(/^HTTP\/1\.1 503 .*not-applied/s);
});

test("a lease does not go to a waiting client that may have left", async () => {
  const { server, send } = await startApi();
  const line = "POST /v1/leases/exclusive";
  const body = { holder: "a", ttlMs: 60_000, waitMs: 1_000 };
  const { id } = (await send(line, { body })).body;
  const json = JSON.stringify(body);
  const request = `${line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${json.length}\r\n\r\n${json}`;
  const { socket, closed } = await open(server.httpAddress, request);
  await once(socket.end(), "finish");
  await send("GET /v1/openapi.json");
  await send(`DELETE /v1/leases/${id}`);
  expect(await closed).toMatch(/^HTTP\/1\.1 409 /);
});

test("a request that the leader does not answer ends with an unknown outcome", async () => {
  const api = await startApi();
  await stall(api);
  expect(await api.send(NEXT, claimed("a"))).toMatchObject(
    problem(503, "TSO_OUTCOME_UNKNOWN", "10000 ms", "unknown"),
  );
});

test("closing waits for a request in progress, but not for an idle connection", async () => {
  const api = await startApi();
  const resume = await stall(api);
  const idle = await open(api.server.httpAddress, "");
  const busy = await open(api.server.httpAddress, rawNext(1));
  await requestsOf(api).toBe(2);
  const closing = api.server.close({ graceMs: 3_600_000 });
  resume();
  expect(await busy.closed).toMatch(/^HTTP\/1\.1 200 .*connection: close.*"start":"1"/is);
  await closing;
  expect(await idle.closed).toBe("");
});

test("closing ends a request after the grace period", async () => {
  const api = await startApi();
  const resume = await stall(api);
  const busy = await open(api.server.httpAddress, rawNext(1));
  await requestsOf(api).toBe(2);
  const closing = api.server.close({ graceMs: 50 });
  expect(await busy.closed).toBe("");
  resume();
  await closing;
});
