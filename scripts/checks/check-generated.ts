/** Checks that `src/lib/gen` matches the output of `buf generate` for `proto/`, byte for byte. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const generated = mkdtempSync(join(tmpdir(), "tsoracle-gen-"));
try {
  const run = spawnSync(join(root, "node_modules/.bin/buf"), ["generate", "--output", generated], {
    cwd: root,
    stdio: "inherit",
  });
  if (run.status !== 0) {
    throw new Error(`buf generate exited with ${run.status ?? run.signal ?? run.error?.message}`);
  }
  const differences = compareTrees(join(generated, "src/lib/gen"), join(root, "src/lib/gen"));
  if (differences.length > 0) {
    console.error(
      `src/lib/gen differs from what proto/ generates:\n${differences.join("\n")}\nRun "npm run generate"; do not edit src/lib/gen by hand.`,
    );
    process.exitCode = 1;
  }
} finally {
  rmSync(generated, { recursive: true });
}

function compareTrees(wanted: string, found: string): string[] {
  const names = new Set([...filesBelow(wanted), ...filesBelow(found)]);
  return [...names].sort().flatMap((name) => {
    if (!filesBelow(found).includes(name)) return [`  ${name} is missing`];
    if (!filesBelow(wanted).includes(name)) {
      return [`  ${name} is not generated from any .proto file`];
    }
    return firstDifference(name, readFileSync(join(wanted, name)), readFileSync(join(found, name)));
  });
}

function filesBelow(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) =>
    statSync(join(folder, name)).isFile(),
  );
}

function firstDifference(name: string, wanted: Buffer, found: Buffer): string[] {
  if (wanted.equals(found)) return [];
  const wantedLines = wanted.toString().split("\n");
  const foundLines = found.toString().split("\n");
  const at = wantedLines.findIndex((line, i) => line !== foundLines[i]);
  const line = at === -1 ? wantedLines.length : at; // src/lib/gen has extra lines at the end
  return [
    `  ${name}, line ${line + 1}`,
    `    generated: ${wantedLines[line] ?? "(end)"}`,
    `    src/lib/gen:   ${foundLines[line] ?? "(end)"}`,
  ];
}
