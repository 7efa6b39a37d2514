/** Runs `checkFailovers` in each test runner, on a machine whose bug only separate copies reveal. */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { manifest, run, writeFiles } from "./user.ts";

interface Runner {
  readonly name: string;
  readonly type: "module" | "commonjs";
  readonly extension: "ts" | "js";
  /** The arguments of `node`, before the test file. */
  readonly args: readonly string[];
  /** The first statements of the test file. */
  readonly header: string;
  /** The object that has `resetModules`. */
  readonly resets?: "vi" | "jest";
}

const TOOLS = [
  `tsx@${manifest.devDependencies["tsx"]}`,
  `vitest@${manifest.devDependencies["vitest"]}`,
  "jest@30.5.2",
  "@babel/preset-env@7.29.20",
];
const NODE_TEST = 'import { test } from "node:test";';
const IMPORT_APP = 'import * as app from "tsoracle/app";';
const JEST = ["../node_modules/jest/bin/jest.js", "--testTimeout=120000"];
const TSX = ["--import", "tsx", "--test"];

const RUNNERS: readonly Runner[] = [
  { name: "node", type: "module", extension: "ts", args: ["--test"], header: NODE_TEST },
  { name: "tsx-esm", type: "module", extension: "ts", args: TSX, header: NODE_TEST },
  { name: "tsx-cjs", type: "commonjs", extension: "ts", args: TSX, header: NODE_TEST },
  {
    name: "vitest",
    type: "module",
    extension: "ts",
    args: ["../node_modules/vitest/vitest.mjs", "run", "--testTimeout=120000"],
    header: 'import { test, vi } from "vitest";',
    resets: "vi",
  },
  {
    name: "jest-cjs",
    type: "commonjs",
    extension: "js",
    args: JEST,
    header: `${IMPORT_APP} jest.doMock("tsoracle/app", () => app);`,
    resets: "jest",
  },
  {
    name: "jest-esm",
    type: "module",
    extension: "js",
    args: ["--experimental-vm-modules", ...JEST],
    header: `import { jest } from "@jest/globals"; ${IMPORT_APP}
      jest.unstable_mockModule("tsoracle/app", () => app);`,
    resets: "jest",
  },
];

const BABEL_FILES = {
  "babel.config.js":
    'module.exports = { presets: [["@babel/preset-env", { targets: { node: "current" } }]] };',
  "jest.config.js":
    'module.exports = { transformIgnorePatterns: ["/node_modules/(?!tsoracle|fast-check|pure-rand)"] };',
};

/** @param user a project that has the package and fast-check */
export function checkFailoverRunners(user: string): void {
  run(user, "npm", ["install", "--ignore-scripts", "--prefer-offline", ...TOOLS]);
  const example = join(user, "node_modules/tsoracle/examples/generated-failovers");
  cpSync(example, join(user, "failovers"), { recursive: true });
  run(user, process.execPath, ["failovers/main.mts"], { SEED: "1", RUNS: "2" });
  for (const runner of RUNNERS) {
    const folder = join(user, runner.name);
    writeFiles(folder, createFiles(runner));
    run(folder, process.execPath, [...runner.args, `tokens.test.${runner.extension}`]);
  }
}

function createFiles(runner: Runner): Readonly<Record<string, string>> {
  const { name, type, extension } = runner;
  return {
    "package.json": JSON.stringify({ type }),
    ...(name === "jest-cjs" && BABEL_FILES),
    [`index.${extension}`]: `export { tokens } from "./tokens.${extension}";`,
    [`counter.${extension}`]: "let last = 0; export const count = () => ++last;",
    [`tokens.${extension}`]: `
      import { defineMachine } from "tsoracle/app";
      import { count } from "./counter.${extension}";
      export const tokens = defineMachine({ state: {}, commands: { take: () => count() } });`,
    [`tokens.test.${extension}`]: createTest(runner),
  };
}

function createTest({ header, extension, resets }: Runner): string {
  const ofModule = resets === "jest" ? "/cannot load a copy.*jest.resetModules/s" : "/twice/";
  const loaderTest = `
    test("the runner loads copies", () => {
      const load = async () => {
        ${resets}.resetModules();
        return (await import("./index.${extension}")).tokens;
      };
      return assert.rejects(checkFailovers(load, options), /twice/);
    });`;
  return `${header}
    import assert from "node:assert/strict";
    import * as fc from "fast-check";
    import { checkFailovers } from "tsoracle/testing";
    import { tokens } from "./index.${extension}";

    const options = {
      commands: { take: fc.constant(undefined) },
      invariant(_, calls) {
        const taken = new Set(calls.map(({ result }) => result));
        assert.equal(taken.size, calls.length, "a token was issued twice");
      },
      seed: 1,
      runs: 2,
    };
    test("a definition shares its variables", () => checkFailovers(tokens, options).then(() => {}));
    test("a module is copied or refused", () =>
      assert.rejects(checkFailovers("index.${extension}", options), ${ofModule}));
    ${resets === undefined ? "" : loaderTest}`;
}
