/** `tsoracle serve paxos --app`: its start, its shutdown, and the mistakes that it refuses. */
import { createHash } from "node:crypto";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { reservePorts } from "../../support/processes/ports.ts";
import { logLines, Processes, type Running } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

const PACKAGE = new URL("../../../dist/app/index.js", import.meta.url).href;
const PREAMBLE = `
import { once } from "node:events";
import { defineApplication, defineMachine, startNode } from "${PACKAGE}";
const tickets = defineMachine({ state: {}, commands: { take: (_, __, tx) => tx.nextNumber("t") } });
const machines = { tickets };
`;
const PLAIN = "export default defineApplication({ machines });";

const processes = new Processes();
let cwd: string;
beforeEach(() => {
  cwd = processes.directory();
});
afterEach(() => processes.end());

function start(source: string, args = ["--init"], env: Record<string, string> = {}): Running {
  writeFileSync(join(cwd, "app.mjs"), PREAMBLE + source);
  const variables = {
    TSORACLE_APP: "app.mjs",
    TSORACLE_DATA_DIR: "data",
    TSORACLE_LISTEN: "127.0.0.1:0",
  };
  return processes.start(["serve", "paxos", ...args], { cwd, env: { ...variables, ...env } });
}

const printed = (node: Running, text: string): Promise<true> =>
  node.until(`it printed ${text}`, () => node.stdout.includes(text) || undefined);

test("it is ready only between its start and SIGTERM, and its node works until it has stopped", async () => {
  const source = `export default defineApplication({ machines, async start(node) {
    const proceed = once(process, "SIGUSR2");
    console.log("starting with", await node.machines.tickets.take());
    await proceed;
    return async () => {
      const proceed = once(process, "SIGUSR2");
      console.log("stopping");
      await proceed;
      console.log("stopped with", await node.machines.tickets.take());
    };
  } });`;
  const env = { TSORACLE_NO_METRICS: "false", TSORACLE_METRICS_LISTEN: "127.0.0.1:0" };
  const node = start(source, ["--init"], { ...env, TSORACLE_SHUTDOWN_GRACE: "1m" });
  const { address } = await node.logged("metrics");
  const probe = async () => (await fetch(`http://${address}/readyz`)).text();
  await printed(node, "starting with 0n");
  await until("only the start is missing", async () =>
    (await probe()).includes("start has not finished") ? true : undefined,
  );
  node.signal("SIGUSR2");
  await node.serving();
  expect(await probe()).toContain("is serving");
  node.signal("SIGTERM");
  await printed(node, "stopping");
  expect(await probe()).toContain("shutting down");
  node.signal("SIGUSR2");
  expect(await node.ended).toMatchObject({ code: 0, stdout: expect.stringContaining("with 1n") });

  await printed(start(source, []), "starting with 2n");
});

test.each([
  ["start", "await new Promise(() => {})"],
  ["stop", "return () => new Promise(() => {})"],
])("a %s that hangs, and a timer that remains, do not prevent the exit", async (_, rest) => {
  const source = `export default defineApplication({ machines, async start() {
    setInterval(() => {}, 1000); console.log("running"); ${rest} } });`;
  const node = start(source, ["--init", "--shutdown-grace", "100ms"]);
  await printed(node, "running");
  const { code, stderr } = await node.stop();
  expect(code).toBe(0);
  expect(logLines(stderr).map(({ event }) => event)).toContain("app-stop-failed");
});

test.each([
  ["throws", 'throw new Error("no database")', 1, "no database"],
  ["returns its server", "return { close() {} }", 2, "a function that stops"],
  ["has a node that fails", 'node.abort(new Error("no disk"))', 1, "error: no disk"],
])("the process ends if the start %s", async (_, body, code, message) => {
  const source = `export default defineApplication({ machines, start(node) { ${body} } });`;
  expect(await start(source).ended).toMatchObject({
    code,
    stderr: expect.stringContaining(message),
  });
});

test("the access file applies, and is reloaded", async () => {
  const token = `tso_${"a".repeat(43)}`;
  const tokens = [`sha256:${createHash("sha256").update(token).digest("hex")}`];
  const allow = (key: string) =>
    writeFileSync(join(cwd, "access.json"), JSON.stringify({ shop: { tokens, take: [key] } }));
  allow("orders");
  const node = start(PLAIN, ["--init"], { TSORACLE_ACCESS: "access.json" });
  const env = { TSORACLE_ENDPOINTS: await node.leading(), TSORACLE_TOKEN: token };
  const take = () => processes.run(["seq", "next", "invoices"], { env });
  expect((await take()).stderr).toContain("TSO_DENIED");
  allow("invoices");
  node.signal("SIGHUP");
  await node.logged("access-renewed");
  expect((await take()).stdout).toBe("0\n");
});

const [PEER_PORT, CLIENT_PORT] = await reservePorts(2);
const LISTS = {
  TSORACLE_PEERS: `1=127.0.0.1:${PEER_PORT}`,
  TSORACLE_TSO_PEERS: `1=127.0.0.1:${CLIENT_PORT}`,
};

test.each<[string, string, Record<string, string>, string]>([
  [
    "an option of the deployment in the code",
    "export default defineApplication({ machines, peers: undefined });",
    {},
    "use TSORACLE_PEERS",
  ],
  [
    "an option in both places",
    "export default defineApplication({ machines, core: { tickMs: 5 } });",
    { TSORACLE_TICK_INTERVAL: "10ms" },
    "core.tickMs",
  ],
  [
    "a misspelt option",
    "export default defineApplication({ machines, strat() {} });",
    {},
    'no option "strat" (did you mean start?)',
  ],
  [
    "a module that starts a node",
    'await (await startNode({ directory: "data", machines, init: true })).done;',
    {},
    "calls startNode",
  ],
  [
    "a module without the export",
    "defineApplication({ machines });",
    {},
    "export default defineApplication",
  ],
  ["another copy of the package", "export default { options: { machines } };", {}, "another copy"],
  ["a missing module", PLAIN, { TSORACLE_APP: "ap.mjs" }, '--app is "ap.mjs"'],
  ["an ID without peers", PLAIN, { TSORACLE_NODE_ID: "1" }, "--peers"],
  ["peers without an ID", PLAIN, LISTS, "--node-id"],
  [
    "a peer port without TLS",
    PLAIN,
    { ...LISTS, TSORACLE_NODE_ID: "1", TSORACLE_PEER_LISTEN: "0.0.0.0:0" },
    "--allow-insecure-peer",
  ],
  ["an archive in the data directory", PLAIN, { TSORACLE_ARCHIVE_DIR: "data/archive" }, "overlaps"],
  [
    "a retention without an archive",
    PLAIN,
    { TSORACLE_ARCHIVE_KEEP_DAYS: "3" },
    "requires --archive-dir",
  ],
])("it refuses %s, and creates no data", async (_, source, env, message) => {
  const ended = await start(source, ["--init"], env).ended;
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  expect(existsSync(join(cwd, "data"))).toBe(false);
});

test("without its cluster's variables, it does not start alone on an empty directory", async () => {
  const ended = await start(PLAIN, []).ended;
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("has no data") });
  expect(existsSync(join(cwd, "data"))).toBe(false);
});
