/** A data directory under Node's permission model. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
const PROGRAM = `import { defineMachine, startNode, table } from "tsoracle/app";
const ledger = defineMachine({
  state: { unused: table() },
  commands: { next: (_state, _input, tx) => tx.nextNumber("invoices") },
});
try {
  const node = await startNode({ directory: process.argv[1], machines: { ledger }, init: true });
  console.log("number", await node.machines.ledger.next());
  await node.close();
} catch (error) {
  console.log(error.message);
}`;

const MODEL = ["--permission", "--allow-net", `--allow-fs-read=${ROOT}`];

function runNode(flags: readonly string[], ...program: readonly string[]): string {
  const args = [...MODEL, ...flags, "--no-warnings", "--input-type=module", "--eval", ...program];
  const { stdout, stderr } = spawnSync(process.execPath, args, {
    cwd: ROOT,
    encoding: "utf8",
    timeout: 60_000,
  });
  return stdout + stderr;
}

test("a denial names the model, the path and flags that are sufficient if Node can flush", () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), "tsoracle-permission-")));
  onTestFinished(() => rmSync(directory, { recursive: true }));

  const refusal = runNode([], PROGRAM, directory);
  expect(refusal).toMatch(/^TSO_STORAGE: /);
  expect(refusal).toContain(`permission model denied access to ${directory}`);

  const flags = refusal.replaceAll("DIRECTORY", directory).match(/--allow-[^\s,]+/g) ?? [];
  const flush = `import { open } from "node:fs/promises";
    await (await open(process.argv[1])).sync();`;
  const canFlush = !runNode(flags, flush, directory).includes("ERR_ACCESS_DENIED");
  expect(runNode(flags, PROGRAM, directory)).toMatch(
    canFlush ? /^number 0n$/m : /permission model .*sync API.* without --permission/,
  );
});
