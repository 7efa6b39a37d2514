/** The example passes, and finds the bugs of its README. `checkFailovers` copies its modules. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test } from "vitest";
import { ROOT, readFile } from "../support/manual.ts";
import { isNightly, nightlyOnly } from "../support/seeds.ts";

const EXAMPLE = "examples/generated-failovers";
const SEEDS = [1, ...nightlyOnly(2, 3)];
/** 200 cases take about two minutes on an idle core. */
const LONG_MS = 900_000;

type Files = Readonly<Record<string, string>>;

test("the correct machine passes, with repeated calls and failovers", {
  timeout: LONG_MS,
}, async () => {
  const runs = isNightly ? 200 : 2;
  const output = await run(createProject({}), ["main.mts"], { RUNS: `${runs}` });
  expect(output).toMatch(
    new RegExp(`^\\{\\s+cases: ${runs},.*repeatedCalls: [1-9].*failovers: [1-9]`, "s"),
  );
});

describe.each(SEEDS)("with seed %i, the example finds", (seed) => {
  const check = (machine: string) =>
    run(createProject({ "machine.mts": machine }), ["main.mts"], { SEED: `${seed}` });

  test("a missing idempotency check", async () => {
    const output = await check(editMachine("if (known !== undefined) return known;", ""));
    expect(output).toMatch(/The invariant failed.*the orders differ/);
  });

  test("a number from a variable of the process", async () => {
    const edited = editMachine('tx.nextNumber("orders", { first: 1n })', "++last");
    const output = await check(`let last = 0n;\n${edited}`);
    expect(output).toMatch(/The invariant failed.*two buyers have the same number/);
  });

  test("a refund that can run twice", async () => {
    const output = await check(editMachine("if (order.isRefunded)", "if (false)"));
    expect(output).toMatch(/The invariant failed.*callers saw [2-9] refunds/);
  });
});

describe("a module", () => {
  const MACHINE = "defineMachine({ state: {}, commands: { take: () => count() } })";
  /** Each copy of the counter records itself, and each copy of the machine the counter it got. */
  const COUNTER = "const count = () => 1; globalThis.counters.add(count);";
  const SEE = "globalThis.seen.push(count);";
  const ESM = {
    "index.mjs": 'export { tokens } from "./tokens.mjs";',
    "tokens.mjs": `import { defineMachine } from "tsoracle/app";
      import { count } from "./counter.mjs";
      ${SEE} export const tokens = ${MACHINE};`,
    "counter.mjs": `${COUNTER} export { count };`,
  };
  const CJS = {
    "index.cjs": 'module.exports = require("./tokens.cjs");',
    "tokens.cjs": `const { defineMachine } = require("tsoracle/app");
      const { count } = require("./counter.cjs");
      ${SEE} exports.tokens = ${MACHINE};`,
    "counter.cjs": `${COUNTER} exports.count = count;`,
  };
  const ESM_OF_CJS = { "tokens.mjs": ESM["tokens.mjs"].replace("counter.mjs", "counter.cjs") };
  const CJS_OF_ESM = { "tokens.cjs": CJS["tokens.cjs"].replace("counter.cjs", "counter.mjs") };

  function check(entry: string, files: Files, flags: readonly string[] = [], exportName?: string) {
    const program = `
      import * as fc from "fast-check";
      import { checkFailovers } from "tsoracle/testing";
      Object.assign(globalThis, { counters: new Set(), seen: [] });
      // A test usually imports its machine too.
      await import("./${entry}").catch(() => undefined);
      const commands = { take: fc.constant(undefined) };
      const exportName = ${JSON.stringify(exportName)};
      const options = { commands, invariant: () => true, seed: 1, runs: 1, exportName };
      await checkFailovers("${entry}", options).catch((error) => console.log(error.message));
      console.log(seen.length > 3 && counters.size === seen.length ? "separate" : "shared");`;
    const folder = createProject({ ...ESM, ...CJS, ...files, "check.mjs": program });
    return run(folder, [...flags, "check.mjs"]);
  }

  describe.each([
    ["Node", []],
    ["tsx", ["--import", import.meta.resolve("tsx")]],
  ])("under %s", (_loader, flags) => {
    test.each<readonly [string, string, Files]>([
      ["ES modules", "index.mjs", {}],
      ["CommonJS", "index.cjs", {}],
      ["an ES module that imports CommonJS", "index.mjs", ESM_OF_CJS],
    ])("is copied with its imports: %s", async (_name, entry, files) => {
      expect(await check(entry, files, flags)).toBe("separate\n");
    });

    test("is copied or refused if CommonJS requires an ES module", async () => {
      const output = await check("index.cjs", CJS_OF_ESM, flags);
      expect(output).toMatch(/^separate\n$|cannot load a copy.*counter.mjs only once/);
    });
  });

  test("with several definitions needs the name of one", async () => {
    const two = {
      "index.mjs": `${ESM["tokens.mjs"]} export const other = defineMachine({ state: {}, commands: {} });`,
    };
    expect(await check("index.mjs", two)).toMatch(/exportName is undefined.*: other, tokens/);
    expect(await check("index.mjs", two, [], "token")).toMatch(/exportName is 'token'/);
    expect(await check("index.mjs", two, [], "tokens")).toBe("separate\n");
  });

  test.each<readonly [string, Files, RegExp]>([
    ["has no definition", { "index.mjs": "export const a = 1;" }, /exports no definition/],
    ["cannot be loaded", { "index.mjs": 'import "./counter";' }, /cannot load a copy.*tsx/s],
    [
      "re-exports a package's machine",
      {
        "index.mjs": 'export * from "shop/tokens.mjs";',
        "node_modules/shop/tokens.mjs": ESM["tokens.mjs"],
        "node_modules/shop/counter.mjs": ESM["counter.mjs"],
      },
      /exports the same definition each time/,
    ],
  ])("is refused if it %s", async (_name, files, expected) => {
    expect(await check("index.mjs", files)).toMatch(expected);
  });
});

function editMachine(find: string, replace: string): string {
  const source = readFile(`${EXAMPLE}/machine.mts`);
  expect(source).toContain(find);
  return source.replace(find, replace);
}

/** Copies the example into a project that has the packages, and adds or replaces `files`. */
function createProject(files: Files): string {
  const folder = mkdtempSync(join(tmpdir(), "tsoracle-failovers-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  cpSync(join(ROOT, EXAMPLE), folder, { recursive: true });
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(ROOT, join(folder, "node_modules/tsoracle"));
  symlinkSync(join(ROOT, "node_modules/fast-check"), join(folder, "node_modules/fast-check"));
  for (const [name, source] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), source);
  }
  return folder;
}

/** The example's default cases apply, whatever `SEED` and `RUNS` this suite has. */
async function run(
  folder: string,
  args: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<string> {
  const env = { ...process.env, SEED: "", RUNS: "", ...variables };
  const finished = promisify(execFile)(process.execPath, args, { cwd: folder, env });
  const { stdout, stderr } = await finished.catch((error) => error);
  return stdout + stderr;
}
