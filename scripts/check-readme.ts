/**
 * Runs the README's first commands exactly as written, in a fresh copy of the repository, and
 * compares the demo's output with the README's. This is how `verify` runs `npm test`.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { root, run } from "./package/user.ts";

const readme = readFileSync(join(root, "README.md"), "utf8");
const [, commands, shown] = /```sh\n(.*?)\n```.*?```text\n(.*?)```/s.exec(readme) ?? [];
assert(commands?.includes("npm test") && shown, "the README begins with commands and their output");
const maskVarying = (text: string): string =>
  text.replace(/\d+(?=\/| ms| orders in flight)|(?<=node )\d(?=,)/g, "N");

const copy = mkdtempSync(join(tmpdir(), "tsoracle-readme-"));
try {
  const files = run(root, "git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
  for (const file of files.split("\0"))
    if (file !== "" && existsSync(join(root, file))) cpSync(join(root, file), join(copy, file));
  for (const [index, command] of (commands ?? "").split("\n").entries()) {
    const output = run(copy, "sh", ["-c", command]);
    if (index === 0)
      assert(maskVarying(output).includes(maskVarying(shown)), `the demo printed:\n${output}`);
  }
} finally {
  rmSync(copy, { recursive: true });
}
