/**
 * The cases of `check-runtimes.ts`. The runtime under test runs this program in a user's folder,
 * with the name of one case. Without a name, it prints all names.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as wait } from "node:timers/promises";
import { type ClientTls, connect, OracleClient } from "tsoracle/client";
import type { TlsOptions } from "tsoracle/server";
import { freePorts } from "../../../examples/free-ports.ts";
import type { Ledger } from "../../../test/support/processes/programs/exposing-node.ts";
import { issue, pair } from "../../../test/support/wire/certificates.ts";

const COMMAND = "node_modules/tsoracle/bin/tsoracle.js";
/** The runtime under test, with the arguments that precede a program. */
const [RUNTIME = "", ...BEFORE] = (process.env["RUNTIME"] ?? "").split(" ");
const NODE = process.env["NODE"] ?? "node";
const children: ChildProcess[] = [];

const root = issue("root", { isCa: true });
const middle = issue("middle", { by: root, isCa: true });
const sibling = issue("sibling", { by: root, isCa: true });
const stranger = issue("stranger", { isCa: true });
const own = pair(issue("own", { by: middle }), middle);
const cousin = pair(issue("cousin", { by: sibling }), sibling, root);
const foreign = pair(issue("foreign", { by: stranger }));

const CASES: Readonly<Record<string, () => Promise<void>>> = {
  async client() {
    const { address } = await serve([NODE], "file", "--state-dir", initialise());
    await use(address);
  },

  async "client with TLS"() {
    const address = await serveWithTls([NODE], root.cert);
    assert.ok(await isServed(address, { ...own, ca: root.cert }));
    assert.ok(!(await isServed(address, { ...own, ca: stranger.cert })));
    assert.ok(!(await isServed(address, { ...own, ca: root.cert, serverName: "other" })));
  },

  async "client with an intermediate CA"() {
    const address = await serveWithTls([NODE], root.cert);
    assert.ok(!(await isServed(address, { ...own, ca: sibling.cert })));
    assert.ok(await isServed(address, { ...own, ca: middle.cert }));
  },

  "client failover": () => failOver([NODE]),

  async "connect in a job"() {
    const { address } = await expose({ directory: folder(), init: true }, "127.0.0.1:0");
    const { status, stdout, stderr } = runProgram("job.js", address);
    assert.deepEqual({ status, stdout }, { status: 0, stdout: "done\n" }, stderr);
  },

  /** Kills and restarts each of three nodes during calls of a command that is not idempotent. */
  async "connect failover"() {
    const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
    const endpoints = addresses.splice(3);
    const peers = addresses.map((address, index) => `${index + 1}=${address}`).join();
    const starts = endpoints.map((listen, index) => {
      const options = { id: index + 1, peers, directory: initialise("--cluster") };
      return () => expose(options, listen);
    });
    const nodes = await Promise.all(starts.map((start) => start()));
    const app = connect<{ ledger: Ledger }>({ endpoints, deadlineMs: 60_000 });
    let next = 1;
    const take = async (): Promise<void> => {
      for (let left = 20; left > 0; left--) {
        assert.equal(await app.machines.ledger.issue("a"), next);
        assert.deepEqual(await app.queries.ledger.list(next), [[next++, "a"]]);
      }
    };
    await take();
    for (const [index, { child }] of nodes.entries()) {
      await Promise.all([take(), stop(child, "SIGKILL")]);
      await starts[index]?.();
    }
    await app.close();
  },

  async "command line"() {
    const { address } = await serve([NODE], "file", "--state-dir", initialise());
    for (const words of ["ts", "seq next a", "lease acquire a", "status"]) {
      const { status, stderr } = command(...words.split(" "), "--endpoints", address);
      assert.equal(status, 0, `${words}: ${stderr}`);
    }
  },

  async verify() {
    const { address } = await serve([NODE], "file", "--state-dir", initialise());
    const { status, stderr } = command("verify", "--duration", "2s", "--endpoints", address);
    const isRefused = status === 2 && stderr.includes("run it on Node");
    assert.ok(/\/node$/.test(RUNTIME) ? status === 0 : isRefused, stderr);
  },

  async "serve file"() {
    const args = ["file", "--state-dir", initialise()];
    const first = await serve([RUNTIME, ...BEFORE], ...args);
    const next = await use(first.address);
    assert.match(
      command("serve", ...args, "--listen", "127.0.0.1:0", "--no-metrics").stderr,
      /in use/,
    );
    await assert.rejects(serve([NODE], ...args), /in use/);
    await stop(first.child, "SIGKILL");
    const second = await serve([RUNTIME, ...BEFORE], ...args);
    assert.equal(await use(second.address), 2n * next);
    assert.equal(await stop(second.child, "SIGTERM"), 0);
  },

  async "server with TLS"() {
    const address = await serveWithTls([RUNTIME, ...BEFORE], root.cert);
    assert.ok(await isServed(address, { ...own, ca: root.cert }));
    assert.ok(!(await isServed(address, { ...foreign, ca: root.cert })));
    assert.ok(!(await isServed(address, { ca: root.cert })));
  },

  async "renewal of certificates"() {
    const { server, address } = await embed({ ...own, clientCa: root.cert });
    server.renewTls({ ...foreign, clientCa: stranger.cert });
    assert.ok(await isServed(address, { ...foreign, ca: stranger.cert }));
    assert.ok(!(await isServed(address, { ...own, ca: stranger.cert })));
  },

  async "server with an intermediate CA"() {
    const tls = { ...own, clientCa: middle.cert };
    const { server, address } = await embed(tls);
    for (const _ of ["at the start", "renewed"]) {
      assert.ok(!(await isServed(address, { ...cousin, ca: root.cert })));
      assert.ok(await isServed(address, { ...own, ca: root.cert }));
      server.renewTls(tls);
    }
  },

  cluster: () => failOver([RUNTIME, ...BEFORE]),

  "cluster on RocksDB and grpc-js": () =>
    failOver([RUNTIME, ...BEFORE], ["--storage", "rocksdb", "--peer-transport", "grpc-js"]),

  async "tsoracle/app"() {
    const { defineMachine, startNode, table } = await import("tsoracle/app");
    const ledger = defineMachine({
      state: { invoices: table<string, bigint>() },
      commands: {
        issue({ invoices }, id: string, tx) {
          const number = tx.nextNumber("invoices");
          invoices.set(id, number);
          return number;
        },
      },
    });
    const ports = await freePorts(3);
    const peers = ports.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join();
    const options = [1, 2, 3].map((id) => ({
      id,
      peers,
      directory: initialise("--cluster"),
      machines: { ledger },
      peerTls: { ...own, ca: root.cert },
    }));
    let next = 0n;
    for (const _ of ["new", "restarted"]) {
      const nodes = await Promise.all(options.map((each) => startNode(each)));
      for (const { machines } of nodes) {
        assert.equal(await machines.ledger.issue(`${next}`, { deadlineMs: 120_000 }), next++);
      }
      assert.equal(await nodes[0]?.read(({ ledger }) => ledger.invoices.size), Number(next));
      await Promise.all(nodes.map((node) => node.close()));
    }
  },
};

