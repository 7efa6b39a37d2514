/** Keeps the usual technical terms in the manual, in the prose of the source, and in the tests. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { type Comment, type Node, parseSync, Visitor } from "oxc-parser";
import { expect, test } from "vitest";
import { PAGES, ROOT, readFile } from "../support/manual.ts";
import { sourceFiles } from "./modules.ts";

const USUAL_TERMS = {
  "octets?": "byte",
  "reigns?": "epoch or leadership",
  "for good": "permanently",
  "for ever": "forever",
  "under way": "in flight or in progress",
  "on record": "stored",
  "(go|goes|going|went) on": "continue or resume",
  "at once": "immediately, atomically or concurrently",
  "ask(s|ed)? again": "retry",
  "troubles?": "failure or error",
  "judge[sd]?": "check",
  "mend(s|ed)?": "fix",
  "(no|some)body": "the component that is meant",
  meanwhile: "concurrently",
};

const RULES = Object.entries(USUAL_TERMS).map(([words, usual]) => ({
  // A phrase may continue on the next line of a comment.
  pattern: new RegExp(`\\b${words.replaceAll(" ", "(?: |\\s*\\n[\\s*/#]*)")}\\b`, "gi"),
  usual,
}));

/** "Octet" is the term of the HTTP/2 specification. */
const HTTP2_FILES =
  /^(src|test\/unit)\/(http2|grpc)\/|^test\/\w+\/wire\/.*(http2|grpc|hpack|floods)/;

/** A text, and its offset in its file. */
interface Passage {
  readonly start: number;
  readonly text: string;
}

const SOURCES = sourceFiles(new URL("../../src/", import.meta.url)).map((file) => `src/${file}`);
const TESTS = readdirSync(join(ROOT, "test"), { recursive: true, encoding: "utf8" })
  .map((file) => `test/${file}`)
  .filter((path) => !path.startsWith("test/fixtures/") && path !== "test/lint/wording.test.ts");

/** A test that implements an interface of src cannot choose the names of its members. */
const WORDS_IN_SOURCES = new Set(SOURCES.flatMap((path) => readFile(path).match(/\w+/g) ?? []));

test("the manual uses the usual terms", () => {
  checkFiles(PAGES, (page) => [{ start: 0, text: page.replace(/```.*?```/gs, mask) }]);
});

test("the comments and messages in src use the usual terms", () => {
  checkFiles(SOURCES, (source) => parse(source).prose);
});

test("the titles, comments, messages and names in test use the usual terms", () => {
  const modules = TESTS.filter((path) => /\.[cm]?[jt]s$/.test(path));
  checkFiles(modules, listProseAndNames);
});

