/**
 * `serve paxos` as its operators meet it: what it refuses and with which exit code, where its
 * options come from, what a second start finds.
 */
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { expectUsageError, runInProcess } from "../../../support/in-process.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import {
  type Ended,
  Processes,
  type Running,
  type StartOptions,
} from "../../../support/processes/server-process.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";

const processes = new Processes();
afterAll(() => processes.end());

const PEERS = "1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003";
const CLIENTS = "1=127.0.0.1:5001,2=127.0.0.1:5002,3=127.0.0.1:5003";

const TLS = {
  "peer-tls-cert": locatePem("nodes/node.pem"),
  "peer-tls-key": locatePem("nodes/node.key"),
  "peer-tls-ca": locatePem("nodes/authority.pem"),
};

type Flags = Readonly<Record<string, string | undefined>>;

/**
 * A node of three that would start, but for what `flags` say otherwise; `undefined` leaves one out.
 */
function argsOf(flags: Flags): readonly string[] {
  const all: Flags = {
    "node-id": "1",
    peers: PEERS,
    "tso-peers": CLIENTS,
    "data-dir": "/nonexistent/by/far",
    ...flags,
  };
  return [
    "serve",
    "paxos",
    ...Object.entries(all).flatMap(([name, value]) =>
      value === undefined ? [] : [`--${name}`, ...(value === "" ? [] : [value])],
    ),
  ];
}

/** A cluster of one node, complete but for `--init`. */
async function alone(): Promise<{ readonly flags: Flags; readonly endpoint: string }> {
  const [peer, client] = await reservePorts(2);
  const endpoint = `127.0.0.1:${client}`;
  return {
    endpoint,
    flags: {
      peers: `1=127.0.0.1:${peer}`,
      "tso-peers": `1=${endpoint}`,
      "data-dir": processes.directory(),
    },
  };
}

const start = (flags: Flags, args: readonly string[] = [], options?: StartOptions): Running =>
  processes.start([...argsOf(flags), ...args], options);
const run = (args: readonly string[]): Promise<Ended> => processes.run(args);

describe("wrong usage is refused before anything is touched, with 2 and the reason", () => {
  const insecure = (address: string): readonly string[] => [
    `peer port ${address}`,
    "--peer-tls-cert",
    "--allow-insecure-peer",
  ];
  const elsewhere = PEERS.replace("127.0.0.1", "10.0.0.1");
  test.each<readonly [what: string, flags: Flags, named: readonly string[]]>([
    ["no --node-id", { "node-id": undefined }, ["--node-id <n>"]],
    ["no --peers", { peers: undefined }, ["--peers 1=HOST:PORT"]],
    ["no --tso-peers", { "tso-peers": undefined }, ["--tso-peers 1=HOST:PORT"]],
    ["no --data-dir", { "data-dir": undefined }, ["--data-dir <dir>"]],
    [
      "a node that is not in the list",
      { "node-id": "4" },
      ["--peers", "TSO_INVALID_OPTION", "4", PEERS],
    ],
    [
      "lists that name other nodes",
      { "tso-peers": "1=127.0.0.1:5001,2=127.0.0.1:5002" },
      ["--peers", "1, 2, 3", "--tso-peers", "1, 2"],
    ],
    [
      "a part that names no address",
      { peers: "1=127.0.0.1:7001,2" },
      ["--peers", "TSO_INVALID_OPTION", '"2"', "ID=HOST:PORT"],
    ],
    [
      "one address for two nodes",
      { "tso-peers": "1=127.0.0.1:5001,2=127.0.0.1:5001,3=127.0.0.1:5003" },
      ["--tso-peers", "TSO_INVALID_OPTION", "1 and 2", "127.0.0.1:5001"],
    ],
    ["an address of its own that others reach", { peers: elsewhere }, insecure("10.0.0.1:7001")],
    [
      "TLS for others to reach that takes plain connections, too",
      { "peer-listen": "0.0.0.0:7001", ...TLS, "peer-tls-optional": "" },
      ["peer port 0.0.0.0:7001", "--peer-tls-optional", "--allow-insecure-peer"],
    ],
    [
      "a certificate without its key",
      { ...TLS, "peer-tls-key": undefined },
      ["--peer-tls-cert", "--peer-tls-key", "--peer-tls-ca"],
    ],
    [
      "the certificate of another host",
      {
        ...TLS,
        "peer-tls-cert": locatePem("nodes/elsewhere.pem"),
        "peer-tls-key": locatePem("nodes/elsewhere.key"),
      },
      [`--peer-tls-cert ${locatePem("nodes/elsewhere.pem")}`, "DNS:elsewhere.example", "127.0.0.1"],
    ],
    [
      "peers at no address",
      { peers: "1=0.0.0.0:7001,2=127.0.0.1:7002,3=127.0.0.1:7003" },
      ["--peers", "node 1", "--peer-listen 0.0.0.0:7001"],
    ],
    [
      "clients sent to no address",
      { "tso-peers": "1=127.0.0.1:5001,2=[::]:5002,3=127.0.0.1:5003" },
      ["--tso-peers", "node 2", "--listen '[::]:5002'"],
    ],
    [
      "a --peer-listen that others reach",
      { "peer-listen": "0.0.0.0:7001" },
      insecure("0.0.0.0:7001"),
    ],
    ["the same in IPv6", { "peer-listen": "[::]:7001" }, insecure("[::]:7001")],
    ["a name, which may stand for anything", { "peer-listen": "db-1:7001" }, insecure("db-1:7001")],
  ])("%s", async (_, flags, named) => {
    const reason = expectUsageError(await runInProcess(argsOf(flags)), named);
    expect(reason, "one line").not.toContain("\n");
  });

  test.each<readonly [what: string, flags: Flags, named: readonly string[]]>([
    ["a node id that no founder can have", { "node-id": "0" }, ['"0"', "1 to 4294967294"]],
    ["an engine that does not exist", { storage: "sqlite" }, ["sqlite", "wal, rocksdb"]],
    ["a tick that is too long", { "tick-interval": "2s" }, ['"2s"', "1ms to 1s"]],
    [
      "an election timeout that is too short",
      { "election-timeout": "99ms" },
      ['"99ms"', "100ms to 60s"],
    ],
    [
      "both an election timeout and a tick",
      { "election-timeout": "300ms", "tick-interval": "20ms" },
      ["--election-timeout 300ms", "--tick-interval 20ms"],
    ],
  ])("%s", async (_, flags, named) => {
    expectUsageError(await runInProcess(argsOf(flags)), named);
  });

  test("a list of one node forms no cluster unless --init says so: a directory that was lost must not become an empty oracle", async () => {
    const { flags } = await alone();
    expect(await run([...argsOf(flags), "--log", "error"])).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining(`tsoracle init --cluster --data-dir ${flags["data-dir"]}`),
    });
  });
});

