/** Nodes whose addresses differ from those that their cluster was formed with. */
import { once } from "node:events";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { copyDirectory } from "../../support/disk/copy-directory.ts";
import { permitCluster } from "../../support/first-start.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { type Ended, Processes, type Running } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { locatePem } from "../../support/tls-fixtures.ts";

const processes = new Processes();
afterAll(() => processes.end());

/** The nodes of one cluster. Each can be started with lists of its own. */
class Nodes {
  readonly directory = processes.directory();
  readonly endpoints: readonly string[];
  /** Of each node, for the others. */
  addresses: readonly string[];

  constructor(ports: readonly number[]) {
    const all = ports.map((port) => `127.0.0.1:${port}`);
    this.endpoints = all.slice(0, all.length / 2);
    this.addresses = all.slice(all.length / 2);
  }

  static async of(count: number): Promise<Nodes> {
    const nodes = new Nodes(await reservePorts(2 * count));
    permitCluster(nodes.dataDir(1));
    return nodes;
  }

  get peers(): string {
    return listOf(this.addresses);
  }

  dataDir(node: number): string {
    return join(this.directory, `${node}`);
  }

  start(node: number, peers = this.peers, args: readonly string[] = []): Running {
    return processes.start([
      ...["serve", "paxos", "--node-id", `${node}`, "--data-dir", this.dataDir(node)],
      ...["--peers", peers, "--tso-peers", listOf(this.endpoints)],
      ...args,
    ]);
  }

  startAll(): readonly Running[] {
    return this.addresses.map((_, index) => this.start(index + 1));
  }

  setAddresses(node: number, peers: string, args: readonly string[] = []): Promise<Ended> {
    const dataDir = this.dataDir(node);
    return processes.run(["set-addresses", "--data-dir", dataDir, "--peers", peers, ...args]);
  }

  /** The next number of a sequence, from whichever node leads. */
  async next(key = "orders"): Promise<string> {
    const args = ["seq", "next", key, "--endpoints", this.endpoints.join(","), "--timeout", "60s"];
    const { code, stdout, stderr } = await processes.run(args);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    return stdout.trim();
  }
}

function listOf(addresses: readonly string[]): string {
  return addresses.map((address, index) => `${index + 1}=${address}`).join(",");
}

function stopAll(nodes: readonly Running[]): Promise<readonly Ended[]> {
  return Promise.all(nodes.map((node) => node.stop()));
}

test("a node whose own entry in --peers was edited listens where the others reach it", async () => {
  const nodes = await Nodes.of(2);
  const first = nodes.startAll();
  expect(await nodes.next()).toBe("0");
  await stopAll(first);
  const [elsewhere] = await reservePorts(1);
  const edited = nodes.peers.replace(nodes.addresses[0] ?? "", `127.0.0.1:${elsewhere}`);
  const again = [nodes.start(1, edited), nodes.start(2)];
  expect(await nodes.next()).toBe("1");
  await stopAll(again);
});

test("a node whose machine no longer has its address is told what to do", async () => {
  const nodes = await Nodes.of(1);
  const own = nodes.addresses[0] ?? "";
  nodes.addresses = ["192.0.2.1:7001"]; // for documentation: no machine has it
  const first = nodes.start(1, nodes.peers, ["--peer-listen", own]);
  expect(await nodes.next()).toBe("0");
  await first.stop();
  expect(await nodes.start(1, nodes.peers, ["--allow-insecure-peer"]).ended).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/cannot listen on 192\.0\.2\.1:7001.*`tsoracle set-addresses`/),
  });
});

/** The names and contents of the files beside the log. */
function filesOf(directory: string): readonly string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => `${name}: ${readFileSync(join(directory, name), "utf8")}`);
}

