/**
 * Installs the package with npm, pnpm and yarn from an archive, a checkout and a git URL (the last
 * commit), and runs a test program and the README's. Then runs the former and an application's tests in
 * Jest, and bundles programs with esbuild, webpack and Next.js. This takes minutes, because a package
 * manager that builds from a git URL first installs all development dependencies. Finally, it installs
 * the package with other releases of msgpackr, grpc-js and each optional peer, which needs
 * PostgreSQL and nats-server.
 *
 *     npx tsx scripts/checks/check-installs.ts [NAME]    # only the cases whose name contains NAME
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { createExposingCluster } from "../../test/support/processes/exposing-cluster.ts";
import { Processes } from "../../test/support/processes/server-process.ts";
import { checkNext, checkStandaloneNext, checkWebpack } from "./package/bundlers.ts";
import { listPeerChecks } from "./package/peers.ts";
import { manifest, pack, root, run, TOOLS, writeFiles, writeProgram } from "./package/user.ts";

interface Way {
  readonly name: string;
  /** A command with its arguments. */
  readonly install: readonly string[];
  /** The files in the user's folder, in addition to the program. */
  readonly files?: Readonly<Record<string, string>>;
  /** The command that runs the programs. Defaults to `node`. */
  readonly node?: readonly string[];
  readonly programs?: readonly string[];
}

/** Checks a case in the folder of a new project. */
type Check = (user: string) => void | Promise<void>;

/** The package managers, by the start of their cases' names. */
const MANAGERS = {
  pnpm: "pnpm@12.30.1",
  "yarn 1": "yarn@1.22.22",
  "yarn 4": "@yarnpkg/cli-dist@4.18.1",
};

/** The output formats of esbuild, with the extensions of their files. */
const FORMATS = { esm: "mjs", cjs: "cjs" };
const BUNDLE_MS = 120_000;

const folder = mkdtempSync(join(tmpdir(), "tsoracle-installs-"));
const tools = join(folder, "tools");
const checkout = join(folder, "checkout");
const wanted = process.argv[2] ?? "";
const registry = new URL(run(root, "npm", ["config", "get", "registry"]).trim());
const ENVIRONMENT = {
  YARN_ENABLE_TELEMETRY: "0",
  YARN_ENABLE_IMMUTABLE_INSTALLS: "false", // the default in CI, where a new lock file is refused
  // Yarn 4 does not read npm's configuration.
  YARN_NPM_REGISTRY_SERVER: registry.href.replace(/\/$/, ""),
  YARN_UNSAFE_HTTP_WHITELIST: registry.hostname,
  YARN_GLOBAL_FOLDER: join(folder, "yarn-4"),
  YARN_CACHE_FOLDER: join(folder, "yarn-cache"),
};

try {
  const { tarball } = pack(folder);
  run(folder, "git", ["clone", "--quiet", root, checkout]);
  symlinkSync(join(root, "node_modules"), join(checkout, "node_modules"));
  const chosen = [...ways(tarball), ...jest(tarball)].filter(({ name }) => name.includes(wanted));
  const others = [...Object.entries(bundlers(tarball)), ...listPeerChecks(tarball)].filter(
    ([name]) => name.includes(wanted),
  );
  if (chosen.length + others.length === 0) throw new Error(`no case has "${wanted}" in its name`);
  prepareTools(chosen);
  if (chosen.some(({ name }) => name.endsWith("checkout"))) run(checkout, "npm", ["run", "build"]);
  for (const way of chosen) await attempt(way.name, (user) => checkWay(user, way));
  for (const [name, check] of others) await attempt(name, check);
} finally {
  rmSync(folder, { recursive: true });
}

