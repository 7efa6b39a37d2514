/**
 * Runs the process and smoke tests on another major version of Node, which is installed from the
 * package registry. Every process that the tests start also uses that version.
 *
 *     npx tsx scripts/on-node.ts MAJOR [VITEST ARGUMENTS...]
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { root, run, writeFiles } from "./package/user.ts";

const [major = "", ...chosen] = process.argv.slice(2);
if (!/^\d+$/.test(major))
  throw new RangeError(`"${major}" is not a major version of Node, such as 22`);
const folder = mkdtempSync(join(tmpdir(), "tsoracle-node-"));
try {
  writeFiles(folder, { "package.json": "{}" });
  run(folder, "npm", ["install", "--ignore-scripts", `node-linux-${process.arch}@${major}`]);
  const bin = join(folder, `node_modules/node-linux-${process.arch}/bin`);
  const node = join(bin, "node");
  console.log(run(folder, node, ["--version"]).trim());
  const projects = ["--project=smoke", "--project=process*"];
  const { status } = spawnSync(
    node,
    ["node_modules/vitest/vitest.mjs", "run", ...projects, ...chosen],
    { cwd: root, stdio: "inherit", env: { ...process.env, PATH: `${bin}:${process.env["PATH"]}` } },
  );
  process.exitCode = status ?? 1;
} finally {
  rmSync(folder, { recursive: true });
}
