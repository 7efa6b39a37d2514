/** Loading modules dominates a short run, so commands and the client load only what they use. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { COMMAND_NAMES } from "../../../src/cli/commands.ts";
import { createProgram } from "../../../src/cli/main.ts";
import {
  COMMAND,
  commandEnvironment,
  Processes,
  type Server,
} from "../../support/processes/server-process.ts";

const ROOT = new URL("../../../", import.meta.url);

const processes = new Processes();
let server: Server;
beforeAll(async () => {
  server = await processes.serve(processes.directory());
});
afterAll(() => processes.end());

/** The server's side, TLS, and every package that only they need. */
const HEAVY = [
  /^src\/(server\/(?!rpc\/.*diagnosis|findings)|paxos|backends\/stores|app|oracle\/drivers)/,
  /^node_modules\/(?!commander\/|fastest-levenshtein\/|@bufbuild\/protobuf\/)/,
  /^node:(tls|crypto|http2?)$/,
];
/** The pure rules with which `status` combines the findings of the nodes. */
const FINDINGS = /^src\/server\/findings/;
const CLIENT = /^src\/client\/oracle-client/;
const PROTOCOL = /^src\/lib\/(gen|http2)\/|@bufbuild/;
const OTHER_COMMANDS = /^src\/cli\/(serve|cluster|data|admin|bench|verify)/;

/** Runs Node, and returns the modules in the files that its coverage report lists. */
function listModules(args: readonly string[], env: NodeJS.ProcessEnv = {}): readonly string[] {
  const reports = processes.directory();
  const { TSORACLE_NO_METRICS: _, ...inherited } = commandEnvironment();
  execFileSync(process.execPath, args, {
    env: { ...inherited, ...env, NODE_V8_COVERAGE: reports },
  });
  return readdirSync(reports).flatMap((name) => {
    const report: { result: { url: string }[] } = JSON.parse(
      readFileSync(join(reports, name), "utf8"),
    );
    return report.result.flatMap(({ url }) =>
      url.startsWith(`${ROOT.href}dist/`)
        ? (readFileSync(new URL(url), "utf8").match(/(?<=^\/\/ )src\/.*/gm) ?? [])
        : url.replace(/^.*\/node_modules\//, "node_modules/"),
    );
  });
}

function expectNone(modules: readonly string[], patterns: readonly RegExp[]): void {
  expect(modules).toContain("src/lib/base/errors.ts");
  expect(modules.filter((each) => patterns.some((pattern) => pattern.test(each)))).toEqual([]);
}

test.each([
  ["--version", [PROTOCOL, /^src\/cli\/(client|remote)/]],
  ["decode 1", [PROTOCOL]],
  ["ts", [/^src\/cli\/(status|options\/tls|remote\/leader-calls)/]],
  ["seq next invoices", []],
  ["seq list", [CLIENT]],
  ["status", [CLIENT]],
])("`tsoracle %s` loads only what it uses", (line, unused) => {
  const modules = listModules([COMMAND, ...line.split(" ")], {
    TSORACLE_ENDPOINTS: line === "--version" ? undefined : server.address,
  });
  expectNone(modules, [...HEAVY, OTHER_COMMANDS, ...unused]);
  if (line !== "status") expectNone(modules, [FINDINGS]);
});

test("a variable of the server does not load the other commands", () => {
  const modules = listModules([COMMAND, "decode", "1"], { TSORACLE_LISTEN: "127.0.0.1:0" });
  expectNone(modules, [PROTOCOL, /^src\/cli\/(cluster|data|admin|bench|verify|status)/]);
});

test("the client loads neither the server nor the command", () => {
  const modules = listModules([join(COMMAND, "../../dist/client/index.js")]);
  expectNone(modules, [...HEAVY, /^src\/(cli|lib\/disk|recovery)\/|commander/]);
});

test.each(COMMAND_NAMES)("the entry %s adds the command of that name", async (name) => {
  const program = await createProgram([name]);
  expect(program.commands.map((each) => each.name())).toEqual([name]);
});
