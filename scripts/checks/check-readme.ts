/**
 * Runs every command of the README exactly as written, in the README's order, in a fresh copy of
 * the repository. This is how `verify` runs `npm test` and the properties.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCommands, readFile } from "../../test/support/manual.ts";
import { root, run } from "./package/user.ts";
import { CHECKS } from "./readme/commands.ts";

const copy = mkdtempSync(join(tmpdir(), "tsoracle-readme-"));
try {
  const files = run(root, "git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
  for (const file of files.split("\0")) {
    if (file !== "" && existsSync(join(root, file))) cpSync(join(root, file), join(copy, file));
  }
  for (const command of findCommands(readFile("README.md"))) {
    const check = CHECKS.get(command);
    assert(check, `add the README's command "${command}" to scripts/checks/readme/commands.ts`);
    console.log(command);
    await check(copy, command);
  }
} finally {
  rmSync(copy, { recursive: true });
}
