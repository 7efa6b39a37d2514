/** The first samples that a new user reads stay short. */
import { expect, test } from "vitest";
import { readFile } from "../support/manual.ts";

test("the README's first sample is a ledger that takes at most 30 lines with its start", () => {
  const [, sample = ""] = /```ts\n(.*?)\n```/s.exec(readFile("README.md")) ?? [];
  expect(sample).toMatch(/defineMachine\(.*nextNumber\(.*startNode\(/s);
  expect(sample.split("\n").length).toBeLessThanOrEqual(30);
});

test("the quickstart's client takes at most 10 lines", () => {
  const [, sample] =
    /```ts\n(import \{ OracleClient[\s\S]*?)```/.exec(
      readFile("docs/getting-started/quickstart.md"),
    ) ?? [];
  expect(sample?.split("\n").filter((line) => line !== "").length).toBeLessThanOrEqual(10);
});
