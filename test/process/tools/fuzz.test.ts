/** Runs some fuzz targets briefly, with a fixed seed. `npm run nightly` runs them at length. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT } from "../../support/manual.ts";

test.each([
  ["http", 600],
  ["access", 10_000],
  ["imports", 2_000],
  ["requests", 500],
  ["app-commands", 1_000],
  ["app-json", 20_000],
  ["app-archives", 2_000],
  ["app-backups", 1_500],
  ["host-log", 300],
])("the fuzz target %s passes %i inputs", async (name, executions) => {
  const args = ["--import", "tsx", `fuzz/${name}.ts`, "--seed=1", `--executions=${executions}`];
  const run = promisify(execFile)(process.execPath, args, { cwd: ROOT });
  const { stdout } = await run.catch((error) => expect.fail(`${error.stdout}${error.stderr}`));
  expect(stdout).toContain(`${name}: ${executions} executions`);
});
