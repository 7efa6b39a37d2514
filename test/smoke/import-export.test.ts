/** An export may be older than its server's last grant, so its import needs a statement. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readFileDirectory } from "../../src/oracle/drivers/file.ts";
import { exportBytes } from "../../src/oracle/portable.ts";
import { OracleTables } from "../../src/oracle/rules/state.ts";
import { runInProcess } from "../support/in-process.ts";

function createExport(): { readonly file: string; readonly directory: string } {
  const root = mkdtempSync(join(tmpdir(), "import-export-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const tables = new OracleTables();
  tables.change({ type: "sequence", key: "invoices", first: 1n, next: 8n });
  const file = join(root, "export");
  writeFileSync(file, Buffer.concat([...exportBytes(tables, Date.UTC(2026, 0, 1))]));
  return { file, directory: join(root, "new") };
}

test.each([
  [[], /2026-01-01.*--nothing-is-missing/],
  [["--allow-unlisted-keys"], /--nothing-is-missing/],
  [["--nothing-is-missing", "--skip", "5"], /cannot be combined/],
])("the flags %j are refused", async (flags, message) => {
  const { file, directory } = createExport();
  expect(await runInProcess(["import", file, "--data-dir", directory, ...flags])).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(message),
  });
  expect(existsSync(directory)).toBe(false);
});

test("a running server is not called without a statement", async () => {
  const { file } = createExport();
  expect(await runInProcess(["import", file, "--endpoints", "127.0.0.1:1"])).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/--nothing-is-missing.*--data-dir/),
  });
});

test.each([
  [["--nothing-is-missing"], 8n],
  [["--skip", "5"], 13n],
])("with %j, the sequence continues at %i", async (flags, next) => {
  const { file, directory } = createExport();
  expect((await runInProcess(["import", file, "--data-dir", directory, ...flags])).code).toBe(0);
  expect((await readFileDirectory({ directory })).sequence("invoices")?.next).toBe(next);
});
