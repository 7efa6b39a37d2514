/** Runs the commands of the pages on repairs and archives against a real incident. */
import { cpSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { defineMachine, startNode, table } from "../../src/app/index.ts";
import { silentLogger } from "../../src/lib/base/logger.ts";
import { runInProcess } from "../support/in-process.ts";
import { findCommands, readFile } from "../support/manual.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { Processes } from "../support/processes/server-process.ts";

const CURSOR = /\d{15}-[\da-f]{8}/;
const TIME = /\d{4}-\d\d-\d\dT[\d:]+Z/;

const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  commands: {
    issue({ invoices }, order: string, tx) {
      invoices.set(order, tx.nextNumber("invoices", { first: 1n }));
    },
    purge({ invoices }, prefix: string) {
      for (const order of invoices.keys({ prefix })) invoices.delete(order);
    },
  },
});

const OPTIONS = { machines: { ledger }, logger: silentLogger };

type Node = Awaited<ReturnType<typeof startArchivedNode>>;

interface Incident {
  readonly cwd: string;
  readonly node: Node;
  readonly operator: Operator;
}

const processes = new Processes();
afterEach(() => processes.end());

test("the page's commands find, revert and restore a mistaken delete", async () => {
  const cwd = processes.directory();
  const began = new Date().toISOString();
  await using node = await startArchivedNode(cwd);
  const incident = { cwd, node, operator: new Operator(cwd, node, began) };

  await deleteByMistake(incident);
  await findMistake(incident);
  await revertMistake(incident);
  await correctRows(incident);
  await restoreEarlierPoint(incident);
  await growRestoredCluster(incident);
  await rehearseRestores(incident);
  expect(incident.operator.commands, "commands that no stage has run").toEqual([]);
});

async function deleteByMistake({ node }: Incident): Promise<void> {
  await waitForArchive(node, 0);
  await node.machines.ledger.issue("order-1");
  await node.machines.ledger.purge("");
  await node.machines.ledger.issue("order-2");
  await waitForArchive(node, Date.now());
}

async function findMistake({ cwd, operator }: Incident): Promise<void> {
  expect(await operator.follow("--since")).toMatch(/issue.*purge.*issue/s);
  operator.cursor = CURSOR.exec(await operator.follow("--command purge"))?.[0] ?? "";
  expect(await operator.follow("--user")).toContain('"user","reason"');
  expect(await operator.follow("--key")).toContain(operator.cursor);
  expect(await operator.follow("tables get")).toContain("order-1");
  await operator.follow("tables export");
  expect(readFileSync(join(cwd, "old.csv"), "utf8")).toContain("order-1");
}

async function revertMistake({ node, operator }: Incident): Promise<void> {
  await operator.follow("--dry-run");
  expect(await readOrders(node)).toEqual(["order-2"]);
  await operator.follow("tables revert");
  expect(await readOrders(node)).toEqual(["order-1", "order-2"]);
}

async function correctRows({ cwd, node, operator }: Incident): Promise<void> {
  writeFileSync(join(cwd, "fix.json"), /```text\n(.*?)```/s.exec(operator.page)?.[1] ?? "");
  expect(await operator.follow("--dry-run")).toContain("would correct 2 rows");
  const [correction = ""] = CURSOR.exec(await operator.follow("tables correct")) ?? [];
  expect(await readOrders(node)).toEqual(["order-1", "order-20"]);
  await node.revert("ledger", correction);
  await waitForArchive(node, Date.now());
}

async function restoreEarlierPoint({ cwd, operator }: Incident): Promise<void> {
  writeFileSync(join(cwd, "next.csv"), "key,next\ninvoices,3\n");
  const filter = (path: string) => !statSync(path).isSocket();
  cpSync(join(cwd, "archive"), join(cwd, "archive-1"), { recursive: true, filter });
  await operator.follow("./restored");
  expect(await issueOn(cwd, "restored")).toEqual({ "order-1": 1n, "order-3": 3n });
}

