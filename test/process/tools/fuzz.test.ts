/** Runs every fuzz target briefly, with a fixed seed. `npm run nightly` runs them at length. */
import { execFile } from "node:child_process";
import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT } from "../../support/manual.ts";
import { isNightly } from "../../support/seeds.ts";

/** Only `nightly` runs as many inputs as the table lists. */
const SHARE = isNightly ? 1 : 1 / 5;

const INPUTS = new Map([
  ["http", 600],
  ["access", 10_000],
  ["imports", 2_000],
  ["requests", 500],
  ["app-commands", 1_000],
  ["app-http", 1_000],
  ["app-json", 20_000],
  ["app-archives", 2_000],
  ["app-backups", 1_500],
  ["host-log", 300],
  ["histories", 5_000],
  ["texts", 2_000],
  ["paxos-journal", 500],
]);
/** Enough to notice that a target no longer fits the code. */
const DEFAULT_INPUTS = 500;

const targets = readdirSync(join(ROOT, "fuzz"))
  .filter((file) => file.endsWith(".ts") && file !== "harness.ts")
  .map((file) => basename(file, ".ts"));

test.each(targets)("the fuzz target %s passes its inputs", async (name) => {
  const executions = Math.ceil((INPUTS.get(name) ?? DEFAULT_INPUTS) * SHARE);
  const args = ["--import", "tsx", `fuzz/${name}.ts`, "--seed=1", `--executions=${executions}`];
  const run = promisify(execFile)(process.execPath, args, { cwd: ROOT });
  const { stdout } = await run.catch((error) => expect.fail(`${error.stdout}${error.stderr}`));
  expect(stdout).toContain(`${name}: ${executions} executions`);
});
