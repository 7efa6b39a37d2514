/** Tokens in the commands, and the `--access` file of a server. */
import { createHash } from "node:crypto";
import { readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createToken } from "../../../src/server/access/rules.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { logLines, Processes, type Running } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const operator = createToken();
const reader = createToken();
const stranger = createToken();
const RULES = {
  operator: { tokens: [operator.hash], admin: true, take: [""], leases: [""] },
  reader: { tokens: [reader.hash], read: [""] },
};
const directory = processes.directory();

function write(name: string, text: string | Uint8Array): string {
  const path = join(directory, name);
  writeFileSync(`${path}.new`, text);
  renameSync(`${path}.new`, path);
  return path;
}

function start(access: string): Running {
  const args = ["--listen", "127.0.0.1:0", "--state-dir", processes.directory(), "--init"];
  return processes.start([
    ...args,
    "--http-listen",
    "127.0.0.1:0",
    "--access",
    access,
    "--log",
    "debug",
  ]);
}

let server: Running;
let address: string;
beforeAll(async () => {
  server = start(write("access.json", JSON.stringify(RULES)));
  address = await server.serving();
  // A takeover refuses a key that has issued nothing.
  expect(await run("seq next old", operator.token)).toMatchObject({ code: 0 });
  write("keys.txt", "old\n");
  write("firsts.txt", "key,first\nlisted,7\n");
});

async function run(line: string, token: string, endpoint = address) {
  const env = { TSORACLE_TOKEN: token, TSORACLE_ENDPOINTS: endpoint, TSORACLE_TIMEOUT: "60s" };
  const args = line.replace("ADDRESS", endpoint).split(" ");
  const ended = await runInProcess(args, { env, cwd: directory });
  expect(ended.stdout + ended.stderr).not.toMatch(/tso_[\w-]{43}/);
  return ended;
}

test.each([
  "ts",
  "seq next a",
  "seq next a --claim c",
  "seq init b --first 1",
  "seq init --from firsts.txt",
  "lease acquire job",
  "lease list",
  "backup all.backup",
  "bench --duration 2s --warmup 0s --callers 1",
  "takeover --from ADDRESS --keys keys.txt --receipt receipt --callers-are-stopped",
])("%s tells an unknown caller from one without the right", async (line) => {
  for (const [token, text] of [
    ["", /TSO_UNAUTHENTICATED.*--token-file/],
    [reader.token, /TSO_DENIED.*user "reader"/],
  ] as const) {
    expect(await run(line, token)).toMatchObject({ code: 3, stderr: expect.stringMatching(text) });
  }
  expect(await run(line, operator.token)).toMatchObject({ code: 0 });
});

test.each([
  ["status", 1, 0],
  ["frontier", 3, 0],
  ["seq list", 3, 0],
  ["admin members", 3, 2], // a single server has no members
])("%s needs a known caller", async (line, refused, admitted) => {
  expect(await run(line, stranger.token)).toMatchObject({
    code: refused,
    stderr: expect.stringContaining("TSO_UNAUTHENTICATED"),
  });
  expect(await run(line, reader.token)).toMatchObject({ code: admitted });
});

test("verify checks its rights first, and passes the token to its processes", async () => {
  expect(await run("verify", reader.token)).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/TSO_DENIED.*tsoracle-verify\//),
  });
  const { stdout } = await processes.run(
    ["verify", "--endpoints", address, "--duration", "1s", "--timeout", "60s"],
    { env: { TSORACLE_TOKEN: operator.token } },
  );
  expect(stdout).toContain("valid responses");
  expect(stdout).not.toMatch(/UNAUTHENTICATED|BROKEN/);
});

test("the access file may be UTF-16", async () => {
  const file = write("wide.json", Buffer.from(`\ufeff${JSON.stringify(RULES)}`, "utf16le"));
  const endpoint = await start(file).serving();
  expect(await run("ts", operator.token, endpoint)).toMatchObject({ code: 0 });
});

