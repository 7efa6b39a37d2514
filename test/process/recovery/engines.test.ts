/** The choice of the storage engine and the peer transport, and the tools on a RocksDB node. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { defineMachine, type NodeOptions, restoreBackup, startNode, table } from "tsoracle/app";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { contentsOf } from "../../support/disk/contents.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { isRocksdbMissing } from "../../support/tools.ts";

const processes = new Processes();
afterAll(() => processes.end());

const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = tx.nextNumber("invoices");
      invoices.set(order, number);
      return number;
    },
  },
});

async function start(options: Omit<NodeOptions, "machines">) {
  const common = { machines: { ledger }, logger: silentLogger, deadlineMs: 60_000 };
  const node = await startNode({ ...common, ...options });
  onTestFinished(() => node.close());
  return node;
}

const createPath = (): string => join(processes.directory(), "data");

async function buildServeArguments(directory: string): Promise<readonly string[]> {
  const [peer, client] = await reservePorts(2);
  return [
    ...["serve", "paxos", "--node-id", "1", "--data-dir", directory],
    ...["--peers", `1=127.0.0.1:${peer}`, "--tso-peers", `1=127.0.0.1:${client}`],
  ];
}

/** Runs a module that imports the built package. It replaces the command, which it precedes. */
function runProgram(source: string, env?: Readonly<Record<string, string>>) {
  const wrapper = ["sh", "-c", 'exec "$1" --input-type=module -e "$0"', source];
  return processes.run([], { wrapper, env, cwd: fileURLToPath(new URL(".", import.meta.url)) });
}

test.each([
  [{ storage: "rocks" }, 'storage is "rocks", but must be "wal" or "rocksdb"'],
  [{ storage: "memory" }, 'storage is "memory", but must be "wal" or "rocksdb"'],
  [{ peerTransport: "grpc" }, 'peerTransport is "grpc", but must be "builtin" or "grpc-js"'],
])("startNode refuses %o and creates nothing", async (options: object, message) => {
  const directory = createPath();
  await expect(start({ directory, init: true, ...options })).rejects.toThrow(message);
  expect(existsSync(directory)).toBe(false);
});

test.each([
  ["cluster", ["--storage", "rocks"], "wal, rocksdb"],
  ["cluster", ["--peer-transport", "grpc"], "builtin, grpc-js"],
  ["serve", ["--peer-transport", "grpc-js", "--peer-tls-optional"], "--peer-transport builtin"],
])("%s refuses %j and creates nothing", async (command, flags, message) => {
  const directory = createPath();
  const args =
    command === "serve" ? await buildServeArguments(directory) : [command, "--data-dir", directory];
  const ended = await processes.run([...args, ...flags]);
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  expect(existsSync(directory)).toBe(false);
});

test("a missing RocksDB package is reported before anything is created", async () => {
  const hide = `import { Module } from "node:module";
    const resolve = Module._resolveFilename;
    Module._resolveFilename = (name, ...rest) => resolve(name.replace("@nxtedition/", "@none/"), ...rest);`;
  const env = { NODE_OPTIONS: `--import data:text/javascript,${encodeURIComponent(hide)}` };
  const directory = createPath();
  const options = JSON.stringify({ directory, init: true, machines: {}, storage: "rocksdb" });
  const flags = ["--storage", "rocksdb"];
  for (const { code, stderr } of [
    await runProgram(`await (await import("tsoracle/app")).startNode(${options})`, env),
    await processes.run([...(await buildServeArguments(directory)), "--init", ...flags], { env }),
    await processes.run(["cluster", "--data-dir", directory, ...flags], { env }),
  ]) {
    expect(stderr).toContain("npm install @nxtedition/rocksdb");
    expect(code).toBeGreaterThan(0);
  }
  expect(existsSync(directory)).toBe(false);
});

