/**
 * Checks the HTTP and gRPC APIs with third-party software: nginx and HAProxy with the configurations
 * from the manual, the Go and Java clients that OpenAPI Generator creates with its default options,
 * and Python's gRPC library. Run `npm run build` first.
 *
 *     npx tsx scripts/checks/check-http-clients.ts [NAME]    # only cases whose name contains NAME
 *
 * Requires nginx, HAProxy, Go, a JDK, Maven, and Python with venv. Maven downloads the generator.
 */
import { doesNotMatch, strictEqual } from "node:assert";
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { z } from "zod";
import { command, defineMachine, query, startNode, table } from "../../src/app/index.ts";
import { silentLogger } from "../../src/lib/base/logger.ts";
import { createToken } from "../../src/server/access/rules.ts";
import { ROOT } from "../../test/support/manual.ts";
import { reservePort } from "../../test/support/processes/ports.ts";
import { Processes } from "../../test/support/processes/server-process.ts";
import { checkFrozenNodes, checkProxiedCalls } from "./http-clients/proxied-calls.ts";
import { readConfiguration, startProxy } from "./http-clients/proxies.ts";

const GENERATOR_VERSION = "7.27.0";
const GRPCIO_VERSION = "1.86.1";
const COMMAND_MS = 900_000;
const PROGRAMS = fileURLToPath(new URL("http-clients", import.meta.url));
const KEYS = ["a/b", "INV/2026/", "/a", "a//b", "t/x/../y", "./a", "a/next", "é +%2F?#;"];

/** Each case returns a summary. Its processes are ended afterwards. */
const CASES: Readonly<Record<string, (processes: Processes) => Promise<string>>> = {
  "nginx, paths": checkPaths,
  "nginx, frozen nodes": (all) => checkFrozenNodes(all, "nginx"),
  "nginx, killed nodes": (all) => checkProxiedCalls(all, "nginx", "manual"),
  "nginx, balanced requests": (all) => checkProxiedCalls(all, "nginx", "requests"),
  "nginx, retried requests": (all) => checkProxiedCalls(all, "nginx", "retries"),
  "haproxy, frozen nodes": (all) => checkFrozenNodes(all, "haproxy"),
  "haproxy, killed nodes": (all) => checkProxiedCalls(all, "haproxy", "manual"),
  "haproxy, balanced requests": (all) => checkProxiedCalls(all, "haproxy", "requests"),
  "haproxy, retried requests": (all) => checkProxiedCalls(all, "haproxy", "retries"),
  "python, grpc": checkPython,
  "go, openapi": checkGo,
  "java, openapi": checkJava,
};

const wanted = process.argv[2] ?? "";
const chosen = Object.entries(CASES).filter(([name]) => name.includes(wanted));
if (chosen.length === 0) throw new Error(`no case has "${wanted}" in its name`);

const Order = z.strictObject({ order: z.string(), cents: z.bigint(), note: z.string().optional() });
const ledger = defineMachine({
  state: { invoices: table<string, z.infer<typeof Order>>() },
  commands: {
    issue: command(Order, ({ invoices }, order, tx) => {
      const known = invoices.get(order.order);
      if (known !== undefined) tx.refuse("it has an invoice", { code: "issued", data: known });
      const invoice = { ...order, user: tx.user };
      invoices.set(order.order, invoice);
      return invoice;
    }),
    hidden: () => undefined,
  },
  queries: {
    find: query(z.string(), ({ invoices }, order) => invoices.get(order) ?? null),
    count: ({ invoices }) => invoices.size,
  },
});

const scratch = mkdtempSync(join(tmpdir(), "tsoracle-http-clients-"));
const { token, hash } = createToken();
const node = await startNode({
  directory: join(scratch, "data"),
  init: true,
  machines: { ledger },
  expose: { ledger: ["issue", "find", "count"] },
  oracle: { listen: "127.0.0.1:0", httpListen: "127.0.0.1:0" },
  access: { client: { tokens: [hash], take: [""], leases: [""], call: { ledger: true } } },
  logger: silentLogger,
});
const base = `http://${node.server.httpAddress}`;
try {
  for (const [name, check] of chosen) await attempt(name, check);
} finally {
  await node.close();
  rmSync(scratch, { recursive: true, force: true });
}

