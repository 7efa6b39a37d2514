/** Every way to start a server refuses a port that anyone could use, before it touches data. */
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { get, type RequestOptions } from "node:https";
import { join } from "node:path";
import { afterEach, describe, expect, test } from "vitest";
import { embedMachines, type NodeOptions, startNode } from "../../../../src/app/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/server.ts";
import { ACCESS } from "../../../support/access.ts";
import { expectUsageError } from "../../../support/in-process.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { issue, pair } from "../../../support/wire/certificates.ts";

/** A host name to the rule, and 127.0.0.1 to the system, so that no test leaves loopback. */
const NAME = "127.1";
const NAMED = `${NAME}:0`;
const LOCAL = "127.0.0.1:0";

const ca = issue("ca", { isCa: true });
const SERVER_TLS = pair(issue("server", { by: ca }));
const MUTUAL_TLS = { ...SERVER_TLS, clientCa: ca.cert };

const processes = new Processes();
afterEach(() => processes.end());

describe("OracleServer.start", () => {
  const start = (options: object) => OracleServer.start({ driver: memoryDriver(), ...options });

  test.each([
    ["listen", { listen: NAMED }],
    ["listen", { listen: NAMED, httpListen: LOCAL, tls: SERVER_TLS }],
    ["httpListen", { listen: LOCAL, httpListen: NAMED }],
  ])("refuses an open %s (%#)", async (name, options) => {
    await expect(start(options)).rejects.toThrow(
      new RegExp(`: ${name} ${NAMED} .* access, .* tls.clientCa.* allowUnauthenticatedCalls`),
    );
  });

  test.each([{ access: ACCESS }, { tls: MUTUAL_TLS }, { allowUnauthenticatedCalls: true }])(
    "listens with rules, client certificates or the waiver (%#)",
    async (options) => {
      await using server = await start({ listen: NAMED, httpListen: NAMED, ...options });
      expect([server.address, server.httpAddress]).toEqual([
        expect.stringContaining(NAME),
        expect.stringContaining(NAME),
      ]);
    },
  );

  test.each([{ access: null }, { tls: { ...SERVER_TLS, clientCa: Buffer.alloc(0) } }])(
    "does not take an empty value for protection (%#)",
    async (options) => {
      await expect(start({ listen: NAMED, ...options })).rejects.toThrow("TSO_INVALID_OPTION");
    },
  );

  test("requires the client certificate on the HTTP port too", async () => {
    await using server = await start({ listen: LOCAL, httpListen: NAMED, tls: MUTUAL_TLS });
    async function request(certificate: RequestOptions): Promise<number> {
      const port = server.httpAddress?.split(":")[1];
      const options = { host: "127.0.0.1", port, ca: ca.cert, agent: false, ...certificate };
      const [response] = await once(get({ ...options, path: "/v1/openapi.json" }), "response");
      return response.resume().statusCode;
    }
    expect(await request(pair(issue("client", { by: ca })))).toBe(200);
    await expect(request({})).rejects.toThrow();
    await expect(request(pair(issue("stranger")))).rejects.toThrow();
  });
});