describe("a cluster of one node", () => {
  let flags: Flags;
  let endpoint: string;
  beforeAll(async () => {
    ({ flags, endpoint } = await alone());
  });
  const next = (): Promise<Ended> =>
    runInProcess(["seq", "next", "orders", "--endpoint", endpoint, "--timeout", "30s"]);

  test("serves where --tso-peers says, and continues at its second start, unless --init is still set", async () => {
    const first = start(flags, ["--init"]);
    expect(await first.leading()).toBe(endpoint);
    expect(await next()).toMatchObject({ code: 0, stdout: "0\n" });
    expect(await first.stop()).toMatchObject({ code: 0, stdout: `serving on ${endpoint}\n` });
    expect(await start(flags, ["--init"]).ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("already has data, but --init"),
    });
    const second = start(flags);
    expect(await second.leading()).toBe(endpoint);
    expect(await next()).toMatchObject({ code: 0, stdout: "1\n" });
    await second.kill();
  });

  test("once it is formed, needs no --init; the configuration file says the rest", async () => {
    const path = join(processes.directory(), "node.json");
    writeFileSync(path, JSON.stringify({ "node-id": 1, ...flags, log: "warn" }));
    const third = processes.start(["serve", "paxos", "--config", path]);
    expect(await third.serving()).toBe(endpoint);
    expect(await next()).toMatchObject({ code: 0, stdout: "2\n" });
    expect(await third.stop()).toMatchObject({ code: 0, stderr: "" });
  });

  test("takes its options from the environment as well, and a flag wins over it", async () => {
    const [port] = await reservePorts(1);
    const env = {
      TSORACLE_NODE_ID: "1",
      TSORACLE_PEERS: flags["peers"] ?? "",
      TSORACLE_TSO_PEERS: flags["tso-peers"] ?? "",
      TSORACLE_DATA_DIR: flags["data-dir"] ?? "",
      TSORACLE_LISTEN: "127.0.0.1:1",
      TSORACLE_ELECTION_TIMEOUT: "2s",
    };
    const fourth = processes.start(["serve", "paxos", "--listen", `127.0.0.1:${port}`], { env });
    expect(await fourth.leading()).toBe(`127.0.0.1:${port}`);
    expect(await fourth.logged("cluster-joined")).toMatchObject({ electionTimeoutMs: 2_000 });
    await fourth.stop();
  });

  test.each<readonly [string, Flags, string]>([
    [
      "as another node",
      { "node-id": "2" },
      "belongs to node 1, but this is node 2: use this node's own directory",
    ],
    [
      "by another engine",
      { storage: "rocksdb" },
      "was created by the wal engine, but this node is configured to use rocksdb: use --storage wal.*",
    ],
  ])(
    "its directory is refused to a start %s, with 1, and left as it is",
    async (_, other, reason) => {
      const id = other["node-id"] ?? "1";
      const lists = {
        peers: flags["peers"]?.replace("1=", `${id}=`),
        "tso-peers": flags["tso-peers"]?.replace("1=", `${id}=`),
      };
      expect(await run(argsOf({ ...flags, ...lists, ...other }))).toMatchObject({
        code: 1,
        stdout: "",
        stderr: expect.stringMatching(new RegExp(`^error: TSO_WRONG_FORMAT: .* ${reason}\n$`)),
      });
      const again = start(flags);
      await again.leading();
      expect(await next()).toMatchObject({ code: 0 });
      await again.stop();
    },
  );

  test("a limit below the stored one is ignored with a warning, and a higher one raises it", async () => {
    const { "tso-peers": own = "" } = flags;
    const accepts = async (count: number, limit: string): Promise<Ended> => {
      const node = start(flags, ["--max-seq-count", limit]);
      await node.leading();
      const endpoint = own.slice("1=".length);
      const asked = await runInProcess([
        "seq",
        "next",
        "b",
        "-n",
        `${count}`,
        "--endpoints",
        endpoint,
      ]);
      expect(asked).toMatchObject({ code: 0 });
      return node.stop();
    };
    expect((await accepts(65_536, "7")).stderr).toContain(
      "7 is ignored: the stored limit is 65536",
    );
    expect((await accepts(65_537, "65537")).stderr).toContain("limits were raised");
  });

  test("the directory of a single node is refused, and the other way round", async () => {
    const single = processes.directory();
    await (await processes.serve(single)).stop();
    const refused = {
      code: 1,
      stdout: "",
      stderr: expect.stringContaining("error: TSO_WRONG_FORMAT"),
    };
    expect(await run(argsOf({ ...flags, "data-dir": single }))).toMatchObject(refused);
    expect(
      await run([
        "serve",
        "file",
        "--listen",
        "127.0.0.1:0",
        "--state-dir",
        flags["data-dir"] ?? "",
      ]),
    ).toMatchObject(refused);
  });

  test("an address of peers that is taken is refused, by name", async () => {
    const first = start(flags);
    await first.leading();
    const other = { ...flags, "data-dir": processes.directory(), "tso-peers": "1=127.0.0.1:1" };
    const { code, stderr } = await run([...argsOf(other), "--init", "--log", "error"]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: expect.stringContaining(
        `TSO_INVALID_OPTION: cannot listen on ${flags["peers"]?.slice(2)}: `,
      ),
    });
    await first.stop();
  });
});

