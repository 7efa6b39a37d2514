/** Health checks and reflection on a server's port, as clients that are not ours use them. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import {
  type ChannelCredentials,
  type Client,
  type ClientReadableStream,
  credentials,
  makeGenericClientConstructor,
  Server,
  ServerCredentials,
  type ServiceDefinition,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { afterAll, afterEach, expect, test } from "vitest";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import {
  addressOf,
  type Served,
  type ServedOptions,
  serve,
  waitUntilServing,
} from "../../../support/oracle/served.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { readPem } from "../../../support/tls-fixtures.ts";

const file = (path: string): string =>
  fileURLToPath(new URL(`../../../../${path}`, import.meta.url));

interface Answer {
  readonly status: string;
}
interface HealthClient extends Client {
  Check(request: object, done: (error: ServiceError | null, answer?: Answer) => void): unknown;
  List(request: object, done: (error: ServiceError | null, answer?: object) => void): unknown;
  Watch(request: object): ClientReadableStream<Answer>;
}
const loaded = loadSync("grpc/health/v1/health.proto", {
  includeDirs: [file("proto")],
  enums: String,
});
const HEALTH = loaded["grpc.health.v1.Health"] as ServiceDefinition;
const TSO = { service: "tsoracle.v1.TsoService" };

const processes = new Processes();
afterAll(() => processes.end());
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean();
});

async function served(options?: ServedOptions): Promise<Served> {
  const world = await serve(options);
  cleanups.push(() => world.close());
  return world;
}

function clientOf(
  address: string,
  security: ChannelCredentials = credentials.createInsecure(),
): HealthClient {
  const HealthService = makeGenericClientConstructor(HEALTH, "Health");
  const client = new HealthService(address, security, {
    "grpc.ssl_target_name_override": "localhost",
  }) as unknown as HealthClient;
  cleanups.push(() => client.close());
  return client;
}

function check(client: HealthClient, request: object): Promise<string | number | undefined> {
  return new Promise((resolve) =>
    client.Check(request, (error, answer) => resolve(error?.code ?? answer?.status)),
  );
}

/** The states that arrive, then the status with which the call ends. */
async function* watched(client: HealthClient, request: object): AsyncGenerator<string | number> {
  try {
    for await (const answer of client.Watch(request)) yield (answer as Answer).status;
    yield status.OK;
  } catch (error) {
    yield (error as ServiceError).code;
  }
}

test.each(["plain", "TLS"])("grpc-js checks and watches: %s", async (how) => {
  const tls = { cert: readPem("server.pem"), key: readPem("server.key") };
  const { server, driver } = await served(how === "TLS" ? { tls } : {});
  const client = clientOf(
    addressOf(server),
    how === "TLS" ? credentials.createSsl(readPem("authority.pem")) : undefined,
  );
  expect(await check(client, {})).toBe("SERVING");
  expect(await check(client, TSO)).toBe("SERVING");
  expect(await check(client, { service: "other" })).toBe(status.NOT_FOUND);

  const [node, tso, leader, other] = [
    {},
    TSO,
    { service: "tsoracle.leader" },
    { service: "other" },
  ].map((request) => watched(client, request));
  const next = async (states = node) => (await states?.next())?.value;
  expect([await next(node), await next(tso), await next(leader), await next(other)]).toEqual([
    "SERVING",
    "SERVING",
    "SERVING",
    "SERVICE_UNKNOWN",
  ]);
  driver.follow({ epoch: epoch(9n), endpoint: "other:1" });
  expect(await next(leader)).toBe("NOT_SERVING");
  driver.follow(undefined);
  expect(await next(tso)).toBe("NOT_SERVING");
  expect(await check(client, TSO)).toBe("NOT_SERVING");
  expect(await check(client, {})).toBe("SERVING");
  expect(
    await new Promise((resolve) => client.List({}, (_, answer) => resolve(answer))),
  ).toMatchObject({
    statuses: { "": { status: "SERVING" }, "tsoracle.leader": { status: "NOT_SERVING" } },
  });

  const closed = server.close({ graceMs: 60_000 }); // watchers do not hold it up
  expect([await next(node), await next(node)]).toEqual(["NOT_SERVING", status.UNAVAILABLE]);
  expect([await next(tso), await next(other)]).toEqual([status.UNAVAILABLE, status.UNAVAILABLE]);
  await closed;
});

test("a server that stopped by itself says so until it is closed", async () => {
  const { server, driver } = await served();
  const states = watched(clientOf(addressOf(server)), {});
  expect((await states.next()).value).toBe("SERVING");
  await driver.close();
  expect((await states.next()).value).toBe("NOT_SERVING");
  await expect(server.done).rejects.toThrow();
});

const buf = async (...args: readonly string[]): Promise<string> => {
  const curl = ["curl", "--http2-prior-knowledge", "--protocol", "grpc", ...args];
  const { stdout } = await promisify(execFile)(file("node_modules/.bin/buf"), curl);
  return stdout;
};

test("buf curl needs no .proto files", async () => {
  const url = `http://${addressOf((await served()).server)}`;
  expect((await buf("--list-methods", url)).split("\n")).toEqual(
    expect.arrayContaining([
      "grpc.health.v1.Health/Watch",
      "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
      "tsoracle.node.v1.NodeService/Status",
      "tsoracle.v1.TsoService/GetTs",
    ]),
  );
  const granted = await buf("-d", '{"count":3}', `${url}/tsoracle.v1.TsoService/GetTs`);
  expect(JSON.parse(granted)).toMatchObject({ count: 3 });
});

test("an open call of reflection does not hold up a server that closes", async () => {
  const { server } = await served();
  const path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
  const same = (bytes: Buffer): Buffer => bytes;
  const call = clientOf(addressOf(server)).makeBidiStreamRequest(path, same, same);
  const ended = new Promise((resolve) => call.once("error", resolve));
  call.write(Buffer.of(0x3a, 0)); // which services there are
  await new Promise((resolve) => call.once("data", resolve));
  await server.close({ graceMs: 5_000 });
  expect(await ended).toMatchObject({ details: "the server is shutting down" });
});

test("--no-reflection turns it off, but not the health checks", async () => {
  const { address } = await processes.serve(processes.directory(), ["--no-reflection"]);
  await expect(buf("--list-methods", `http://${address}`)).rejects.toThrow("reflection");
  expect(await check(clientOf(address), TSO)).toBe("SERVING");
});

test("attach adds only the oracle's services, and leaves the host's health service in place", async () => {
  const host = new Server();
  cleanups.push(() => host.forceShutdown());
  host.addService(HEALTH, {
    Check: (_: unknown, answer: (error: null, value: object) => void) =>
      answer(null, { status: "NOT_SERVING" }),
  });
  const server = await OracleServer.start({ driver: memoryDriver() });
  cleanups.push(() => server.close());
  server.attach(host);
  const port = await promisify(host.bindAsync.bind(host))(
    "127.0.0.1:0",
    ServerCredentials.createInsecure(),
  );
  await waitUntilServing(server);
  expect(await check(clientOf(`127.0.0.1:${port}`), {})).toBe("NOT_SERVING");
});