const [name] = process.argv.slice(2);
try {
  if (name === undefined) console.log(Object.keys(CASES).join("\n"));
  else await CASES[name]?.();
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
for (const child of children) child.kill("SIGKILL");
process.exit();

/** Requests timestamps, numbers in a session and a lease. Returns the next number. */
async function use(address: string): Promise<bigint> {
  const client = OracleClient.connect(address);
  const earlier = await client.getTs();
  assert.ok(earlier < (await client.getTs()));
  const blocks = await Promise.all(Array.from({ length: 100 }, () => client.getSeq("a", 1)));
  const first = blocks[0]?.start ?? 0n;
  for (const [index, { start }] of blocks.entries()) assert.equal(start, first + BigInt(index));
  await client.withLease("a", { ifHeld: "fail" }, async (lease) => lease.assertHeld());
  await client.close();
  return first + 100n;
}

/** Kills and restarts each of three nodes, and so the leader, while a client takes numbers. */
async function failOver(runtime: readonly string[], flags: readonly string[] = []): Promise<void> {
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
  const peers = [1, 2, 3].map((id) => `${id}=${addresses[id + 2]}`).join();
  const starts = [1, 2, 3].map((id) => {
    const args = [
      "--node-id",
      `${id}`,
      "--peers",
      peers,
      "--data-dir",
      initialise("--cluster"),
      ...flags,
    ];
    args.push("--tso-peers", [1, 2, 3].map((id) => `${id}=${addresses[id - 1]}`).join());
    return () => serve(runtime, "paxos", ...args, "--listen", addresses[id - 1] ?? "");
  });
  const nodes = await Promise.all(starts.map((start) => start()));
  const client = OracleClient.connect(addresses.slice(0, 3), { deadlineMs: 60_000 });
  let next = 0n;
  const take = async (): Promise<void> => {
    for (let left = 5; left > 0; left--) assert.equal((await client.getSeq("a", 1)).start, next++);
  };
  await take();
  for (const [index, { child }] of nodes.entries()) {
    await Promise.all([take(), wait(5).then(() => stop(child, "SIGKILL"))]);
    await take();
    await starts[index]?.();
  }
  await client.close();
}

/** Starts `tsoracle serve`, and waits until it listens. */
function serve(runtime: readonly string[], ...args: readonly string[]) {
  const listen = args.includes("--listen") ? [] : ["--listen", "127.0.0.1:0"];
  return startServer([...runtime, COMMAND, "serve", ...args, ...listen, "--no-metrics"]);
}

/** Starts an application's node on Node, and waits until it listens. */
function expose(options: object, listen: string) {
  const all = { ...options, oracle: { listen }, expose: { ledger: ["issue", "list"] } };
  return startServer([NODE, "exposing-node.js", "tsoracle/app", JSON.stringify(all)]);
}

async function startServer([runtime = "", ...args]: readonly string[]) {
  const child = spawn(runtime, args);
  children.push(child);
  let log = "";
  child.stderr.on("data", (chunk) => {
    log += chunk;
  });
  const address = await new Promise<string>((resolve, reject) => {
    child.on("close", () => reject(new Error(`the server has exited\n${log}`)));
    createInterface(child.stdout).on("line", (line) => {
      const found = /127\.0\.0\.1:\d+/.exec(line);
      if (found !== null) resolve(found[0]);
    });
  });
  return { child, address };
}

async function serveWithTls(runtime: readonly string[], clientCa: Buffer): Promise<string> {
  const files = folder();
  const flags = Object.entries({ ...own, "client-ca": clientCa }).flatMap(([flag, pem]) => {
    writeFileSync(`${files}/${flag}`, pem);
    return [`--tls-${flag}`, `${files}/${flag}`];
  });
  return (await serve(runtime, "file", "--state-dir", initialise(), ...flags)).address;
}

async function embed(tls: TlsOptions) {
  const { memoryDriver, OracleServer } = await import("tsoracle");
  const server = await OracleServer.start({ driver: memoryDriver(), listen: "127.0.0.1:0", tls });
  return { server, address: server.address ?? "" };
}

async function isServed(address: string, tls: ClientTls): Promise<boolean> {
  const client = OracleClient.connect(address, { tls, deadlineMs: 3_000 });
  try {
    await client.getTs();
    return true;
  } catch (error) {
    console.error(String(error));
    return false;
  } finally {
    await client.close();
  }
}

function command(...args: readonly string[]) {
  return runProgram(COMMAND, ...args);
}

function runProgram(...args: readonly string[]) {
  return spawnSync(RUNTIME, [...BEFORE, ...args], { encoding: "utf8", timeout: 60_000 });
}

async function stop(child: ChildProcess, signal: NodeJS.Signals): Promise<unknown> {
  const exited = once(child, "exit");
  // After `child.kill`, Deno reports the signal instead of the exit code.
  process.kill(child.pid ?? assert.fail("the server was not started"), signal);
  return (await exited)[0];
}

function folder(): string {
  return mkdtempSync("data-");
}

/** Returns a new folder, on which the runtime under test has run `tsoracle init`. */
function initialise(...flags: readonly string[]): string {
  const directory = folder();
  const { status, stderr } = command("init", "--state-dir", directory, ...flags);
  assert.equal(status, 0, stderr);
  return directory;
}
