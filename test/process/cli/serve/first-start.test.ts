/** The first start of `serve paxos`, with and without an application. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes, type Running } from "../../../support/processes/server-process.ts";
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
const killAll = (nodes: readonly Running[]) => Promise.all(nodes.map((node) => node.kill()));
const awaitLeader = (nodes: readonly Running[]) => Promise.any(nodes.map((node) => node.leading()));

async function expectRefusal(node: Running): Promise<void> {
  await expect(node.serving()).rejects.toThrow(/has no data: .*tsoracle init --cluster/);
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

  test("forms after `init` beside waiting nodes, waits on wrong paths, and lets a lost disk join", async () => {
    const first = IDS.map((id) => member(id, "data", [REQUIRE]));
    await Promise.all(first.map((node) => node.logged("no-data")));
    expect(await ask("status")).toContain("tsoracle init --cluster");
    const init = (...args: readonly string[]) => processes.run(["init", ...args], { cwd });
    expect(await init("--data-dir", "data-1")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("needs --cluster"),
    });
    expect(await init("--cluster", "--data-dir", "data-2")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("for node 1"),
    });
    expect(await init("--cluster", "--data-dir", "data-1")).toMatchObject({ code: 0 });
    await awaitLeader(first);
    expect(await take()).toBe("0\n");
    for (const kind of [[], ["--cluster"]]) {
      expect(await init(...kind, "--data-dir", "data-1")).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("data-1 already has data"),
      });
    }
    await killAll(first);

    const env = { TSORACLE_REQUIRE_DATA: "true" };
    const wrong = IDS.map((id) => member(id, "wrong", ["--init"], env));
    await Promise.all(wrong.map((node) => node.logged("no-data")));
    await killAll(wrong);
    // The files that a waiting node leaves behind are not data.
    await expectRefusal(serve("wrong-1", soleFlags()));

    const empty = member(3, "wrong", []);
    await awaitLeader([1, 2].map((id) => member(id, "data", [])));
    await empty.logged("disk-replaced");
    expect(await take()).toBe("1\n");
    expect(await ask("status")).not.toContain("tsoracle init");
  });

  test("as a single node, creates nothing if --require-data overrides --init, but completes an interrupted first start", async () => {
    const flags = [...soleFlags(), "--init"];
    await expectRefusal(serve("data", [...flags, REQUIRE]));
    expect(existsSync(join(cwd, "data"))).toBe(false);

    const env = { TSORACLE_FAILPOINTS: "forming/after-write=kill" };
    const interrupted = await serve("data", [...flags, "--enable-failpoints"], env).ended;
    expect(interrupted.signal, interrupted.stderr).toBe("SIGKILL");
    for (const expected of ["0\n", "1\n"]) {
      const node = serve("data", [...flags, REQUIRE]);
      await node.leading();
      expect(await take()).toBe(expected);
      await node.kill();
    }
  });
});