describe("startNode", () => {
  const start = (directory: string, options: Partial<NodeOptions>) =>
    startNode({ directory, machines: {}, logger: silentLogger, deadlineMs: 60_000, ...options });

  test.each<[object, RegExp]>([
    [{ oracle: { listen: NAMED } }, /oracle.listen 127.1:0 .* allowUnauthenticatedCalls/],
    [{ oracle: { listen: LOCAL, httpListen: NAMED } }, /oracle.httpListen 127.1:0 /],
    [{ oracle: { listen: NAMED }, allowInsecurePeer: true }, /oracle.listen 127.1:0 /],
    [{ oracle: { listen: NAMED }, allowUnauthenticatedCalls: "false" }, /true or false/],
    [{ oracle: { listen: NAMED, allowUnauthenticatedCalls: true } }, /move it up one level/],
    [{ id: 1, peers: "1=app-1:1", allowUnauthenticatedCalls: true }, /app-1:1 .* peerTls/],
    [{ id: 1, peers: "1=app-1:1", peerTls: false }, /peerTls takes an object/],
    [{ id: 1, peers: "1=app-1:1", allowInsecurePeer: "false" }, /true or false/],
    [{ join: { through: "127.0.0.1:1", address: "app-2:1" } }, /app-2:1 .* peerTls/],
  ])("refuses %j, and creates nothing", async (options, message) => {
    const directory = join(processes.directory(), "data");
    await expect(start(directory, { init: true, ...options })).rejects.toThrow(message);
    expect(existsSync(directory)).toBe(false);
  });

  test("leaves used data as it is, and continues once both ports are waived", async () => {
    const directory = processes.directory();
    const [port] = await reservePorts(1);
    const node = { id: 1, peers: `1=${NAME}:${port}`, oracle: { listen: NAMED } };
    const waivers = { allowInsecurePeer: true, allowUnauthenticatedCalls: true };
    async function take(init: boolean): Promise<bigint> {
      await using started = await start(directory, { ...node, ...waivers, init });
      return (await started.oracle.getSeq("invoices", 1)).start;
    }
    expect(await take(true)).toBe(0n);
    const before = readFiles(directory);
    for (const missing of Object.keys(waivers)) {
      const options = { ...node, ...waivers, [missing]: false };
      await expect(start(directory, options)).rejects.toThrow(missing);
      expect(readFiles(directory)).toEqual(before);
    }
    expect(await take(false)).toBe(1n);
  });
});

test("an embedded application is refused before it uses its log, which it closes", async () => {
  const calls: string[] = [];
  const record = (name: string) => async () => void calls.push(name);
  const methods = ["propose", "barrier", "confirm", "leadership", "close"];
  const log = {
    ...Object.fromEntries(methods.map((name) => [name, record(name)])),
    relay: { send: record("send"), listen: record("listen") },
  };
  const starting = embedMachines({}).start(log as never, { listen: NAMED });
  await expect(starting).rejects.toThrow(/listen 127.1:0 .* allowUnauthenticatedCalls/);
  expect(calls).toEqual(["close"]);
});

describe("the command", () => {
  const APP_MODULE = new URL("../../../../dist/app/index.js", import.meta.url);
  const OPEN = `${NAME}:1`;
  const NODE = "paxos --data-dir data --node-id 1 --peers 1=127.0.0.1:2";
  const APP = "paxos --data-dir data --app app.mjs";

  function createProject(options = ""): string {
    const cwd = processes.directory();
    const source = `import { defineApplication } from "${APP_MODULE}";
      export default defineApplication({ machines: {}, ${options} });`;
    writeFileSync(join(cwd, "app.mjs"), source);
    return cwd;
  }

  test.each([
    [`file --state-dir data --listen ${OPEN}`, "--listen"],
    [`file --state-dir data --http-listen ${OPEN}`, "--http-listen"],
    [`${NODE} --tso-peers 1=${OPEN} --allow-insecure-peer`, "--listen"],
    [`${APP} --listen ${OPEN}`, "--listen"],
    [`etcd --etcd-endpoints 127.0.0.1:2 --listen ${OPEN}`, "--listen"],
    [`postgres --postgres-url postgres://127.0.0.1:2/db --listen ${OPEN}`, "--listen"],
  ])("refuses serve %s, and creates nothing", async (line, flag) => {
    const cwd = createProject();
    const env = { TSORACLE_ALLOW_UNAUTHENTICATED_CALLS: "false" };
    const ended = await processes.run(["serve", ...line.split(" "), "--init"], { cwd, env });
    const remedies = ["--access", "--tls-client-ca", "--allow-unauthenticated-calls"];
    expectUsageError(ended, [`${flag} ${OPEN}`, ...remedies]);
    expect(readdirSync(cwd)).toEqual(["app.mjs"]);
  });

  test.each([
    ["file --state-dir data --allow-unauthenticated-calls", ""],
    [`${APP} --allow-unauthenticated-calls`, ""],
    [APP, "allowUnauthenticatedCalls: true"],
  ])("serves with %s %s", async (line, options) => {
    const args = ["serve", ...line.split(" "), "--init", "--listen", NAMED];
    const server = processes.start(args, { cwd: createProject(options) });
    expect(await server.serving()).toContain(NAME);
  });
});

function readFiles(directory: string): ReadonlyMap<string, string> {
  const paths = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
  return new Map(paths.map((path) => [path, readFileSync(path, "base64")]));
}