test("--token-file overrides the variable, and no mistake prints the token", async () => {
  write("operator.token", `\ufeff${operator.token}\r\n`);
  expect(await run("ts --token-file operator.token", stranger.token)).toMatchObject({
    code: 0,
    stderr: "",
  });
  write("both.token", `token ${operator.token}\nhash ${operator.hash}\n`);
  expectUsageError(await run("ts --token-file both.token", ""), ["--token-file both.token"]);
  expectUsageError(await run(`ts --token-file ${operator.token}`, ""), ["path of a file"]);
  expectUsageError(await run(`ts --token=${operator.token}`, ""), ["--token=***"]);
  expectUsageError(await run("ts", operator.hash), ["TSORACLE_TOKEN", "hash"]);
});

test.each(["ts", "status", "seq list"])(
  "%s sends a token without TLS only if told to",
  async (line) => {
    // 127.1 reaches the test's server, but the command takes it for a host name.
    const named = address.replace("127.0.0.1", "127.1");
    const flag = "--allow-tokens-without-tls";
    expectUsageError(await run(line, operator.token, named), [named, flag]);
    expect(await run(`${line} ${flag}`, operator.token, named)).toMatchObject({ code: 0 });
  },
);

test("--http-listen serves the HTTP API under the same rules", async () => {
  const url = `http://${(await server.logged("http"))["address"]}/v1/timestamps`;
  const post = async (token: string) =>
    (await fetch(url, { method: "POST", headers: { authorization: `Bearer ${token}` } })).status;
  const statuses = await Promise.all([stranger, reader, operator].map(({ token }) => post(token)));
  expect(statuses).toEqual([401, 403, 200]);
});

test("the log names refused users, and has no token even at the debug level", async () => {
  await run("ts", stranger.token);
  await run("ts", reader.token);
  await run("ts", operator.token);
  const { stdout, stderr } = await server.stop();
  expect(logLines(stderr)).toContainEqual(
    expect.objectContaining({ event: "access-denied", user: "reader" }),
  );
  for (const { token } of [operator, reader, stranger]) {
    expect(stdout + stderr).not.toContain(token.slice(4));
  }
});

test("SIGHUP applies changed rules, and a broken file leaves the old ones in force", async () => {
  const path = write("changing.json", JSON.stringify(RULES));
  const changing = start(path);
  const endpoint = await changing.serving();
  const codes = async () => [
    (await run("ts", operator.token, endpoint)).code,
    (await run("ts", stranger.token, endpoint)).code,
  ];
  write("changing.json", JSON.stringify({ late: { tokens: [stranger.token], timestamps: true } }));
  changing.signal("SIGHUP");
  expect(await changing.logged("access-renewal-failed")).toMatchObject({
    details: expect.stringContaining('user "late": tokens[0]'),
  });
  expect(await codes()).toEqual([0, 3]);
  write("changing.json", JSON.stringify({ late: { tokens: [stranger.hash], timestamps: true } }));
  changing.signal("SIGHUP");
  expect(await changing.logged("access-renewed")).toMatchObject({ path });
  expect(await codes()).toEqual([3, 0]);
  expect((await changing.stop()).stderr).not.toContain(stranger.token.slice(4));
});

test.each([
  ["missing", undefined],
  ["empty", ""],
  ["broken", `{ "a": { "tokens": [${stranger.token}] } }`],
])("a server does not start if its access file is %s", async (name, text) => {
  const path = text === undefined ? join(directory, name) : write(name, text);
  const message = expectUsageError(await start(path).ended, ["--access", path]);
  expect(message).not.toContain("tso_");
});

test("token create prints a new token and its hash, or writes the token to a new file", async () => {
  const hashOf = (token: string) => `sha256:${createHash("sha256").update(token).digest("hex")}`;
  const { token, hash } = JSON.parse((await runInProcess(["token", "create", "--json"])).stdout);
  expect(hash).toBe(hashOf(token));
  expect((await runInProcess(["token", "create"])).stdout).toMatch(
    /^token +tso_\S+\nhash +sha256:/,
  );
  const path = join(directory, "new.token");
  const { stdout } = await runInProcess(["token", "create", "--out", path]);
  expectUsageError(await runInProcess(["token", "create", "--out", path]), [path, "exists"]);
  expect(stdout).toBe(`${hashOf(readFileSync(path, "utf8").trim())}\n`);
  expect(statSync(path).mode & 0o777).toBe(0o600);
});