async function growRestoredCluster({ cwd, operator }: Incident): Promise<void> {
  const [through, ...addresses] = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = (directory: string, membership: object) =>
    startNode({
      ...OPTIONS,
      ...membership,
      directory: join(cwd, directory),
      oracle: { listen: "127.0.0.1:0" },
    });
  await using first = await start("restored", { id: 1, peers: `1=${through}` });
  await using second = await start("second", { join: { through, address: addresses[0] } });
  await using third = await start("third", { join: { through, address: addresses[1] } });
  const list = ["admin", "members", "--endpoints", `${first.server.address}`];
  await expect
    .poll(async () => (await runInProcess(list)).stdout.match(/has the whole log/g))
    .toHaveLength(2);
  expect(await operator.follow("admin members", first.server)).toMatch(/learner.*learner/s);
  await operator.follow("admin promote", first.server);
  await operator.follow("admin promote", first.server);
  await first.close();
  await second.machines.ledger.issue("order-4");
  expect(await third.read(({ ledger }) => ledger.invoices.get("order-4"))).toBe(4n);
}

async function rehearseRestores({ cwd, operator }: Incident): Promise<void> {
  await operator.follow("archive verify");
  await operator.follow("./drill");
  await operator.follow("tsoracle backup");
  await operator.follow("./from-backup");
  for (const directory of ["drill", "from-backup"]) {
    expect(await issueOn(cwd, directory)).toEqual({ "order-1": 1n, "order-2": 2n, "order-3": 3n });
  }
}

/** Runs the manual's commands in order, with this incident's cursor and time. */
class Operator {
  readonly page = readProcedures();
  /** The commands that have not run yet. */
  readonly commands = findCommands(this.page).flatMap((line) => line.split(" && "));
  /** The cursor of the mistake, once it has been found. */
  cursor = "";
  readonly #cwd: string;
  readonly #node: Node;
  readonly #began: string;

  constructor(cwd: string, node: Node, began: string) {
    this.#cwd = cwd;
    this.#node = node;
    this.#began = began;
  }

  /** Runs the page's next command, which must contain `part`. */
  async follow(part: string, server = this.#node.server): Promise<string> {
    const command = this.commands.shift() ?? "";
    expect(command).toContain(part);
    const args = command
      .replace(CURSOR, this.cursor)
      .replace(TIME, this.#began)
      .split(" ")
      .slice(1);
    const env = { TSORACLE_ENDPOINTS: `${server.address}` };
    const { code, stdout, stderr } = await runInProcess(args, { cwd: this.#cwd, env });
    expect(code, `${command}\n${stderr}`).toBe(0);
    return stdout;
  }
}

/** Joins the sections of the manual that the stages follow, with each command on one line. */
function readProcedures(): string {
  const archives = readFile("docs/operations/archive.md")
    .split(/^##+ /m)
    .filter((section) => /^(Verify it|Take a single backup)/.test(section));
  const recovery = readFile("docs/operations/application-recovery.md");
  const restoreSection = /^## Restore an earlier point.*?^## /ms;
  const growthStep = /^8\. .*?^9\. /ms;
  // This incident has one archive, which is copied, because its node keeps running on ./data.
  const restore = [restoreSection, growthStep].map((part) =>
    (part.exec(recovery)?.[0] ?? "")
      .replace("./data", "./restored")
      .replace(/archive-1.*/, "archive-1"),
  );
  return [readFile("docs/operations/undo.md"), ...restore, ...archives]
    .join("\n")
    .replace(/\\\n +/g, "");
}

function startArchivedNode(cwd: string) {
  return startNode({
    ...OPTIONS,
    directory: join(cwd, "data"),
    init: true,
    archive: { directory: join(cwd, "archive") },
    allowRemoteCorrections: true,
    oracle: { listen: "127.0.0.1:0" },
  });
}

async function waitForArchive(node: Node, afterMs: number): Promise<void> {
  const findArchivedMs = () => node.status().archive?.ranges.at(-1)?.through.getTime() ?? 0;
  await expect.poll(findArchivedMs).toBeGreaterThan(afterMs);
}

function readOrders(node: Node) {
  return node.read(({ ledger }) => ledger.invoices.keys());
}

async function issueOn(cwd: string, directory: string) {
  await using restored = await startNode({ ...OPTIONS, directory: join(cwd, directory) });
  await restored.machines.ledger.issue("order-3");
  return Object.fromEntries(await restored.read(({ ledger }) => ledger.invoices.entries()));
}