async function attempt(name: string, check: (processes: Processes) => Promise<string>) {
  const started = performance.now();
  const processes = new Processes();
  try {
    const summary = await check(processes);
    console.log(`${name}: ok, ${((performance.now() - started) / 1000).toFixed(1)} s, ${summary}`);
  } catch (error) {
    console.log(`${name}: FAILED\n${error instanceof Error ? error.message : error}`);
    process.exitCode = 1;
  }
  await processes.end();
}

async function checkPaths(processes: Processes): Promise<string> {
  const port = await reservePort();
  const address = `127.0.0.1:${port}`;
  const site = readConfiguration("docs/reference/http.md", "nginx")
    .replace("127.0.0.1:8080", address)
    .replaceAll("http://127.0.0.1:8551", base);
  await startProxy(processes, "nginx", site, port);
  const headers = { authorization: `Bearer ${token}`, "idempotency-key": "a" };
  for (const prefix of ["", "/tso"]) {
    for (const key of KEYS) {
      const url = `http://${address}${prefix}/v1/sequences/${encodeURIComponent(key)}/next`;
      const response = await fetch(url, { method: "POST", headers });
      strictEqual(JSON.parse(await response.text()).key, key);
    }
  }
  return `${KEYS.length} keys arrive intact, with and without a prefix`;
}

async function checkPython(processes: Processes): Promise<string> {
  const folder = processes.directory();
  await run(folder, "python3", "-m", "venv", "venv");
  const python = (...args: readonly string[]) => run(folder, "venv/bin/python", ...args);
  await python("-m", "pip", "install", "--quiet", `grpcio-tools==${GRPCIO_VERSION}`);
  await python(
    ...["-m", "grpc_tools.protoc", `-I${join(ROOT, "proto")}`],
    ...["--python_out=.", "--grpc_python_out=.", "tsoracle/app/v1/app.proto"],
  );
  cpSync(join(PROGRAMS, "call.py"), join(folder, "call.py"));
  await python("call.py", node.server.address ?? "", token);
  return "Call returns results, refusals and error codes";
}

async function checkGo(): Promise<string> {
  const folder = await generate("go");
  cpSync(join(PROGRAMS, "main.go"), join(folder, "check/main.go"));
  await run(folder, "go", "run", "-mod=mod", "./check", base, token);
  return "every operation works";
}

async function checkJava(): Promise<string> {
  const folder = await generate("java");
  await run(
    folder,
    "mvn",
    "-B",
    "-q",
    "compile",
    "dependency:copy-dependencies",
    "-DoutputDirectory=lib",
  );
  const classPath = ["target/classes", "lib/*"].join(delimiter);
  await run(folder, "java", "-ea", "-cp", classPath, join(PROGRAMS, "Check.java"), base, token);
  return "every operation works";
}

/** Returns the folder of the client. */
async function generate(language: string): Promise<string> {
  const jar = `openapi-generator-cli-${GENERATOR_VERSION}.jar`;
  if (!existsSync(join(scratch, jar))) {
    await run(
      ...([scratch, "mvn", "-B", "-q", "dependency:copy", `-DoutputDirectory=${scratch}`] as const),
      `-Dartifact=org.openapitools:openapi-generator-cli:${GENERATOR_VERSION}`,
    );
  }
  const args = ["-g", language, "-o", language, "-i", `${base}/v1/openapi.json`];
  // The document has only the commands and queries that its reader may call.
  args.push("--auth", `Authorization:Bearer%20${token}`);
  // The generator exits with 0 after some errors.
  doesNotMatch(await run(scratch, "java", "-jar", jar, "generate", ...args), /\bERROR\b/);
  return join(scratch, language);
}

async function run(cwd: string, command: string, ...args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(command, args, { cwd, timeout: COMMAND_MS });
  return stdout + stderr;
}
