/**
 * Test programs that run as separate processes. `vitest.config.ts` compiles them once per run,
 * because tsx would add a second of CPU time to each of hundreds of starts. If they have not been
 * compiled, tsx runs them.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const FOLDER = "COMPILED_TEST_PROGRAMS";

/** Compiles the programs before vitest runs the first test, and returns the teardown function. */
export function setup(): () => void {
  const cache = join(root, "node_modules/.cache"); // packages can be imported from there
  mkdirSync(cache, { recursive: true });
  const folder = mkdtempSync(join(cache, "test-programs-"));
  chmodSync(folder, 0o755); // one program runs as another user
  writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module" }));
  const tsc = join(root, "node_modules/.bin/tsc");
  execFileSync(tsc, ["-p", "tsconfig.programs.json", "--outDir", folder], { cwd: root });
  process.env[FOLDER] = folder;
  return () => rmSync(folder, { recursive: true, force: true });
}

/** Returns the path and the Node options with which to run the program in `source`. */
export function programOf(source: string): {
  readonly path: string;
  readonly execArgv: readonly string[];
} {
  const folder = process.env[FOLDER];
  if (folder === undefined) return { path: source, execArgv: ["--import", "tsx"] };
  return { path: join(folder, relative(root, source).replace(/ts$/, "js")), execArgv: [] };
}
