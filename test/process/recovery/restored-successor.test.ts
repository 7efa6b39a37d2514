/** What a restored application and a drill do to the cluster whose data they have. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { envelope, grpcTransport, OracleMachine, openWal, PaxosNode } from "../../../src/index.ts";
import { isDrill } from "../../../src/lib/base/drills.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { PEER_TRANSPORTS } from "../../../src/paxos/transport/implementations.ts";
import { isPortOpen } from "../../../src/paxos/transport/outside.ts";
import { permitCluster } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { nightlyOnly } from "../../support/seeds.ts";
import { readPem } from "../../support/tls-fixtures.ts";

const processes = new Processes();
afterAll(() => processes.end());

const board = defineMachine({
  state: { notes: table<string, boolean>() },
  commands: {
    pin({ notes }, text: string) {
      notes.set(text, true);
    },
  },
});

const TLS = {
  cert: readPem("nodes/node.pem"),
  key: readPem("nodes/node.key"),
  ca: readPem("nodes/authority.pem"),
};

/** Founds a cluster of two nodes that use no sequences, backs it up, and stops node 1. */
async function prepare(peerPort: Pick<NodeOptions, "peerTls" | "peerTransport"> = {}) {
  const cwd = processes.directory();
  const at = (name: string) => join(cwd, name);
  const [first, second] = await reservePorts(2);
  const own = `127.0.0.1:${first}`;
  const other = `127.0.0.1:${second}`;
  const peers = `1=${own},2=${other}`;
  const faults: unknown[] = [];
  const start = async (name: string, options: Omit<NodeOptions, "machines" | "directory">) => {
    const common = { machines: { board }, logger: silentLogger, deadlineMs: 60_000 };
    const node = await startNode({ ...common, ...peerPort, directory: at(name), ...options });
    onTestFinished(() => node.close());
    return node;
  };
  const warn = (fields: Readonly<Record<string, unknown>>) => void faults.push(fields["fault"]);
  permitCluster(at("1"));
  const [lost, old] = await Promise.all([
    start("1", { id: 1, peers }),
    start("2", { id: 2, peers, logger: { ...silentLogger, warn } }),
  ]);
  await lost.machines.board.pin("a");
  await lost.backup(at("backup"));
  await lost.close();
  const run = (line: string) => runInProcess(line.split(" "), { cwd });
  const startFirst = (name: string) => start(name, { id: 1, peers });
  const refusal = { code: "TSO_INVALID_OPTION", message: expect.stringContaining(other) };
  return { at, run, old, faults, own, other, peers, refusal, start, startFirst };
}

test.each([
  { peerTransport: "builtin", security: "TLS", peerTls: TLS },
  { peerTransport: "grpc-js", security: "plaintext", peerTls: undefined },
  ...nightlyOnly(
    { peerTransport: "builtin", security: "plaintext", peerTls: undefined },
    { peerTransport: "grpc-js", security: "TLS", peerTls: TLS },
  ),
] as const)(
  "M10: a restored node yields to a running old node, over $peerTransport with $security",
  async ({ peerTransport, peerTls }) => {
    const { at, old, own, other, peers, refusal, start, startFirst } = await prepare({
      peerTransport,
      peerTls,
    });
    for (const name of ["new", "joining", "embedded"]) {
      await restoreBackup({ file: at("backup"), directory: at(name), skip: 10 });
    }
    await expect(startFirst("new")).rejects.toMatchObject(refusal);
    const joining = start("joining", { join: { through: other, address: own } });
    await expect(joining).rejects.toMatchObject(refusal);
    const embedded = PaxosNode.start({
      storage: await openWal({ directory: at("embedded"), node: 1 }),
      transport: grpcTransport({ listen: own, tls: peerTls, implementation: peerTransport }),
      machine: envelope({ oracle: new OracleMachine() }),
      peers,
    });
    await expect(embedded).rejects.toMatchObject(refusal);
    await startFirst("1");
    await old.machines.board.pin("b");
  },
);

test("M10: a refused restore must be repeated, even after the old nodes have stopped", async () => {
  const { at, run, old, refusal, start, startFirst } = await prepare();
  await run("import backup --data-dir new --skip 10");
  await expect(startFirst("new")).rejects.toMatchObject(refusal);
  await old.close();

  const stderr = expect.stringContaining("RESTORE-REFUSED");
  expect(await run("doctor --data-dir new")).toMatchObject({ code: 1, stderr });
  writeFileSync(at("next.csv"), "key,next\ninvoices,20\n");
  const corrected = await run("recover --data-dir new --sequences next.csv");
  expect(corrected).toMatchObject({ code: 2, stderr });
  await expect(startFirst("new")).rejects.toThrow("RESTORE-REFUSED");
  await expect(start("new", {})).rejects.toThrow("RESTORE-REFUSED");

  await run("import backup --data-dir again --skip 20");
  await (await startFirst("again")).machines.board.pin("b");
});

test.each(PEER_TRANSPORTS)(
  "M10: a silent address does not block a restored node, and a later old node stops, over %s",
  async (peerTransport) => {
    const { run, old, own, peers, start } = await prepare({ peerTransport });
    await old.close();
    const { stdout, stderr } = await run("import backup --data-dir new --skip 10");
    expect(stdout, stderr).toContain("Empty their data directories");
    const [port] = await reservePorts(1);
    const silent = createServer((socket) => socket.on("error", () => undefined).resume());
    onTestFinished(() => void silent.close());
    await once(silent.listen(port, "127.0.0.1"), "listening");
    const starting = start("new", { id: 1, peers: `${peers},3=127.0.0.1:${port}` });
    await once(silent, "connection");
    expect(await isPortOpen(own), "the peer port is closed during the probe").toBe(false);
    const restored = await starting;
    const ended = start("2", { id: 2, peers }).then(({ done }) => done);
    await expect(ended).rejects.toThrow("SUPERSEDED");
    await restored.machines.board.pin("b");
  },
);

test("a drill stops nobody at a member's address, and becomes production only with a list", async () => {
  const { at, run, old, faults, startFirst } = await prepare();
  expect((await run("import backup --data-dir drill --drill")).code).toBe(0);
  const drill = await startFirst("drill");
  expect(isDrill(drill.log.status().clusterId ?? "")).toBe(true);
  await expect.poll(() => faults, { timeout: 60_000 }).toContain("wrong-cluster");
  await drill.backup(at("of-drill"));
  await drill.close();
  await startFirst("1");
  await old.machines.board.pin("b");

  const restore = (name: string, options: object) =>
    restoreBackup({ file: at("of-drill"), directory: at(name), ...options });
  await expect(restore("a", { skip: 10 })).rejects.toThrow("backup of a drill");
  await expect(restore("a", { drill: "yes" })).rejects.toThrow("true or false");
  expect((await restore("a", { drill: true })).report.join()).toContain("this drill");
  expect(
    (await restore("b", { sequences: {}, allowUnlistedKeys: true })).report.at(-1),
  ).not.toContain("this drill");
});

test("only an application can be marked as a drill", async () => {
  const cwd = processes.directory();
  const run = (line: string) => runInProcess(line.split(" "), { cwd });
  await run("init --data-dir empty");
  await run("export --data-dir empty state");
  const [port] = await reservePorts(1);
  for (const target of ["--data-dir new", `--endpoints 127.0.0.1:${port}`]) {
    const ended = await run(`import state --drill ${target}`);
    expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("--drill") });
  }
});
