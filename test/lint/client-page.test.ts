import { describe, expect, test } from "vitest";
import { OracleClient } from "../../src/client/index.ts";
import { resolveClientOptions } from "../../src/client/options.ts";
import { readFile } from "../support/manual.ts";

const docs = readFile("docs/reference/client.md");
const rowsOf = (heading: string): string[][] => {
  const section = docs.split(`\n## ${heading}\n`)[1]?.split("\n## ")[0] ?? "";
  const rows = section.split("\n").filter((line) => line.startsWith("| `"));
  return rows.map((row) => row.split("|").map((cell) => cell.trim().replaceAll("`", "")));
};

test("the TSDoc of ClientOptions describes every option, with its actual default", () => {
  const source =
    readFile("src/client/options.ts")
      .split("export interface ClientOptions {")[1]
      ?.split("\n}")[0] ?? "";
  const names = [...source.matchAll(/readonly (\w+)\?:/g)].map(([, name]) => name);
  const documented = [...source.matchAll(/\/\*\*(.*?)\*\/\s+readonly (\w+)\?:/gs)];
  expect(names).toContain("deadlineMs");
  expect(documented.map(([, , name]) => name)).toEqual(names);
  const { backoff, ...resolved } = resolveClientOptions("a:1", {});
  const defaults: Readonly<Record<string, unknown>> = {
    ...resolved,
    backoffBaseMs: backoff.baseMs,
    backoffMaxMs: backoff.maxMs,
  };
  for (const [, comment = "", name = ""] of documented) {
    if (typeof defaults[name] === "number") {
      expect(/@defaultValue (\d+)/.exec(comment)?.[1], name).toBe(String(defaults[name]));
    }
  }
});

describe("docs/reference/client.md", () => {
  test("has every metric", () => {
    const names = [...readFile("src/client/metrics.ts").matchAll(/"(tsoracle_client_\w+)"/g)].map(
      ([, name = ""]) => name,
    );
    expect(
      rowsOf("Metrics")
        .map(([, name]) => name)
        .toSorted(),
    ).toEqual([...new Set(names)].toSorted());
  });

  test("has every call", () => {
    const text = rowsOf("Methods")
      .map(([, call = ""]) => call)
      .join(" ");
    const inner = ["constructor", "close"];
    for (const name of Object.getOwnPropertyNames(OracleClient.prototype).filter(
      (each) => !inner.includes(each),
    )) {
      expect(text).toContain(name);
    }
  });

  test("speaks of codes that exist", () => {
    const codes = [...docs.matchAll(/TSO_[A-Z_]+/g)].map(([code]) => code);
    const known = readFile("docs/reference/errors.md");
    const warnings = readFile("src/lib/platform/warnings/warn-once.ts");
    const exists = (code: string): boolean =>
      known.includes(`### \`${code}\``) || warnings.includes(`"${code}"`);
    expect(codes.filter((code) => !exists(code))).toEqual([]);
  });
});
