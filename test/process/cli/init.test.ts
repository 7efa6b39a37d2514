/** Which location `tsoracle init` chooses, and how it names a mistake. */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { writeEngine } from "../../../src/paxos/storage/directory.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { reservePort, reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

type Variables = Readonly<Record<string, string>>;

const processes = new Processes();
let cwd: string;
let configs: string;
beforeEach(() => {
  cwd = processes.directory();
  configs = processes.directory();
  const files = {
    file: { "state-dir": "configured", listen: "127.0.0.1:0" },
    node: { "data-dir": "configured", "node-id": 1 },
  };
  for (const [name, settings] of Object.entries(files)) {
    writeFileSync(join(configs, name), JSON.stringify(settings));
  }
});
afterEach(() => processes.end());

/** A word such as `@node` stands for that configuration file. */
function init(line: string, env: Variables = {}) {
  const locate = (word: string) => word.replace(/^@/, `${configs}/`);
  const variables = Object.entries(env).map(([name, value]) => [`TSORACLE_${name}`, locate(value)]);
  const args = line.split(" ").filter(Boolean).map(locate);
  return runInProcess(["init", ...args], { cwd, env: Object.fromEntries(variables) });
}

const BOTH = { STATE_DIR: "state", DATA_DIR: "data" };
const DATABASE = "postgres://127.0.0.1:1/none";

test.each<[string, Variables, string]>([
  ["", {}, "tsoracle-data"],
  ["", BOTH, "state"],
  ["--data-dir flag", { ...BOTH, POSTGRES_URL: DATABASE }, "flag"],
  ["--config @file", {}, "configured"],
  ["", { CONFIG: "@file" }, "configured"],
  ["--config @file", BOTH, "state"],
  ["--cluster", { ...BOTH, POSTGRES_URL: DATABASE }, "data"],
  ["--cluster --state-dir flag", BOTH, "flag"],
  ["--cluster --config @node", {}, "configured"],
  ["--cluster --config @node", BOTH, "data"],
])("`init %s` with %j initialises %s", async (line, env, directory) => {
  expect(await init(line, env)).toMatchObject({ code: 0, stderr: "" });
  expect(readdirSync(cwd)).toEqual([directory]);
  const file = line.includes("--cluster") ? /^NEW-CLUSTER$/ : /^wal-/;
  expect(readdirSync(join(cwd, directory))).toContainEqual(expect.stringMatching(file));
});

test.each<[string, Variables, readonly string[]]>([
  ["--cluster", {}, ["--data-dir"]],
  ["--cluster", { STATE_DIR: "state" }, ["TSORACLE_DATA_DIR"]],
  ["--cluster", { DATA_DIR: "" }, ["TSORACLE_DATA_DIR"]],
  ["--cluster --data-dir a --seed-physical-ms 1", {}, ["--seed-physical-ms", "--cluster"]],
  ["--cluster --data-dir a --postgres-schema b", {}, ["--postgres-schema", "--cluster"]],
  ["", { DATA_DIR: "data" }, ["TSORACLE_DATA_DIR", "--cluster"]],
  ["--config @node", {}, ['"data-dir"', "--cluster"]],
  [`--state-dir a --postgres-url ${DATABASE}`, {}, ["--state-dir", "--postgres-url"]],
  ["", { STATE_DIR: "a", ETCD_PREFIX: "/b/" }, ["TSORACLE_STATE_DIR", "TSORACLE_ETCD_PREFIX"]],
  ["--config @file", { POSTGRES_URL: DATABASE }, ['"state-dir"', "TSORACLE_POSTGRES_URL"]],
  ["--state-dir a --etcd-user b", {}, ["--etcd-user", "--state-dir"]],
  ["--etcd-user b", {}, ["--etcd-user", "default directory"]],
  ["--etcd-prefix /b/", {}, ["--etcd-endpoints"]],
])("`init %s` with %j is refused", async (line, env, named) => {
  expectUsageError(await init(line, env), named);
  expect(readdirSync(cwd)).toEqual([]);
});

test("a store's variable selects the store", async () => {
  const port = await reservePort();
  const { stderr } = await init("", { POSTGRES_URL: `postgres://user@127.0.0.1:${port}/none` });
  expect(stderr).toContain("ECONNREFUSED");
  expect(readdirSync(cwd)).toEqual([]);
});

describe("the wrong kind of init is named", () => {
  const serveFile = () =>
    processes.start(["--state-dir", "data", "--listen", "127.0.0.1:0"], { cwd });
  async function serveNode() {
    const [peer, client] = await reservePorts(2);
    const lists = ["--peers", `1=127.0.0.1:${peer}`, "--tso-peers", `1=127.0.0.1:${client}`];
    const args = ["serve", "paxos", "--node-id", "1", ...lists, "--data-dir", "data"];
    return processes.start(args, { cwd });
  }
  const refusal = (...parts: readonly string[]) => ({
    stdout: "",
    stderr: expect.stringMatching(`error: .*${parts.join(".*")}`),
  });
  const USED = "data already has data, and `tsoracle init` is only for a new oracle";

  test("in a single server's directory, before and after its first start", async () => {
    await init("--data-dir data");
    const unused = refusal("initialised for a single server", "--cluster");
    expect(await init("--cluster --data-dir data")).toMatchObject(unused);
    expect(await (await serveNode()).ended).toMatchObject(unused);

    const server = serveFile();
    await server.serving();
    for (const _ of ["running", "stopped"]) {
      expect(await init("--data-dir data")).toMatchObject(refusal(USED));
      expect(await init("--cluster --data-dir data")).toMatchObject(
        refusal(USED, "single server", "--move-from"),
      );
      await server.stop();
    }
  });

  test("in a node's directory, before and after its first start", async () => {
    await init("--cluster --data-dir data");
    const unused = refusal("NEW-CLUSTER", "without --cluster");
    expect(await init("--data-dir data")).toMatchObject(unused);
    expect(await serveFile().ended).toMatchObject(unused);

    const node = await serveNode();
    await node.leading();
    for (const _ of ["running", "stopped"]) {
      expect(await init("--cluster --data-dir data")).toMatchObject(refusal(USED));
      expect(await init("--data-dir data")).toMatchObject(refusal(USED, "cluster node"));
      await node.stop();
    }
  });

  test.each([
    ["before its ENGINE file", ["WAITING", "ENGINE.0123456789abcdef.tmp"], false],
    ["before its log", ["WAITING"], true],
    ["before its log, by a release that did not mark it", [], true],
  ])(
    "a directory whose creation was killed %s takes only --cluster",
    async (_, files, hasEngine) => {
      const directory = join(cwd, "data");
      mkdirSync(directory);
      for (const name of files) writeFileSync(join(directory, name), "");
      if (hasEngine) await writeEngine(nodeDisk, directory, "wal");
      expect(await init("--data-dir data")).toMatchObject(refusal("cluster node"));
      expect(await init("--cluster --data-dir data")).toMatchObject({ code: 0 });
      await (await serveNode()).leading();
    },
  );
});
