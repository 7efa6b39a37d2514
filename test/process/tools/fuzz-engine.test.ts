/** Runs `npm run fuzz` in a small copy of the project, whose targets have known bugs. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ROOT } from "../../support/manual.ts";

const RUNNER = "scripts/campaigns/fuzz.ts";

/** The code under test, by the name of its target. */
const SOURCES = {
  // The bug needs five flipped bits, and one input gets at most four mutations. The accents make
  // offsets in bytes differ from offsets in characters.
  nested: `export function run(bytes: Uint8Array): void { // ééé
    const [a, b, c, d, e] = bytes;
    if (a !== 0x11) return;
    switch (b) {
      case 0x22:
        if (c === 0x43 ? d === 0x84 && e === 0x15 : false) throw new Error("planted");
    }
  }`,
  looping: "export function run(bytes: Uint8Array) { while (bytes.length > 0) bytes.fill(0); }",
  waiting: "export const run = () => new Promise(() => undefined);",
  passing: "export const run = () => undefined;",
};

let copy: string;

beforeAll(() => {
  copy = mkdtempSync(join(tmpdir(), "tsoracle-fuzz-"));
  for (const path of ["package.json", "src/lib/base", "fuzz/engine", "fuzz/harness.ts", RUNNER]) {
    cpSync(join(ROOT, path), join(copy, path), { recursive: true });
  }
  symlinkSync(join(ROOT, "node_modules"), join(copy, "node_modules"));
  for (const [name, source] of Object.entries(SOURCES)) {
    const target = `
      import { run } from "../src/${name}.ts";
      import { main } from "./harness.ts";
      await main({ name: "${name}", corpus: [Uint8Array.of(1, 2, 3, 4, 5)], run });`;
    writeFileSync(join(copy, `src/${name}.ts`), source);
    writeFileSync(join(copy, `fuzz/${name}.ts`), target);
  }
});

afterAll(() => rmSync(copy, { recursive: true }));

function run(args: readonly string[], cwd = copy) {
  const options = { cwd, encoding: "utf8", timeout: 60_000 } as const;
  return spawnSync(process.execPath, ["--import=tsx", ...args], options);
}

test("feedback finds a bug behind five conditions, which the same seed misses without it", () => {
  const options = ["--seed=1", "--executions=100000"];
  const blind = run(["fuzz/nested.ts", ...options]);
  expect(blind.stdout).toContain("100000 executions, seed 1, no feedback");
  expect(blind.status).toBe(0);

  const guided = run([RUNNER, "nested", ...options]);
  expect(guided.stdout).toMatch(/Error: planted\n.*src\/nested\.ts:6:/);
  expect(guided.status).toBe(1);

  const withoutTime = (output: string) => output.replace(/\d+ s of processor time/, "");
  const again = run([RUNNER, "nested", ...options]);
  expect(withoutTime(again.stdout)).toBe(withoutTime(guided.stdout));

  const [, command = ""] = /npx tsx (.*)/.exec(guided.stdout) ?? [];
  expect(run(command.split(" ")).stderr).toContain("Error: planted");
});

test.each(["looping", "waiting"])("a target that keeps %s is reported with its input", (name) => {
  const { status, stdout } = run([RUNNER, name, "--seed=7", "--timeout=1"]);
  expect(stdout).toContain("seed 7");
  expect(stdout).toContain(`fuzz/${name}.ts --input 0102030405\n`);
  expect(status).toBe(1);
});

test("the timeout applies to each input, and not to the whole run", () => {
  expect(run([RUNNER, "passing", "--seconds=3", "--timeout=2"])).toMatchObject({ status: 0 });
});

test.each([
  ["harness", "The targets are looping, nested, passing, waiting"],
  ["passing --second 1", "'--second'"],
  ["passing --seconds 1m", "--seconds 1m"],
  ["passing --executions 0", "--executions 0"],
  ["passing --seed 1.5", "--seed 1.5"],
  ["passing --seconds 1 --executions 1", "not both"],
  ["passing --input abc", "--input abc"],
  ["--input ab", "needs a target"],
])("the arguments %s are refused", (args, problem) => {
  expect(run([RUNNER, ...args.split(" ")])).toMatchObject({
    status: 2,
    stdout: "",
    stderr: expect.stringContaining(problem),
  });
});

test("the journal target accepts the loss of two frames that look like one torn frame", () => {
  // The input zeroes one frame and the head of the next, and leaves noise behind them.
  const result = run(["fuzz/journal.ts", "--input=4220f6ec5f357b83029959caed7dde88"], ROOT);
  expect(result).toMatchObject({ status: 0, stdout: "journal: this input passes\n" });
});