function prepareTools(chosen: readonly Way[]): void {
  const managers = Object.entries(MANAGERS)
    .filter(([prefix]) => chosen.some(({ name }) => name.startsWith(prefix)))
    .map(([, source]) => source);
  writeFiles(tools, { "package.json": "{}" });
  run(tools, "npm", ["install", "--ignore-scripts", "--prefer-offline", ...TOOLS, ...managers]);
  writeProgram(tools);
  for (const [format, extension] of Object.entries(FORMATS)) {
    run(tools, "node_modules/.bin/esbuild", [
      ...["program.ts", "--platform=node", "--log-level=warning"],
      ...[`--format=${format}`, `--outfile=program.${extension}`],
    ]);
    run(tools, "node_modules/.bin/esbuild", [
      join(root, "scripts/checks/package/fake-timer-cases.ts"),
      ...[`--format=${format}`, `--outfile=fake-timer-cases.${extension}`],
    ]);
  }
  const [, ledger = ""] =
    /```ts\n(.*?)```/s.exec(readFileSync(join(root, "README.md"), "utf8")) ?? [];
  writeFiles(tools, { "ledger.mts": ledger });
  run(tools, "node_modules/.bin/esbuild", ["ledger.mts", "--outfile=ledger.mjs"]);
}

function ways(tarball: string): readonly Way[] {
  const url = `git+file://${checkout}`;
  const commit = run(checkout, "git", ["rev-parse", "HEAD"]).trim();
  const npm = ["npm", "install", "--prefer-offline"];
  const pnpm = [join(tools, "node_modules/.bin/pnpm"), "add", "--store-dir", join(folder, "pnpm")];
  /** pnpm fails unless every package with an install script is explicitly allowed or denied. */
  const allowed = (builds = "") => ({
    "pnpm-workspace.yaml": `allowBuilds:\n  msgpackr-extract: false\n  protobufjs: false\n${builds}`,
  });
  const yarn = [process.execPath, join(tools, "node_modules/yarn/bin/yarn.js"), "add"];
  const yarn4 = [process.execPath, join(tools, "node_modules/@yarnpkg/cli-dist/bin/yarn.js")];
  const plugAndPlay = {
    files: { "yarn.lock": "" },
    node: [...yarn4, "node"],
    programs: ["program.mjs"], // Plug'n'Play cannot require ES modules
  };
  const folders = { "yarn.lock": "", ".yarnrc.yml": "nodeLinker: node-modules\n" };
  return [
    { name: "npm, archive", install: [...npm, tarball] },
    { name: "npm, checkout", install: [...npm, checkout] },
    { name: "npm, git", install: [...npm, url] },
    { name: "pnpm, archive", install: [...pnpm, tarball], files: allowed() },
    { name: "pnpm, checkout", install: [...pnpm, `link:${checkout}`], files: allowed() },
    {
      name: "pnpm, git",
      install: [...pnpm, url],
      files: allowed(`  "${manifest.name}@${url}#${commit}": true\n`),
    },
    { name: "yarn 1, archive", install: [...yarn, tarball] },
    { name: "yarn 1, checkout", install: [...yarn, `link:${checkout}`] },
    { name: "yarn 1, git", install: [...yarn, url] },
    // Yarn 4 does not accept a git URL without a host.
    {
      name: "yarn 4, archive",
      install: [...yarn4, "add", `${manifest.name}@file:${tarball}`],
      files: folders,
    },
    {
      name: "yarn 4, checkout",
      install: [...yarn4, "add", `${manifest.name}@link:${checkout}`],
      files: folders,
    },
    {
      name: "yarn 4 with plug and play, archive",
      install: [...yarn4, "add", `${manifest.name}@file:${tarball}`],
      ...plugAndPlay,
    },
  ];
}

/**
 * Returns two Jest projects: CommonJS, in which Babel also compiles this package, and ES modules.
 */
function jest(tarball: string): readonly Way[] {
  const install = [
    ...["npm", "install", "--ignore-scripts", "--prefer-offline", tarball],
    ...[
      "jest@30.5.2",
      "@babel/preset-env@7.29.20",
      `fast-check@${manifest.devDependencies["fast-check"]}`,
    ],
  ];
  const application = readFileSync(
    join(root, "scripts/checks/package/jest-application.js"),
    "utf8",
  );
  const fakeTimers = readFileSync(join(root, "scripts/checks/package/jest-fake-timers.js"), "utf8");
  return [
    {
      name: "jest, CommonJS",
      install,
      files: {
        "babel.config.js": `module.exports = {
  presets: [["@babel/preset-env", { targets: { node: "current" } }]],
};`,
        "jest.config.js": `module.exports = {
  transformIgnorePatterns: ["/node_modules/(?!(\\\\.pnpm/)?(tsoracle|fast-check|pure-rand))"],
};`,
        "application.test.js": application,
        "fake-timers.test.js": fakeTimers.replace("cases.mjs", "cases.cjs"),
        "program.test.js": `const { done } = require("./program.cjs");
test("runs", () => done);`,
      },
      programs: ["node_modules/jest/bin/jest.js"],
    },
    {
      name: "jest, ES modules",
      install,
      files: {
        "application.test.mjs": application,
        "fake-timers.test.mjs": fakeTimers,
        "program.test.mjs": 'test("runs", async () => (await import("./program.mjs")).done);',
      },
      node: [process.execPath, "--experimental-vm-modules"],
      programs: ["node_modules/jest/bin/jest.js"],
    },
  ];
}