describe("three nodes that are stopped", () => {
  let nodes: Nodes;
  let moved: readonly string[];
  let before: readonly string[];
  beforeAll(async () => {
    nodes = await Nodes.of(3);
    const running = nodes.startAll();
    expect([await nodes.next("orders"), await nodes.next("invoices")]).toEqual(["0", "0"]);
    await stopAll(running);
    before = filesOf(nodes.dataDir(1));
    moved = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
  });

  test("refuse an invalid list", async () => {
    const [one, two, three] = moved;
    for (const [peers, reason] of [
      [`1=${one},2=${two}`, "--peers has nodes 1, 2, but the cluster has 1, 2, 3"],
      [`1=${one},2=${two},4=${three}`, "--peers has nodes 1, 2, 4, but the cluster has 1, 2, 3"],
      [`1=${one},2=${two},3=${two}`, `nodes 2 and 3 have the same address, ${two}`],
      [`2=${two},3=${three}`, "peers does not include this node (1)"],
      [`1=${one},2=${two},3=0.0.0.0:1`, "node 3 cannot be reached at 0.0.0.0:1"],
    ] as const) {
      expect(await nodes.setAddresses(1, peers)).toMatchObject({
        code: 2,
        stdout: "",
        stderr: expect.stringContaining(reason),
      });
    }
    expect(filesOf(nodes.dataDir(1))).toEqual(before);
  });

  test("refuse a list while a node, or a possible copy of one, is running", async () => {
    const original = join(nodes.directory, "original");
    cpSync(nodes.dataDir(1), original, { recursive: true });
    const refusal = async (dataDir: string, ...args: readonly string[]): Promise<string> => {
      const command = ["set-addresses", "--data-dir", dataDir, "--peers", listOf(moved), ...args];
      const { code, stdout, stderr } = await processes.run(command);
      expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
      return stderr;
    };
    const running = nodes.start(1);
    await running.logged("cluster-joined");
    expect(await refusal(nodes.dataDir(1))).toMatch(/TSO_LOCKED/);
    expect(await refusal(original, "--old-machines-are-off")).toContain(
      `node 1 is running at ${nodes.addresses[0]} on another copy of this directory`,
    );
    await running.stop();

    const port = Number(nodes.addresses[0]?.split(":")[1]);
    const server = createServer((socket) => socket.on("error", () => undefined).end("hello"));
    await once(server.listen(port, "127.0.0.1"), "listening");
    try {
      expect(await refusal(original)).toMatch(/unidentified process .* may be a copy of this node/);
      expect(filesOf(original)).toEqual(before);
      const args = ["--data-dir", original, "--peers", listOf(moved), "--old-machines-are-off"];
      expect(await processes.run(["set-addresses", ...args])).toMatchObject({ code: 0 });
    } finally {
      server.close();
    }
  });

  test("continue at their new addresses with all their sequences", async () => {
    for (const node of [1, 2, 3]) {
      const { code, stdout, stderr } = await nodes.setAddresses(node, listOf(moved));
      expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
      expect(stdout).toMatch(/^Run the same command on every other node.* must stay off$/m);
    }
    const { stdout } = await processes.run(["doctor", "--data-dir", nodes.dataDir(1)]);
    expect(stdout).toContain(`members ${listOf(moved).replaceAll(",", ", ")}\n`);
    const running = nodes.startAll(); // with the lists of before: the cluster knows better
    expect([await nodes.next("orders"), await nodes.next("invoices")]).toEqual(["1", "1"]);
    await stopAll(running);
  });
});

test("with TLS between the nodes, a copy of a node is recognised with a certificate", async () => {
  const tls = [
    ...["--peer-tls-cert", locatePem("nodes/node.pem")],
    ...["--peer-tls-key", locatePem("nodes/node.key")],
    ...["--peer-tls-ca", locatePem("nodes/authority.pem")],
  ];
  const nodes = await Nodes.of(1);
  const running = nodes.start(1, nodes.peers, tls);
  await running.leading();
  const copy = join(nodes.directory, "copy");
  copyDirectory(nodes.dataDir(1), copy);
  const command = ["set-addresses", "--data-dir", copy, "--peers", nodes.peers];
  const { stderr } = await processes.run(command);
  expect(stderr).toMatch(/unidentified process .* may be a copy .* add --peer-tls-cert/);
  expect(await processes.run([...command, ...tls])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("on another copy of this directory"),
  });
  await running.stop();
});

test.runIf(isNightly)(
  "a node on RocksDB also moves, and damage from a bad sector is detected and rewritten",
  async () => {
    const nodes = await Nodes.of(1);
    const rocks = ["--storage", "rocksdb"];
    const first = nodes.start(1, nodes.peers, rocks);
    expect(await nodes.next()).toBe("0");
    await first.stop();
    const dataDir = nodes.dataDir(1);
    const [port] = await reservePorts(1);
    const moved = `1=127.0.0.1:${port}`;
    expect(await nodes.setAddresses(1, moved)).toMatchObject({ code: 0, stderr: "" });

    const file = join(dataDir, "ADDRESSES");
    writeFileSync(file, readFileSync(file, "utf8").replace("127", "128"));
    const damaged = { code: 1, stderr: expect.stringContaining(`${file} is damaged`) };
    expect(await nodes.start(1, moved, rocks).ended).toMatchObject(damaged);
    expect(await processes.run(["doctor", "--data-dir", dataDir])).toMatchObject({
      ...damaged,
      stdout: expect.stringMatching(
        /^state {8}1 sequence, 0 leases, high water \d+ ms, after entry/m,
      ),
    });
    expect(await nodes.setAddresses(1, moved)).toMatchObject({ code: 0 });
    expect(await processes.run(["snapshot", "inspect", dataDir])).toMatchObject({
      code: 0,
      stdout: "node 1: 0 snapshots, the log begins after entry 0\n",
    });
    const second = nodes.start(1, moved, rocks);
    expect(await nodes.next()).toBe("1");
    await second.stop();
  },
);