test("the comments in scenarios use the usual terms", () => {
  const scenarios = TESTS.filter((path) => path.endsWith(".txt"));
  checkFiles(scenarios, (text) => [{ start: 0, text: text.replace(/^[^#\n]+/gm, mask) }]);
});

test.each([
  'test("fails at once", run);',
  "throw new Error(`lost for good`);",
  "// It fails at\n// once.",
  "/**\n * It fails at\n * once.\n */",
  "const endsAtOnce = true;",
  "const { a: [MAX_OCTETS = 1] } = b;",
  "function judgeRun() {}",
  "run((...troubles) => {});",
  "type Trouble = string;",
  "interface Store { openTroubles: number }",
  "class World { #judgeRun() {} }",
])("rejects %j", (source) => {
  expect(findAvoidedWords("test/a.ts", source, listProseAndNames)).toHaveLength(1);
});

test.each([
  "// `reign` is a field.",
  'run("nobody");',
  "const foreignKey = 1;",
  'import { checkReigns } from "./a.ts";',
  "const { reign } = run({ reign: a.reign });",
  "class Driver { reign = 1 }",
])("accepts %j", (source) => {
  expect(findAvoidedWords("test/a.ts", source, listProseAndNames)).toEqual([]);
});

function checkFiles(paths: readonly string[], select: (source: string) => Passage[]): void {
  expect(paths).not.toEqual([]);
  expect(paths.flatMap((path) => findAvoidedWords(path, readFile(path), select))).toEqual([]);
}

function findAvoidedWords(
  path: string,
  source: string,
  select: (source: string) => Passage[],
): string[] {
  const rules = RULES.filter(({ usual }) => usual !== "byte" || !HTTP2_FILES.test(path));
  const findings: string[] = [];
  for (const { start, text } of select(source)) {
    const unquoted = text.replace(/`[^`\n]*`|"[\w-]+"/g, mask);
    for (const { pattern, usual } of rules) {
      if (unquoted.search(pattern) === -1) continue;
      for (const match of unquoted.matchAll(pattern)) {
        const line = source.slice(0, start + match.index).split("\n").length;
        findings.push(`${path}:${line}: replace "${match[0].replace(/\W+/g, " ")}" with ${usual}`);
      }
    }
  }
  return findings;
}

/** Hides a text without moving what follows it. */
function mask(text: string): string {
  return "-".repeat(text.length);
}

function listProseAndNames(source: string): Passage[] {
  const { prose, names } = parse(source);
  return [...prose, ...names];
}

/** Finds the comments, the strings that contain a space, and the declared names, split into words. */
function parse(source: string): { prose: Passage[]; names: Passage[] } {
  const { program, comments, errors } = parseSync("module.ts", source, { sourceType: "module" });
  expect(errors).toEqual([]);
  const prose = joinAdjacentComments(source, comments);
  const names: Passage[] = [];
  const addString = (start: number, text: unknown): void => {
    if (typeof text === "string" && text.includes(" ")) prose.push({ start, text });
  };
  const addDeclaration = ({ id, params = [] }: { id: Node | null; params?: Node[] }): void => {
    names.push(...[id, ...params].flatMap(listBoundNames));
  };
  const addMember = ({ key }: { key: Node }): void => {
    if (key.type === "Identifier" && WORDS_IN_SOURCES.has(key.name)) return;
    names.push(...listBoundNames(key));
  };
  new Visitor({
    Literal: ({ start, value }) => addString(start, value),
    TemplateElement: ({ start, value }) => addString(start + 1, value.raw),
    VariableDeclarator: addDeclaration,
    FunctionDeclaration: addDeclaration,
    FunctionExpression: addDeclaration,
    ArrowFunctionExpression: addDeclaration,
    ClassDeclaration: addDeclaration,
    TSInterfaceDeclaration: addDeclaration,
    TSTypeAliasDeclaration: addDeclaration,
    MethodDefinition: addMember,
    PropertyDefinition: addMember,
    TSMethodSignature: addMember,
    TSPropertySignature: addMember,
  }).visit(program);
  return { prose, names };
}

function joinAdjacentComments(source: string, comments: readonly Comment[]): Passage[] {
  const spans: { start: number; end: number }[] = [];
  for (const { start, end } of comments) {
    const last = spans.at(-1);
    if (last !== undefined && source.slice(last.end, start).trim() === "") last.end = end;
    else spans.push({ start, end });
  }
  return spans.map(({ start, end }) => ({ start, text: source.slice(start, end) }));
}

function listBoundNames(node: Node | null): Passage[] {
  switch (node?.type) {
    case "Identifier":
    case "PrivateIdentifier":
      return [{ start: node.start, text: node.name.replace(/_|(?<=[a-z])(?=[A-Z\d])/g, " ") }];
    case "ArrayPattern":
      return node.elements.flatMap(listBoundNames);
    case "ObjectPattern":
      return node.properties.flatMap(listBoundNames);
    case "Property":
      // A shorthand takes its name from the object's type.
      return node.shorthand ? [] : listBoundNames(node.value);
    case "AssignmentPattern":
      return listBoundNames(node.left);
    case "RestElement":
      return listBoundNames(node.argument);
    default:
      return [];
  }
}
