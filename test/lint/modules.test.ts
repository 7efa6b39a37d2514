import { expect, test } from "vitest";
import { findCycles, readModule } from "./modules.ts";

const targets = (source: string): readonly (string | undefined)[] =>
  readModule(source).imports.map(({ specifier }) => specifier);

test("finds the target of every form of import", () => {
  expect(
    targets(
      'import "a";import b from "b"; import * as c from \'c\'; import d, { e as f, "g h" as i } from "d"',
    ),
  ).toEqual(["a", "b", "c", "d"]);
  expect(
    targets(
      'import type A from "a"; import type { B } from "b"; import { type C } from "c"; type D = import("d").D;',
    ),
  ).toEqual(["a", "b", "c", "d"]);
  expect(
    targets(
      'export * from "a"; export * as b from "b"; export { c, "d e" as f } from "c"; export type { D } from "d"; export type * from "e";',
    ),
  ).toEqual(["a", "b", "c", "d", "e"]);
  expect(
    targets(
      `await import("a"); import(\`b\`, { with: { type: "json" } }); import(\`c\${d}\`); import("e" + f); require("g");`,
    ),
  ).toEqual(["a", "b", undefined, undefined, "g"]);
});

test("ignores code that only resembles an import, such as import.meta", () => {
  const source =
    'import.meta.url; a.import("b"); const c = { import: "d" }; export const from = "e"; export { from }; "f"; export type G = "h"; const require = 1;';
  expect(targets(source)).toEqual([]);
});

test("reports the line numbers of imports and of unnamed exports", () => {
  const { imports, unnamedExports } = readModule(
    `/*\n*/ import a from "a"; \`\n\${b}\n\`;\nexport default c;\nexport * from "d";`,
  );
  expect(imports.map(({ line }) => line)).toEqual([2, 6]);
  expect(unnamedExports).toEqual([5, 6]);
});

test.each(["'", "`${", "a = /[/", "(", "import a;"])(
  "throws on source that it cannot parse: %s",
  (source) => {
    expect(() => readModule(source)).toThrow();
  },
);

test.each([
  ['import { a } from "../a.ts";'],
  ['import type { A } from "../a.ts";'],
  ['export type { A } from "../a.ts";'],
  ['type A = import("../a.ts").A;'],
  ['await import("../a.ts");'],
])("finds the cycle that is closed by %s", (closing) => {
  const cyclesWith = (last: string): readonly string[] =>
    findCycles(
      new Map([
        ["main.ts", readModule('import "./a.ts"; import "./inner/c.ts";')],
        ["a.ts", readModule('import "./inner/b.ts";')],
        ["inner/b.ts", readModule('import "./c.ts";')],
        ["inner/c.ts", readModule(last)],
      ]),
    );
  expect(cyclesWith("")).toEqual([]);
  expect(cyclesWith(closing)).toEqual(["a.ts -> inner/b.ts -> inner/c.ts -> a.ts"]);
});
