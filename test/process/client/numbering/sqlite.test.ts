/** The SQLite example, alone and in processes that share its file. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { expect, onTestFinished, test } from "vitest";
import { ROOT, readFile, readShownOutput } from "../../../support/manual.ts";
import { addressOf, serve } from "../../../support/oracle/served.ts";
import { edit } from "../../../support/processes/sample-project.ts";
import { Processes } from "../../../support/processes/server-process.ts";

const ROWS = 40;

/** Returns a user's project, and the example's source with the address of a new server. */
async function createProject() {
  const processes = new Processes();
  const served = await serve({ startMs: Date.now() });
  onTestFinished(async () => {
    await processes.end();
    await served.close();
  });
  const cwd = processes.directory();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(ROOT, join(cwd, "node_modules/tsoracle"));
  const example = readFile("examples/numbering-sqlite/main.ts");
  const source = edit(example, /127\.0\.0\.1:50551/, addressOf(served.server));
  const run = () => processes.start(["invoices.mts"], { program: process.execPath, cwd });
  return { cwd, source, run };
}

test("the SQLite example prints what its README shows", async () => {
  const { cwd, source, run } = await createProject();
  writeFileSync(join(cwd, "invoices.mts"), source);
  expect(await run().ended).toMatchObject({ code: 0, stdout: readShownOutput("numbering-sqlite") });
});

test("two processes of the SQLite example store and number every row", async () => {
  const { cwd, source, run } = await createProject();
  // Each process waits for the file `start`, so that their writes overlap.
  const repeated = source.replace(
    /^const row = .*?\n\n/ms,
    `import { existsSync } from "node:fs";
    import { setTimeout as delay } from "node:timers/promises";
    console.log("ready");
    while (!existsSync("start")) await delay(5);
    for (let count = 0; count < ${ROWS}; count += 1) { $& }`,
  );
  writeFileSync(join(cwd, "invoices.mts"), repeated);
  const start = async () => {
    const running = run();
    await running.until("it has opened the database", () => running.stdout || undefined);
    return running;
  };

  const both = [await start(), await start()];
  writeFileSync(join(cwd, "start"), "");
  for (const { ended } of both) {
    const { code, stderr } = await ended;
    expect(code, stderr).toBe(0);
  }

  const db = new DatabaseSync(join(cwd, "invoices.db"));
  const stored = db.prepare("SELECT number FROM invoices ORDER BY number").all();
  db.close();
  expect(stored).toEqual(Array.from({ length: 2 * ROWS }, (_, index) => ({ number: index + 1 })));
});
