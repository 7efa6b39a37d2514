/** No test is left out of the checks that run automatically. */
import { expect, test } from "vitest";
import { parse } from "yaml";
import {
  campaignSteps,
  DAILY_GROUPS,
  GROUPS,
  WEEKLY_GROUPS,
} from "../../scripts/campaigns/nightly/steps.ts";
import { findNoise } from "../../scripts/checks/readme/test-output.ts";
import { readFile } from "../support/manual.ts";
import { readSource, sourceFiles } from "./modules.ts";

const TESTS = new URL("../", import.meta.url);
const workflow = readFile(".github/workflows/ci.yml");

test("every property is defined with `property`, whose tag `npm run properties` selects", () => {
  const runners = sourceFiles(TESTS).filter((file) =>
    /(fc\s*\.assert|checkWithin)\(/.test(readSource(TESTS, file)),
  );
  // The last file tests the time limits of `property`, on properties that must fail.
  expect(runners).toEqual([
    "support/property-limits.ts",
    "support/property.ts",
    "unit/tools/property-limits.test.ts",
  ]);
});

test("only test files import `property`, because that import selects a file", () => {
  const importers = sourceFiles(TESTS).filter((file) =>
    /from ".*\/property\.ts"/.test(readSource(TESTS, file)),
  );
  expect(importers.filter((file) => !file.endsWith(".test.ts"))).toEqual([]);
});

test("the workflow runs every part of `verify`, which runs every project of tests", () => {
  const verify = readFile("scripts/checks/verify.ts");
  const parts = [...verify.matchAll(/^ {4}([a-z]+): \[/gm)].map(([, name]) => `"${name}"`);
  expect(workflow).toContain(`[${parts.join(", ")}]`);
  for (const [, name] of readFile("vitest.config.ts").matchAll(/project\((".*?")/g)) {
    expect(verify).toMatch(new RegExp(`vitest\\([^)]*${name}`));
  }
});

test("the workflow tests the image's Node, which is the oldest supported one, and the newest", () => {
  const oldest = /"node": ">=([\d.]+)/.exec(readFile("package.json"))?.[1];
  const image = /FROM node:(\d+)/.exec(readFile("deploy/docker/Dockerfile"))?.[1];
  expect(image).toBe(oldest);
  expect(workflow).toContain(`'["${image}"]' || '["${image}", "current"]'`);
});

test("the workflow runs each group of `nightly` once, with a budget that ends before the job", () => {
  const { on, jobs } = parse(workflow);
  const job = jobs.verify;
  const choices = String(job.strategy.matrix.part).matchAll(/schedule == '(.*?)' && '(.*?)'/g);
  const [daily, weekly] = on.schedule;
  expect([...choices].map(([, cron, groups = ""]) => [cron, JSON.parse(groups)])).toEqual([
    [daily.cron, DAILY_GROUPS],
    [weekly.cron, WEEKLY_GROUPS],
  ]);
  const budget = Number(/--budget (\d+)/.exec(workflow)?.[1]);
  const timeout = Number(/&& (\d+)/.exec(job["timeout-minutes"])?.[1]);
  expect(budget).toBeLessThan(timeout);
  expect(timeout).toBeLessThanOrEqual(360);
});

test("every group of `nightly` has a part", () => {
  const used = campaignSteps(60, "1").map(({ group }) => group);
  expect(new Set(["seeds", ...used])).toEqual(new Set(GROUPS));
});

test("a campaign's searches have no time limit, and the heap of `npm run scopes`", () => {
  const { scripts } = JSON.parse(readFile("package.json"));
  const searches = campaignSteps(60, "1").filter(({ name }) => name.startsWith("scopes"));
  expect(searches).toHaveLength(2);
  for (const { args, env } of searches) {
    expect(args).not.toContain("--minutes");
    expect(scripts.scopes).toContain(` ${env?.["NODE_OPTIONS"]} `);
  }
});

test.each([
  ["a process warning", "(node:1) [TSO_UNDEFINED_CLAIM] TsoracleWarning: ignored"],
  ["the log of a test", "stdout | test/unit/a.test.ts > a\nhello"],
])("`verify` rejects %s in the output of `npm test`", (_, output) => {
  expect(findNoise(output)).toHaveLength(1);
});

test("`verify` accepts npm's own warnings", () => {
  expect(findNoise("npm warn This is a warning\npassed")).toEqual([]);
});