function bundlers(tarball: string): Readonly<Record<string, Check>> {
  const read = (name: string) => readFileSync(join(tools, `${name}.mjs`), "utf8");
  return {
    "esbuild, esm": (user) => checkBundle(user, tarball, "esm", FORMATS.esm),
    "esbuild, cjs": (user) => checkBundle(user, tarball, "cjs", FORMATS.cjs),
    webpack: (user) =>
      checkWebpack(user, tarball, { program: read("program"), ledger: read("ledger") }),
    "Next.js, both bundlers": (user) => checkNext(user, tarball, join(folder, "next-data")),
    "Next.js, standalone": (user) =>
      checkStandaloneNext(user, tarball, join(folder, "standalone-data")),
  };
}

/** Runs a case in a new project. */
async function attempt(name: string, check: Check): Promise<void> {
  const started = performance.now();
  const user = join(folder, "user");
  try {
    writeFiles(user, { "package.json": JSON.stringify({ name: "user", private: true }) });
    await check(user);
    console.log(`${name}: ok, ${((performance.now() - started) / 1000).toFixed(1)} s`);
  } catch (error) {
    console.log(`${name}: FAILED\n${error instanceof Error ? error.message : error}`);
    process.exitCode = 1;
  }
  rmSync(user, { recursive: true });
}

function checkWay(user: string, way: Way): void {
  writeFiles(user, way.files ?? {});
  const cases = ["fake-timer-cases.mjs", "fake-timer-cases.cjs"];
  for (const program of ["program.mjs", "program.cjs", "ledger.mjs", ...cases]) {
    copyFileSync(join(tools, program), join(user, program));
  }
  const [installer = "", ...options] = way.install;
  run(user, installer, options, ENVIRONMENT);
  const [node = "", ...before] = way.node ?? [process.execPath];
  // A linked checkout finds pg among its own development dependencies.
  const environment = { ...ENVIRONMENT, HAS_PG: `${way.name.endsWith("checkout")}` };
  for (const program of way.programs ?? ["program.mjs", "program.cjs"]) {
    run(user, node, [...before, program], environment);
  }
  const issued = run(user, node, [...before, "ledger.mjs", "--init"], environment);
  assert.match(issued, /^order-2 \{ number: 2n,/m);
  // After a restart, the invoices have the same numbers and dates.
  assert.equal(run(user, node, [...before, "ledger.mjs"], environment), issued);
}

/** The bundle runs without `node_modules`, as a serverless function does. */
async function checkBundle(user: string, tarball: string, format: string, extension: string) {
  run(user, "npm", ["install", "--ignore-scripts", "--prefer-offline", tarball]);
  copyFileSync(join(root, "scripts/checks/package/connect-program.ts"), join(user, "job.ts"));
  const bundle = join(user, `job.${extension}`);
  run(user, join(tools, "node_modules/.bin/esbuild"), [
    ...["job.ts", "--bundle", "--minify", "--platform=node"],
    ...[`--format=${format}`, `--outfile=${bundle}`],
  ]);
  rmSync(join(user, "node_modules"), { recursive: true });
  const processes = new Processes();
  try {
    const { endpoints, start } = await createExposingCluster(processes, 1);
    await start(0);
    const args = [bundle, endpoints.join()];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: BUNDLE_MS });
    assert.equal(stdout, "done\n");
  } finally {
    await processes.end();
  }
}
