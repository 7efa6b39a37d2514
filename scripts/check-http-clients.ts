/**
 * Checks the HTTP API with third-party software: nginx with the configuration from the manual, and
 * the Go and Java clients that OpenAPI Generator creates with its default options.
 *
 *     npx tsx scripts/check-http-clients.ts
 *
 * Requires nginx, Go, a JDK and Maven. Maven downloads the generator.
 */
import { doesNotMatch, ok, strictEqual } from "node:assert";
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { memoryDriver } from "../src/oracle/drivers/memory.ts";
import { createToken } from "../src/server/access/rules.ts";
import { OracleServer } from "../src/server/server.ts";
import { readFile } from "../test/support/manual.ts";
import { reservePort } from "../test/support/processes/ports.ts";

const GENERATOR_VERSION = "7.27.0";
const COMMAND_MS = 900_000;
const PROGRAMS = fileURLToPath(new URL("http-clients", import.meta.url));
const KEYS = ["a/b", "INV/2026/", "/a", "a//b", "t/x/../y", "./a", "a/next", "é +%2F?#;"];

const scratch = mkdtempSync(join(tmpdir(), "tsoracle-http-clients-"));
const { token, hash } = createToken();
const driver = memoryDriver();
const server = await OracleServer.start({
  driver,
  listen: "127.0.0.1:0",
  httpListen: "127.0.0.1:0",
  access: { client: { tokens: [hash], take: [""], leases: [""] } },
});
const base = `http://${server.httpAddress}`;
try {
  await checkNginx();
  const artifact = `org.openapitools:openapi-generator-cli:${GENERATOR_VERSION}`;
  await run(
    scratch,
    "mvn",
    "-B",
    "-q",
    "dependency:copy",
    `-Dartifact=${artifact}`,
    `-DoutputDirectory=${scratch}`,
  );
  await checkGo();
  await checkJava();
} finally {
  await server.close();
  await driver.close();
  rmSync(scratch, { recursive: true, force: true });
}

async function checkNginx(): Promise<void> {
  const shown = /```nginx\n([^`]*)```/.exec(readFile("docs/reference/http.md"))?.[1];
  ok(shown !== undefined, "the manual has no nginx configuration");
  const address = `127.0.0.1:${await reservePort()}`;
  const site = shown.replace("127.0.0.1:8080", address).replaceAll("http://127.0.0.1:8551", base);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path temp;`,
  );
  const http = `access_log off; ${paths.join(" ")} ${site}`;
  writeFileSync(
    join(scratch, "nginx.conf"),
    `pid nginx.pid; error_log nginx.log; events {} http { ${http} }`,
  );
  const args = ["-p", scratch, "-c", "nginx.conf", "-e", "nginx.log"];
  await run(scratch, "nginx", ...args);
  try {
    const headers = { authorization: `Bearer ${token}`, "idempotency-key": "a" };
    for (const prefix of ["", "/tso"]) {
      for (const key of KEYS) {
        const url = `http://${address}${prefix}/v1/sequences/${encodeURIComponent(key)}/next`;
        const response = await fetch(url, { method: "POST", headers });
        strictEqual(JSON.parse(await response.text()).key, key);
      }
    }
  } finally {
    await run(scratch, "nginx", ...args, "-s", "stop");
  }
  console.log(`nginx: ${KEYS.length} keys arrive intact, with and without a prefix`);
}

async function checkGo(): Promise<void> {
  const folder = await generate("go");
  cpSync(join(PROGRAMS, "main.go"), join(folder, "check/main.go"));
  await run(folder, "go", "run", "-mod=mod", "./check", base, token);
  console.log("Go: every operation works");
}

async function checkJava(): Promise<void> {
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
  console.log("Java: every operation works");
}

/** Returns the folder of the client. */
async function generate(language: string): Promise<string> {
  const jar = `openapi-generator-cli-${GENERATOR_VERSION}.jar`;
  const args = ["-g", language, "-o", language, "-i", `${base}/v1/openapi.json`];
  // The generator exits with 0 after some errors.
  doesNotMatch(await run(scratch, "java", "-jar", jar, "generate", ...args), /\bERROR\b/);
  return join(scratch, language);
}

async function run(cwd: string, command: string, ...args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(command, args, { cwd, timeout: COMMAND_MS });
  return stdout + stderr;
}
