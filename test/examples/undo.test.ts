/** Runs the commands of the pages on repairs and archives against a real incident. */
import { readFileSync, writeFileSync } from "node:fs";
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

const processes = new Processes();
afterEach(() => processes.end());

test("the page's commands find, revert and restore a mistaken delete", async () => {
  const cwd = processes.directory();
  const began = new Date().toISOString();
  const options = { machines: { ledger }, logger: silentLogger };
  await using node = await startNode({
    ...options,
    directory: join(cwd, "data"),
    init: true,
    archive: { directory: join(cwd, "archive") },
    allowRemoteCorrections: true,
    oracle: { listen: "127.0.0.1:0" },
  });
  const findArchivedMs = () => node.status().archive?.ranges.at(-1)?.through.getTime() ?? 0;
  await expect.poll(findArchivedMs).toBeGreaterThan(0);
  await node.machines.ledger.issue("order-1");
  await node.machines.ledger.purge("");
  await node.machines.ledger.issue("order-2");
  const endedMs = Date.now();
  await expect.poll(findArchivedMs).toBeGreaterThan(endedMs);
  writeFileSync(join(cwd, "next.csv"), "key,next\ninvoices,3\n");

  const archives = readFile("docs/operations/archive.md")
    .split(/^##+ /m)
    .filter((section) => /^(Verify it|Take a single backup)/.test(section));
  const recovery = readFile("docs/operations/application-recovery.md");
  // This incident has one archive, and its node keeps running on ./data.
  const restore = [/^## Restore an earlier point.*?^## /ms, /^8\. .*?^9\. /ms].map((part) =>
    (part.exec(recovery)?.[0] ?? "")
      .replace("./data", "./restored")
      .replace(/archive-1.*/, "archive"),
  );
  const page = [readFile("docs/operations/undo.md"), ...restore, ...archives]
    .join("\n")
    .replace(/\\\n +/g, "");
  const commands = findCommands(page).flatMap((line) => line.split(" && "));
  let cursor = "";
  /** Runs the page's next command, which must contain `part`. */
  async function follow(part: string, server = node.server): Promise<string> {
    const command = commands.shift() ?? "";
    expect(command).toContain(part);
    const args = command.replace(CURSOR, cursor).replace(TIME, began).split(" ").slice(1);
    const env = { TSORACLE_ENDPOINTS: `${server.address}` };
    const { code, stdout, stderr } = await runInProcess(args, { cwd, env });
    expect(code, `${command}\n${stderr}`).toBe(0);
    return stdout;
  }
  const readOrders = () => node.read(({ ledger }) => ledger.invoices.keys());
  async function issueOn(directory: string) {
    await using restored = await startNode({ ...options, directory: join(cwd, directory) });
    await restored.machines.ledger.issue("order-3");
    return Object.fromEntries(await restored.read(({ ledger }) => ledger.invoices.entries()));
  }
  async function growRestored() {
    const [through, ...addresses] = (await reservePorts(3)).map((port) => `127.0.0.1:${port}`);
    const start = (directory: string, membership: object) =>
      startNode({
        ...options,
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
    expect(await follow("admin members", first.server)).toMatch(/learner.*learner/s);
    await follow("admin promote", first.server);
    await follow("admin promote", first.server);
    await first.close();
    await second.machines.ledger.issue("order-4");
    expect(await third.read(({ ledger }) => ledger.invoices.get("order-4"))).toBe(4n);
  }

  expect(await follow("--since")).toMatch(/issue.*purge.*issue/s);
  cursor = CURSOR.exec(await follow("--command purge"))?.[0] ?? "";
  expect(await follow("--user")).toContain('"user","reason"');
  expect(await follow("--key")).toContain(cursor);
  expect(await follow("tables get")).toContain("order-1");
  await follow("tables export");
  expect(readFileSync(join(cwd, "old.csv"), "utf8")).toContain("order-1");

  await follow("--dry-run");
  expect(await readOrders()).toEqual(["order-2"]);
  await follow("tables revert");
  expect(await readOrders()).toEqual(["order-1", "order-2"]);
  writeFileSync(join(cwd, "fix.json"), /```text\n(.*?)```/s.exec(page)?.[1] ?? "");
  expect(await follow("--dry-run")).toContain("would correct 2 rows");
  const [correction = ""] = CURSOR.exec(await follow("tables correct")) ?? [];
  expect(await readOrders()).toEqual(["order-1", "order-20"]);
  await node.revert("ledger", correction);
  const revertedMs = Date.now();
  await expect.poll(findArchivedMs).toBeGreaterThan(revertedMs);

  await follow("./restored");
  expect(await issueOn("restored")).toEqual({ "order-1": 1n, "order-3": 3n });
  await growRestored();
  await follow("archive verify");
  await follow("./drill");
  await follow("tsoracle backup");
  await follow("./from-backup");
  for (const directory of ["drill", "from-backup"]) {
    expect(await issueOn(directory)).toEqual({ "order-1": 1n, "order-2": 2n, "order-3": 3n });
  }
  expect(commands).toEqual([]);
});
