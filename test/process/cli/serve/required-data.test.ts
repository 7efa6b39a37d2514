/** `serve paxos --require-data`, with and without an application. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { reservePorts } from "../../../support/processes/ports.ts";
import { logLines, Processes, type Running } from "../../../support/processes/server-process.ts";
import { isNightly } from "../../../support/seeds.ts";

const APPLICATION = `
import { defineApplication, defineMachine } from "${new URL("../../../../dist/app/index.js", import.meta.url)}";
const tickets = defineMachine({ state: {}, commands: { take: (_, __, tx) => tx.nextNumber("t") } });
export default defineApplication({ machines: { tickets } });
`;
const REQUIRE = "--require-data";
const IDS = [1, 2, 3];

const processes = new Processes();
let cwd: string;
let peers: readonly string[];
let endpoints: readonly string[];
beforeEach(async () => {
  cwd = processes.directory();
  writeFileSync(join(cwd, "app.mjs"), APPLICATION);
  writeFileSync(join(cwd, "required.json"), '{ "require-data": true }');
  const addresses = (await reservePorts(6)).map((port) => `127.0.0.1:${port}`);
  peers = addresses.slice(0, 3);
  endpoints = addresses.slice(3);
});
afterEach(() => processes.end());

function founderFlags(id: number, size: number): readonly string[] {
  const list = (addresses: readonly string[]) =>
    addresses
      .slice(0, size)
      .map((address, index) => `${index + 1}=${address}`)
      .join(",");
  return ["--node-id", `${id}`, "--peers", list(peers), "--tso-peers", list(endpoints)];
}

async function ask(...args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await processes.run([...args, "--endpoints", endpoints.join(",")]);
  return stdout || stderr;
}

const take = () => ask("seq", "next", "orders");
const eventsOf = (node: Running) => logLines(node.stderr).map(({ event }) => event);
const killAll = (nodes: readonly Running[]) => Promise.all(nodes.map((node) => node.kill()));
const awaitLeader = (nodes: readonly Running[]) => Promise.any(nodes.map((node) => node.leading()));

async function expectRefusal(node: Running): Promise<void> {
  await expect(node.serving()).rejects.toThrow(/has no data, and --require-data/);
  expect((await node.ended).code).toBe(2);
}

const KINDS = [
  { name: "a server", own: [] },
  { name: "an application", own: ["--app", "app.mjs"] },
  ...(isNightly ? [{ name: "a server on RocksDB", own: ["--storage", "rocksdb"] }] : []),
];

describe.each(KINDS)("$name", ({ own }) => {
  const serve = (directory: string, args: readonly string[], env = {}) =>
    processes.start(["serve", "paxos", "--data-dir", directory, ...own, ...args], { cwd, env });
  const member = (id: number, prefix: string, args: readonly string[], env = {}) =>
    serve(`${prefix}-${id}`, [...founderFlags(id, 3), "--join", peers.join(","), ...args], env);
  const soleFlags = () =>
    own.includes("--app") ? ["--listen", `${endpoints[0]}`] : founderFlags(1, 1);

  test("forms despite the variable, forms nothing on wrong paths, and lets a lost disk join", async () => {
    const first = IDS.map((id) => member(id, "data", [], { TSORACLE_REQUIRE_DATA: `${id === 1}` }));
    await awaitLeader(first);
    expect(await take()).toBe("0\n");
    await killAll(first);
    expect(first.map((node) => eventsOf(node).includes("variable-ignored"))).toEqual([
      true,
      false,
      false,
    ]);

    const wrong = IDS.map((id) => member(id, "wrong", ["--config", "required.json"]));
    await Promise.all(wrong.map((node) => node.serving()));
    const status = await ask("status");
    expect(status).toContain(REQUIRE);
    expect(status).not.toContain("--init");
    await killAll(wrong);
    for (const node of wrong) {
      expect(eventsOf(node)).toContain("data-required");
      expect(eventsOf(node)).not.toContain("cluster-forming");
    }
    // The files that a waiting node leaves behind are not data.
    await expectRefusal(serve("wrong-1", [...soleFlags(), "--init", REQUIRE]));

    const empty = member(3, "wrong", [REQUIRE]);
    await awaitLeader([1, 2].map((id) => member(id, "data", [REQUIRE])));
    await empty.logged("disk-replaced");
    expect(await take()).toBe("1\n");
    expect(await ask("status")).not.toContain(REQUIRE);
  });

  test("as a single node, creates nothing even with --init, but completes an interrupted first start", async () => {
    const flags = [...soleFlags(), "--init"];
    await expectRefusal(serve("data", [...flags, REQUIRE]));
    expect(existsSync(join(cwd, "data"))).toBe(false);

    const env = { TSORACLE_FAILPOINTS: "forming/after-write=kill" };
    const interrupted = await serve("data", [...flags, "--enable-failpoints"], env).ended;
    expect(interrupted.signal, interrupted.stderr).toBe("SIGKILL");
    for (const expected of ["0\n", "1\n"]) {
      const node = serve("data", [...flags, REQUIRE], { TSORACLE_REQUIRE_DATA: "true" });
      await node.leading();
      expect(await take()).toBe(expected);
      await node.kill();
      expect(eventsOf(node)).not.toContain("init-left-on");
      expect(eventsOf(node)).not.toContain("variable-ignored");
    }
  });
});
