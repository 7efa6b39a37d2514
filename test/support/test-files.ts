import { readdirSync, readFileSync } from "node:fs";

const TESTS = new URL("../", import.meta.url);

/**
 * Lists the test files that import a module of `test/support`, relative to the repository. Loading
 * all other files only to skip their tests would take minutes.
 */
export function listTestsThatImport(module: string): string[] {
  return readdirSync(TESTS, { recursive: true, encoding: "utf8" })
    .map((file) => file.replaceAll("\\", "/"))
    .filter((file) => file.endsWith(".test.ts"))
    .filter((file) => readFileSync(new URL(file, TESTS), "utf8").includes(`/support/${module}"`))
    .map((file) => `test/${file}`);
}
