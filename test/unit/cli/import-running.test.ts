/** What `import --endpoints` refuses before it calls a server. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { importIntoRunning } from "../../../src/cli/data/import-running.ts";
import { exportBytes } from "../../../src/oracle/portable.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";

test.each([
  [
    "1 claim",
    { type: "claim", key: "k", name: "order-1", claim: { first: 0n, count: 1, atMs: 1 } },
  ],
  ["claims that expired through 1970-01-01", { type: "claims-forgotten", throughMs: 5 }],
] as const)("an export with %s is refused", async (has, change) => {
  const directory = mkdtempSync(join(tmpdir(), "import-running-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const tables = new OracleTables();
  tables.change(change);
  const file = join(directory, "export");
  writeFileSync(file, Buffer.concat([...exportBytes(tables, 0)]));
  await expect(importIntoRunning(file, { endpoints: [], timeout: 1 })).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringMatching(new RegExp(`${has}.*--data-dir.*--move-from`)),
  });
});
