/** The example passes its machine, and finds bugs that are written into a copy of it. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { ROOT, readFile } from "../support/manual.ts";
import { isNightly, nightlyOnly } from "../support/seeds.ts";

const EXAMPLE = "examples/generated-failovers";
const SEEDS = [1, ...nightlyOnly(2, 3, 4, 5)];
const KEY_CHECK = "if (known !== undefined) return known;";
const NEXT_TOKEN = 'tx.nextNumber("tokens", { first: 1n })';
const WRONG_TOKEN = /The invariant failed.*(granted twice|later token is lower)/;
/** 200 cases take about a minute on an idle core. */
const LONG_MS = 600_000;

type Files = Readonly<Record<string, string>>;

/** The variable is in a module that `machine.mts` only imports, as in a user's project. */
const withFence: Files = {
  "machine.mts": 'export { machine } from "./locks.ts";',
  "locks.ts": `let fence = 0n;\n${editMachine(NEXT_TOKEN, "++fence")}`,
};

test("a correct machine passes, with repeated calls and failovers", {
  timeout: LONG_MS,
}, async () => {
  const runs = isNightly ? 200 : 2;
  const { code, output } = await run(copyExample({}), { RUNS: `${runs}` });
  expect(output).toMatch(
    new RegExp(`^${runs} cases passed, .* [1-9]\\d* repeated calls and [1-9]\\d* failovers\n$`),
  );
  expect(code).toBe(0);
});

test.each(SEEDS)("a missing idempotency check is found with seed %i", async (seed) => {
  const folder = copyExample({ "machine.mts": editMachine(KEY_CHECK, "") });
  const { code, output } = await run(folder, { SEED: `${seed}` });
  expect(output).toMatch(/The invariant failed.*callers were granted/);
  expect(code).toBe(1);
});

test.each(SEEDS)("a token from a module's variable is found with seed %i", async (seed) => {
  const { code, output } = await run(copyExample(withFence), { SEED: `${seed}` });
  expect(output).toMatch(WRONG_TOKEN);
  expect(code).toBe(1);
});

test.runIf(isNightly)("a failure is shrunk, and replayed", { timeout: LONG_MS }, async () => {
  const folder = copyExample(withFence);
  const countCalls = (report: string) => new Set(report.match(/call-\d+/g)).size;
  const whole = await run(folder, {});
  const { output } = await run(folder, { SHRINK_SECONDS: "300" });
  expect(countCalls(output)).toBeLessThan(countCalls(whole.output) / 2);

  const [, SEED = "", REPLAY = ""] = /^SEED=(\d+) REPLAY=(\S+) npx tsx /m.exec(output) ?? [];
  const replayed = await run(folder, { SEED, REPLAY });
  expect(replayed.output).toMatch(WRONG_TOKEN);
  expect(replayed.output).toBe(output.replace(/^Case \d+ failed.*\n/, ""));
});

test.runIf(isNightly)("a node that stops with an error fails the case", async () => {
  // The example's own three loads and the first starts of the nodes come before this one.
  const failOnce = `
    globalThis.loads = (globalThis.loads ?? 0) + 1;
    if (globalThis.loads === 7) throw new Error("cannot start");`;
  const folder = copyExample({ "machine.mts": readFile(`${EXAMPLE}/machine.mts`) + failOnce });
  expect((await run(folder, {})).output).toMatch(/A node stopped with an error:\n.*cannot start/);
});

test.runIf(isNightly)("a call that is never answered fails the case", async () => {
  const unavailable = 'throw new OracleError("TSO_NOT_ACTIVE", "try again");';
  const source = `import { OracleError } from "tsoracle/app";\n${editMachine(KEY_CHECK, unavailable)}`;
  const { output } = await run(copyExample({ "machine.mts": source }), {});
  expect(output).toMatch(/timed out .* call-\d+ is answered/);
});

/** Replaces the first occurrence, which is in the command `acquire`. */
function editMachine(find: string, replace: string): string {
  const source = readFile(`${EXAMPLE}/machine.mts`);
  expect(source).toContain(find);
  return source.replace(find, replace);
}

/** Copies the example into a project that has the packages, and adds or replaces `files`. */
function copyExample(files: Files): string {
  const folder = mkdtempSync(join(tmpdir(), "tsoracle-failovers-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  cpSync(join(ROOT, EXAMPLE), folder, { recursive: true });
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(ROOT, join(folder, "node_modules/tsoracle"));
  symlinkSync(join(ROOT, "node_modules/fast-check"), join(folder, "node_modules/fast-check"));
  for (const [name, source] of Object.entries(files)) writeFileSync(join(folder, name), source);
  return folder;
}

/** The example's default cases apply, whatever `SEED` and `RUNS` this suite has. */
async function run(
  folder: string,
  variables: Readonly<Record<string, string>>,
): Promise<{ code: number; output: string }> {
  const env = { ...process.env, SEED: "", RUNS: "", SHRINK_SECONDS: "0", ...variables };
  const args = ["--import", "tsx", join(folder, "main.mts")];
  const finished = promisify(execFile)(process.execPath, args, { cwd: ROOT, env });
  const { code = 0, stdout, stderr } = await finished.catch((error) => error);
  return { code, output: stdout + stderr };
}