test("--allow-insecure-peer lets it listen where others may reach it", async () => {
  const { flags, endpoint } = await alone();
  const port = flags["peers"]?.split(":")[1];
  const node = start({ ...flags, "peer-listen": `127.1:${port}` }, [
    "--init",
    "--allow-insecure-peer",
  ]); // 127.0.0.1, in a form that is no address to the check
  expect(await node.leading()).toBe(endpoint);
  expect(await node.stop()).toMatchObject({ code: 0 });
  expect(await run(argsOf({ ...flags, "peer-listen": `127.1:${port}` }))).toMatchObject({
    code: 2,
  });
});

test("a renewed certificate for the other nodes is used without a restart, once its key is there", async () => {
  const folder = processes.directory();
  mkdirSync(folder, { recursive: true });
  const cert = join(folder, "node.pem");
  const key = join(folder, "node.key");
  copyFileSync(locatePem("nodes/node.pem"), cert);
  copyFileSync(locatePem("nodes/node.key"), key);
  const { flags } = await alone();
  const node = start({ ...flags, ...TLS, "peer-tls-cert": cert, "peer-tls-key": key }, ["--init"]);
  await node.leading();
  copyFileSync(locatePem("nodes/renewed.pem"), cert);
  await node.logged("peer-tls-renewal-failed");
  copyFileSync(locatePem("nodes/renewed.key"), key);
  await node.logged("peer-tls-renewed");
  expect(await node.stop()).toMatchObject({ code: 0 });
});

test("--storage rocksdb also preserves the state across a kill", async () => {
  const { flags, endpoint } = await alone();
  for (const value of ["0", "1"]) {
    const node = start({ ...flags, storage: "rocksdb" }, value === "0" ? ["--init"] : []);
    await node.leading();
    expect(await runInProcess(["seq", "next", "orders", "--endpoint", endpoint])).toMatchObject({
      code: 0,
      stdout: `${value}\n`,
    });
    await node.kill();
  }
  expect(await run(argsOf(flags))).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/TSO_WRONG_FORMAT: .* rocksdb\b.* wal\b/),
  });
});