describe.skipIf(await isRocksdbMissing())("with RocksDB installed", () => {
  test.each([
    [{}, []],
    [{ storage: "rocksdb" }, ["rocksdb"]],
    [{ peerTransport: "grpc-js" }, ["grpc-js"]],
  ])("a node with %o loads %j", async (chosen, expected) => {
    const peers = `1=127.0.0.1:${await reservePorts(1)}`;
    const options = { directory: createPath(), init: true, machines: {}, id: 1, peers, ...chosen };
    const { stdout, stderr } = await runProgram(`
      import { Session } from "node:inspector";
      import { startNode } from "tsoracle/app";
      const node = await startNode(${JSON.stringify(options)});
      await node.oracle.getTs();
      await node.close();
      const session = new Session();
      session.connect();
      session.on("Debugger.scriptParsed", ({ params }) => console.log(params.url));
      session.post("Debugger.enable");`);
    expect(stdout, stderr).toContain("dist/app/index.js");
    expect(["rocksdb", "grpc-js"].filter((name) => stdout.includes(name))).toEqual(expected);
  });

  describe.each([
    ["wal", "rocksdb"],
    ["rocksdb", "wal"],
  ] as const)("a %s directory is refused by %s, and stays unchanged", (stored, other) => {
    test("in startNode", async () => {
      const directory = createPath();
      const first = await start({ directory, init: true, storage: stored });
      await first.machines.ledger.issue("a");
      await first.close();
      const before = contentsOf(directory);
      for (const init of [false, true]) {
        const refused = start({ directory, init, storage: other });
        await expect(refused).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT" });
        await expect(refused).rejects.toThrow(`use storage: "${stored}"`);
      }
      expect(contentsOf(directory)).toEqual(before);
      const second = await start({ directory, storage: stored });
      expect(await second.machines.ledger.issue("b")).toBe(1n);
    });

    test("in serve paxos", async () => {
      const directory = createPath();
      const args = await buildServeArguments(directory);
      const first = processes.start([...args, "--init", "--storage", stored]);
      await first.leading();
      await first.stop();
      const before = contentsOf(directory);
      for (const init of [[], ["--init"]]) {
        const { code, stderr } = await processes.run([...args, ...init, "--storage", other]);
        expect(stderr).toContain(`use --storage ${stored}`);
        expect(code).toBeGreaterThan(0);
      }
      expect(contentsOf(directory)).toEqual(before);
    });

    test.runIf(isNightly)("in cluster, even with new ports", async () => {
      const directory = createPath();
      const run = async (storage: string) =>
        processes.start([
          ...["cluster", "--data-dir", directory, "--ports", `${await reservePorts(3)}`],
          ...["--storage", storage, "--peer-transport", "grpc-js"],
        ]);
      const first = await run(stored);
      await first.until("a node led", () => first.stdout.includes(" leads ") || undefined);
      await first.stop();
      expect(readFileSync(join(directory, "3/ENGINE"), "utf8")).toContain(`engine ${stored}`);
      const before = contentsOf(directory);
      const { code, stderr } = await (await run(other)).ended;
      expect(stderr).toContain(`use --storage ${stored}`);
      expect(code).toBeGreaterThan(0);
      expect(contentsOf(directory)).toEqual(before);
    });
  });

  test("a backup is restored to wal, and a joining node takes the data back to RocksDB", async () => {
    const file = createPath();
    const directory = createPath();
    const storage = "rocksdb";
    const old = await start({ directory: createPath(), init: true, storage });
    await old.machines.ledger.issue("a");
    await old.backup(file);
    await old.close();
    const restore = { file, directory, skip: 0 };
    const withStorage = { ...restore, storage };
    await expect(restoreBackup(withStorage)).rejects.toThrow('storage: "wal"');
    await restoreBackup(restore);
    await expect(start({ directory, storage })).rejects.toThrow(/use storage: "wal".* restored/);

    const [one = "", two = ""] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
    const first = await start({ directory, id: 1, peers: `1=${one}` });
    await first.machines.ledger.issue("b");
    const moved = createPath();
    const joining = { join: { through: [one], address: two }, peerTransport: "grpc-js" } as const;
    const second = await start({ directory: moved, storage, ...joining });
    expect(await second.machines.ledger.issue("c")).toBe(2n);
    const { node: id } = second.status();
    const promote = async () => (await first.log.changeMembers({ type: "promote", id })).type;
    await expect.poll(promote).toBe("changed");
    await first.log.transferLeadership({ to: id });
    await expect.poll(() => second.status().role).toBe("leader");
    await second.machines.ledger.issue("c2");
    const removal = await second.log.changeMembers({ type: "remove", id: first.status().node });
    expect(removal.type).toBe("changed");
    await Promise.all([first.close(), second.close()]);
    const alone = await start({ directory: moved, storage, ...joining });
    expect(await alone.machines.ledger.issue("d")).toBe(4n);
    expect(await alone.read((all) => all.ledger.invoices.size)).toBe(5);
  });

  test("tables, doctor and recover read the directory of an application", async () => {
    const root = processes.directory();
    const peers = (await reservePorts(3)).map((port, at) => `${at + 1}=127.0.0.1:${port}`).join();
    const placeOf = (id: number) => ({ directory: join(root, `${id}`), id, peers });
    const nodes = await Promise.all(
      [1, 2, 3].map((id) => start({ ...placeOf(id), init: id === 1, storage: "rocksdb" })),
    );
    // A disk records that an entry is decided only with a later write.
    for (const order of ["a", "b", "c"]) await nodes[0]?.machines.ledger.issue(order);
    expect(await nodes[0]?.read((all) => all.ledger.invoices.size)).toBe(3);
    await Promise.all(nodes.map((node) => node.close()));
    const run = async (...args: string[]): Promise<string> => {
      const ended = await processes.run([...args, "--data-dir", placeOf(1).directory]);
      expect(ended.code, ended.stderr).toBe(0);
      return ended.stdout;
    };
    expect(await run("tables", "export", "ledger", "invoices")).toContain('"key":"a"');
    expect(await run("doctor")).toContain("1 sequence");
    expect(await run("recover", "--nothing-is-missing")).toContain('storage: "wal"');
    await expect(start({ ...placeOf(1), storage: "rocksdb" })).rejects.toThrow(/"wal".* recovered/);
    expect(await (await start(placeOf(1))).machines.ledger.issue("d")).toBe(3n);
  });
});
