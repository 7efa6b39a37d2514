/** Other users of the machine can neither read nor change what a deployment writes. */
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { holdFlock } from "../../../../src/lib/disk/flock.ts";
import { DISK_ENGINES } from "../../../../src/paxos/storage/engine-names.ts";
import { Receipt } from "../../../../src/recovery/rust/takeover-receipt.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { COMMAND, Processes, type Running } from "../../../support/processes/server-process.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";

const APPLICATION = `
import { defineApplication, defineMachine, table } from "${new URL("../../../../dist/app/index.js", import.meta.url)}";
const ledger = defineMachine({
  state: { invoices: table() },
  commands: { issue: ({ invoices }, order, tx) => void invoices.set(order, tx.nextNumber("invoices")) },
});
export default defineApplication({ machines: { ledger }, expose: { ledger: ["issue"] } });
`;
const SERVE_FILE = "serve file --listen 127.0.0.1:0";
const ARCHIVING = "--app ../app.mjs --data-dir data --archive-dir archive";
const SERVICE_ID = 65_534;
const lacksRocksdb = await isRocksdbMissing();

const processes = new Processes();
/** The working directory of the commands. It contains only what a test has them write. */
let cwd: string;
let originalUmask: number;

beforeEach(() => {
  originalUmask = process.umask(0o022); // Child processes inherit it.
  const root = processes.directory();
  chmodSync(root, 0o755);
  writeFileSync(join(root, "app.mjs"), APPLICATION);
  cwd = join(root, "work");
  mkdirSync(cwd);
});
afterEach(() => {
  process.umask(originalUmask);
  return processes.end();
});

describe.each([
  { umask: "000", file: "660", directory: "770" },
  { umask: "022", file: "640", directory: "750" },
])("under umask $umask, only the owner and the group have access", (expected) => {
  beforeEach(() => void process.umask(expected.umask));

  /** Checks every path but the files in RocksDB's directory, whose modes RocksDB chooses. */
  function expectClosed(...paths: string[]): void {
    const found = paths.flatMap(walk).filter((path) => !path.includes("/log/db/"));
    const wrong = found.filter(
      (path) => modeOf(path) !== (isDirectory(path) ? expected.directory : expected.file),
    );
    expect(wrong.map((path) => `${modeOf(path)} ${path}`)).toEqual([]);
  }

  test("to a single server's data, backup and export, and the cluster that it becomes", async () => {
    await run("init --state-dir single");
    const server = start(`${SERVE_FILE} --state-dir single`);
    const endpoints = `--endpoints ${await server.serving()}`;
    await run(`seq next invoices --claim order-1 ${endpoints}`);
    await run(`backup oracle.backup ${endpoints}`);
    await server.stop();
    await run("export --data-dir single oracle.export");
    await run("import oracle.backup --data-dir restored --skip 1");
    const node = await startNode("--data-dir node --move-from single");
    await node.stop();
    expectClosed(...readdirSync(cwd));
  });

  test.for(DISK_ENGINES)("to all that an application writes on %s", async (engine, { skip }) => {
    skip(engine === "rocksdb" && lacksRocksdb);
    await run("init --cluster --data-dir data");
    const node = await startNode(`${ARCHIVING} --storage ${engine}`);
    await issueAndArchive(node);
    await run(`backup app.backup --endpoints ${await node.serving()}`);
    await node.stop();
    await run("tables export ledger invoices invoices.csv --backup app.backup");
    await run("import --archive archive --data-dir restored --skip 1");
    expectClosed(...readdirSync(cwd));
  });

  test("to the directory of `tsoracle cluster`, with its logs", async () => {
    const cluster = start(`cluster --data-dir trial --ports ${await reservePorts(3)}`);
    await cluster.until("a node led", () => /leads/.exec(cluster.stdout) ?? undefined);
    await cluster.stop();
    expectClosed("trial");
  });

  test("to a takeover's receipt", async () => {
    await (await Receipt.open(join(cwd, "receipt"))).close();
    expectClosed("receipt");
  });

  test.runIf(process.platform === "linux")("to the lock of a Rust server's directory", async () => {
    await (await holdFlock(join(cwd, "LOCK"))).release();
    expectClosed("LOCK");
  });
});

test("a token and the record of default directories are for their owner alone", async () => {
  process.umask(0);
  await run("token create --out token");
  const [port] = await reservePorts(1);
  const env = { XDG_STATE_HOME: join(cwd, "state") };
  const server = processes.start(["--listen", `127.0.0.1:${port}`], { cwd, env });
  await server.serving();
  await server.stop();
  expect(modeOf("token")).toBe("600");
  expect(new Set(walk("state").map(modeOf))).toEqual(new Set(["700", "600"]));
});

