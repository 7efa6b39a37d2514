/** The simulation guide's test finds bugs that are planted in the state machine guide's ledger. */
import { spawnSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { findSamples, ROOT, readFile } from "../support/manual.ts";
import { Processes } from "../support/processes/server-process.ts";
import { nightlyOnly } from "../support/seeds.ts";

const LEDGER = findSample("docs/guides/state-machine.md", "// invoices.mts");
const SIMULATION = findSample("docs/guides/simulation.md", "./invoices.mts");
const RUNS = "numRuns: 20,";
const RETRY = "if (existing !== undefined) return encode(existing);";
const STORE = "this.invoices.set(orderId, invoice);";

const BUGS = [
  {
    name: "a refusal in apply",
    find: STORE,
    planted: `if (cents > 500) return encode({ error: "over the limit" }); ${STORE}`,
    says: /numbers: .* number \d+ of "invoices" is missing .* granted to .*"cents":900/,
  },
  {
    name: "a retry that overwrites its record",
    find: RETRY,
    planted: "",
    says: /retry: .*"order-\d+".* applied with number 1/,
  },
  {
    name: "an invoice that is dated by the node's clock",
    find: "[0]), cents }",
    planted: "[0]), cents, year: new Date().getUTCFullYear() }",
    says: /equal-results: .*"order-\d+".* another date.* found .*"year"/,
  },
  {
    name: "a value modified in place",
    find: "{ ...existing, paid: true }",
    planted: "Object.assign(existing, { paid: true })",
    says: /snapshot-state: .*"pay".* found .*"paid":true.* expected/,
  },
  {
    name: "a check that changes the state",
    find: RETRY,
    planted: `if (existing) this.invoices.set(orderId, { ...existing, cents }); ${RETRY}`,
    says: /read-only-check: .*"order-\d+".* offset \d+/,
  },
  // These fail the same checks as two of the bugs above.
  ...nightlyOnly(
    {
      name: "a retry that is told the next order's number",
      find: "return encode(existing);",
      planted: "return encode({ ...existing, number: String(blockStarts(at.earlier[0])[0]) });",
      says: /retry: .*"order-\d+".* found .*"number":"2".* expected .*"number":"1"/,
    },
    {
      name: "a field missing from the snapshot",
      find: "yield encode(entry)",
      planted: "yield encode([entry[0], { ...entry[1], paid: undefined }])",
      says: /snapshot-state: .* expected .*"paid":true/,
    },
  ),
];

const workspace = new Processes();
afterEach(() => workspace.end());

test.each(BUGS)("the guide's test finds $name within 20 seeds", ({ find, planted, says }) => {
  expect(SIMULATION).toContain(RUNS);
  const { status, stderr } = run(replace(LEDGER, find, planted), SIMULATION);
  expect(stderr).toMatch(says);
  expect(status).toBe(1);
});

// samples.test.ts runs the guide's 20 seeds.
test.each(nightlyOnly(200))("the correct ledger passes %i seeds", { timeout: 900_000 }, (seeds) => {
  const { status, stderr } = run(LEDGER, replace(SIMULATION, RUNS, `numRuns: ${seeds},`));
  expect(status, stderr).toBe(0);
});

function run(ledger: string, simulation: string) {
  const cwd = workspace.directory();
  const modules = join(cwd, "node_modules");
  mkdirSync(modules);
  symlinkSync(ROOT, join(modules, "tsoracle"));
  symlinkSync(join(ROOT, "node_modules/fast-check"), join(modules, "fast-check"));
  writeFileSync(join(cwd, "invoices.mts"), ledger);
  writeFileSync(join(cwd, "test.mts"), simulation);
  const options = { cwd, encoding: "utf8", timeout: 900_000 } as const;
  return spawnSync(process.execPath, ["test.mts"], options);
}

function findSample(page: string, text: string): string {
  const sample = findSamples(readFile(page)).find(({ source }) => source.includes(text));
  return sample?.source ?? expect.fail(`${page} has no sample with ${text}`);
}

function replace(source: string, find: string, replacement: string): string {
  expect(source).toContain(find);
  return source.replace(find, replacement);
}
