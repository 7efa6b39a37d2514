/** Rules against dense code that Biome does not have. `biome.json` has the others. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { type Node, parseSync, type Statement, Visitor } from "oxc-parser";
import { expect, test } from "vitest";
import { ROOT, readFile } from "../support/manual.ts";

const BRACES = "put braces around a body that does not end on the line of its keyword";
const TUPLE = "declare or assign one value in each statement";
const SPREAD = "list the properties instead of spreading an object literal";

test.each(["src", "test", "bench", "scripts", "examples", "fuzz", "bin"])(
  "the code in %s is not compressed",
  (folder) => {
    const paths = readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })
      .map((file) => `${folder}/${file}`)
      .filter(
        (path) => /\.[cm]?[jt]s$/.test(path) && !/^(src\/lib\/gen|test\/fixtures)\//.test(path),
      );
    const findings = paths.flatMap((path) =>
      findDenseCode(readFile(path)).map(({ line, advice }) => `${path}:${line}: ${advice}`),
    );
    expect(paths).not.toEqual([]);
    expect(findings).toEqual([]);
  },
);

test.each([
  ["if (a)\n  b();", BRACES],
  ["if (a) b(\n  c,\n);", BRACES],
  ["if (a) b();\nelse\n  c();", BRACES],
  ["for (;;)\n  a();", BRACES],
  ["for (const a of b)\n  c();", BRACES],
  ["for (const a in b)\n  c();", BRACES],
  ["while (a)\n  b();", BRACES],
  ["do\n  a();\nwhile (b);", BRACES],
  ["const [a, b] = [1, 2];", TUPLE],
  ["const [a, b] = [1, 2] as const;", TUPLE],
  ["for (let [a, b] = [0, 0]; ; ) {}", TUPLE],
  ["[a, b] = [1, 2];", TUPLE],
  ["a({ ...{ b, c }, d });", SPREAD],
])("rejects %j", (source, advice) => {
  expect(findDenseCode(source)).toMatchObject([{ advice }]);
});

test.each([
  "if (a) b();\nelse if (c) d();\nelse e();",
  "if (a) {\n  b();\n} else if (c) {\n  d();\n}",
  "const [a, b] = c;",
  "const [first] = [...set];",
  "a({ ...(b && { c }) });",
])("accepts %j", (source) => {
  expect(findDenseCode(source)).toEqual([]);
});

function findDenseCode(source: string): { line: number; advice: string }[] {
  const { program, errors } = parseSync("module.ts", source, { sourceType: "module" });
  expect(errors).toEqual([]);
  const findings: { line: number; advice: string }[] = [];
  const report = ({ start }: Node, advice: string): void => {
    findings.push({ line: source.slice(0, start).split("\n").length, advice });
  };
  const checkBody = ({ start, body }: { start: number; body: Statement }): void => {
    if (body.type === "BlockStatement") return;
    if (source.slice(start, body.end).includes("\n")) report(body, BRACES);
  };
  new Visitor({
    IfStatement({ start, consequent, alternate }) {
      checkBody({ start, body: consequent });
      if (alternate === null || alternate.type === "IfStatement") return;
      checkBody({ start: source.lastIndexOf("else", alternate.start - 1), body: alternate });
    },
    ForStatement: checkBody,
    ForInStatement: checkBody,
    ForOfStatement: checkBody,
    WhileStatement: checkBody,
    DoWhileStatement: checkBody,
    VariableDeclarator({ id, init }) {
      if (id.type === "ArrayPattern" && init !== null && isTuple(init)) report(id, TUPLE);
    },
    AssignmentExpression({ left, right }) {
      if (left.type === "ArrayPattern" && isTuple(right)) report(left, TUPLE);
    },
    SpreadElement({ argument }) {
      if (argument.type === "ObjectExpression") report(argument, SPREAD);
    },
  }).visit(program);
  return findings;
}

function isTuple(node: Node): boolean {
  if (node.type === "TSAsExpression") return isTuple(node.expression);
  if (node.type !== "ArrayExpression") return false;
  return node.elements.every((element) => element?.type !== "SpreadElement");
}