describe("a start closes existing data, but not the directory that the user named", () => {
  test("of a single server", async () => {
    await run("init --state-dir data");
    runTool("chmod -R o+rX data");
    const server = start(`${SERVE_FILE} --state-dir data`);
    await server.serving();
    await server.stop();
    expect(listExposed("data")).toEqual([]);
    expect(modeOf("data")).toBe("755");
  });

  test.for(DISK_ENGINES)("of an application on %s", async (engine, { skip }) => {
    skip(engine === "rocksdb" && lacksRocksdb);
    await run("init --cluster --data-dir data");
    const ports = await reservePorts(2);
    const first = await startNode(`${ARCHIVING} --storage ${engine}`, ports);
    await issueAndArchive(first);
    await first.stop();
    runTool("chmod -R o+rX data archive");
    expect(listExposed("data/snapshots")).not.toEqual([]);
    const second = await startNode(`${ARCHIVING} --storage ${engine}`, ports);
    await issueAndArchive(second);
    await expect.poll(() => listExposed("archive")).toEqual([]);
    await second.stop();
    expect(["data/log", "data/snapshots"].flatMap(listExposed)).toEqual([]);
    expect(["data", "archive"].map(modeOf)).toEqual(["755", "755"]);
  });

  test.skipIf(lacksRocksdb)("of RocksDB behind a link, with its setgid bit", async () => {
    await run("init --cluster --data-dir data");
    const ports = await reservePorts(2);
    const startAndStop = async () =>
      (await startNode("--data-dir data --storage rocksdb", ports)).stop();
    await startAndStop();
    renameSync(join(cwd, "data/log"), join(cwd, "volume"));
    symlinkSync("../volume", join(cwd, "data/log"));
    runTool("chmod 2775 volume volume/db");
    await startAndStop();
    expect(["volume", "volume/db"].map(modeOf)).toEqual(["2775", "2770"]);
  });

  test("of a takeover that resumes", async () => {
    writeFileSync(join(cwd, "receipt"), "");
    await (await Receipt.open(join(cwd, "receipt"))).close();
    expect(modeOf("receipt")).toBe("640");
  });
});

const service = { uid: SERVICE_ID, gid: SERVICE_ID };
const mayChangeUser = spawnSync(process.execPath, [COMMAND, "--version"], service).status === 0;

describe.skipIf(!mayChangeUser)("after root has created the state", () => {
  const asService = ["setpriv", `--reuid=${SERVICE_ID}`, `--regid=${SERVICE_ID}`, "--clear-groups"];
  const startService = (): Running => start(`${SERVE_FILE} --state-dir a/b/data`, asService);

  beforeEach(async () => {
    await run("init --state-dir a/b/data");
    runTool(`chown ${SERVICE_ID} a/b/data`);
  });

  test("the service starts once it owns the files, without owning the new parents", async () => {
    const { stderr } = await startService().ended;
    expect(stderr).toMatch(/EACCES.*change their owner with chown -R/);
    runTool(`chown -R ${SERVICE_ID} a/b/data`);
    await startService().serving();
    expect(["a", "a/b"].map(modeOf)).toEqual(["751", "751"]);
  });

  test("the service starts on readable files whose mode it may not change", async () => {
    runTool("chmod -R o+rX a/b/data");
    await startService().serving();
  });
});

function start(line: string, wrapper: readonly string[] = []): Running {
  return processes.start(line.split(" "), { cwd, wrapper });
}

async function run(line: string): Promise<void> {
  const { code, stderr } = await start(line).ended;
  expect(code, `${line}: ${stderr}`).toBe(0);
}

function runTool(line: string): void {
  const [program = "", ...args] = line.split(" ");
  expect(spawnSync(program, args, { cwd }).status, line).toBe(0);
}

/** Starts a cluster of one node, and waits until it leads. */
async function startNode(flags: string, ports?: readonly number[]): Promise<Running> {
  const [peer, client] = ports ?? (await reservePorts(2));
  const members = `--node-id 1 --peers 1=127.0.0.1:${peer} --tso-peers 1=127.0.0.1:${client}`;
  const node = start(`serve paxos ${members} ${flags}`);
  await node.leading();
  return node;
}

async function issueAndArchive(node: Running): Promise<void> {
  await run(`call ledger issue "order-1" --endpoints ${await node.serving()}`);
  const listArchive = () =>
    existsSync(join(cwd, "archive")) ? readdirSync(join(cwd, "archive"), { recursive: true }) : [];
  await expect.poll(listArchive).toContainEqual(expect.stringMatching(/\.range$/));
}

/** Returns the path and everything below it, except lock sockets, which hold no data. */
function walk(path: string): string[] {
  if (lstatSync(join(cwd, path)).isSocket()) return [];
  return [path, ...listChildren(path).flatMap(walk)];
}

/** Returns the files that another user can reach, and read or write. */
function listExposed(path: string): string[] {
  const found = lstatSync(join(cwd, path), { throwIfNoEntry: false });
  if (found === undefined || (found.mode & 0o007) === 0) return [];
  return found.isFile() ? [path] : listChildren(path).flatMap(listExposed);
}

function listChildren(path: string): string[] {
  return isDirectory(path) ? readdirSync(join(cwd, path)).map((name) => join(path, name)) : [];
}

function isDirectory(path: string): boolean {
  return lstatSync(join(cwd, path)).isDirectory();
}

function modeOf(path: string): string {
  return (lstatSync(join(cwd, path)).mode & 0o7777).toString(8);
}
