/** The procedures for an application's data, on a state that has the sessions of clients. */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { restoreBackup, startNode } from "../../../../src/app/index.ts";
import { connect } from "../../../../src/client/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { type Till, till } from "../../../support/till.ts";

/** Starts a node, and a client that has made the sale "a" and keeps its session. */
async function setUp() {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const root = processes.directory();
  const at = (name: string) => join(root, name);
  const listen = `127.0.0.1:${await reservePort()}`;
  const start = async (name: string) => {
    const node = await startNode({
      directory: at(name),
      init: !existsSync(at(name)),
      machines: { till },
      expose: { till: ["sell"] },
      oracle: { listen },
      archive: { directory: at("archive") },
      logger: silentLogger,
    });
    onTestFinished(() => node.close());
    await node.waitFor(() => node.status().archive?.ranges.length);
    return node;
  };
  const node = await start("old");
  const client = connect<{ till: Till }>({ endpoints: listen, deadlineMs: 60_000 });
  const { sell } = client.machines.till;
  await sell("a");
  return { at, listen, start, node, client, sell };
}

test("tables export prints only the rows, from a node, a backup and a directory", async () => {
  const { at, listen, node, client } = await setUp();
  const expectRow = async (...source: string[]) => {
    const { code, stdout } = await runInProcess(["tables", "export", "till", "sales", ...source]);
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toEqual({ key: { $bigint: "1" }, row: "a" });
  };
  await expectRow("--endpoints", listen);
  await node.backup(at("backup"));
  await expectRow("--backup", at("backup"));
  await client.close();
  await node.close();
  await expectRow("--data-dir", at("old"));
  expect(await runInProcess(["doctor", "--data-dir", at("old")])).toMatchObject({ code: 0 });
});

test("a remote call can be reverted, and its session continues", async () => {
  const { node, client, sell } = await setUp();
  const cursor = (await node.scan("till")).cursor ?? expect.fail("there is no feed");
  await node.revert("till", cursor, { acceptGaps: true });
  await sell("b");
  expect(await node.read(({ till }) => till.sales.entries())).toEqual([[2n, "b"]]);
  await client.close();
});

test.each([
  { source: "a backup", file: "backup", archive: undefined, notes: ["a", "d"] },
  { source: "an archive", file: undefined, archive: "archive", notes: ["a", "b", "d"] },
  { source: "both", file: "backup", archive: "archive", notes: ["a", "b", "d"] },
])("a restore from $source keeps the rows, and ends the sessions", async (given) => {
  const { at, start, node, client, sell } = await setUp();
  await node.backup(at("backup"));
  await sell("b");
  await node.close();
  // A cluster stops alongside an archive with commands that its restore has not read.
  if (given.archive === undefined) rmSync(at("archive"), { recursive: true });
  await restoreBackup({
    directory: at("new"),
    skip: 10,
    ...(given.file && { file: at(given.file) }),
    ...(given.archive && { archive: at(given.archive) }),
  } as Parameters<typeof restoreBackup>[0]);
  const restored = await start("new");
  // The client may send this call before it learns that its session has ended.
  await sell("c").catch((error) => expect(error.code).toBe("TSO_OUTCOME_UNKNOWN"));
  expect(await sell("d")).toBeGreaterThan(10n);
  const notes = await restored.read(({ till }) => till.sales.values());
  expect(notes).toEqual(given.notes);
  await client.close();
});
