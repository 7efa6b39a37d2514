/** What a module imports and which names it uses, and the rules that these must keep. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { type Argument, parseSync, type Span, Visitor } from "oxc-parser";

export interface Name {
  readonly text: string;
  /** It follows a dot, as `process` does in `entry.process`. */
  readonly isMember: boolean;
  /** The name after its dot, as `floor` is for `Math` in `Math.floor`. */
  readonly member: string | undefined;
  readonly line: number;
}

export interface ImportTarget {
  /** `undefined` where it is not a literal: the target of such an `import()` is unknown. */
  readonly specifier: string | undefined;
  /** `import()`, in types too, or `require()`. */
  readonly isDynamic: boolean;
  readonly line: number;
}

export interface Module {
  /** Identifiers, and the keywords `async` and `await`. */
  readonly names: readonly Name[];
  /** Type-only imports count: they are arrows as well. */
  readonly imports: readonly ImportTarget[];
  /** The lines of `export *` and `export default`. */
  readonly unnamedExports: readonly number[];
}

export interface UnitRules {
  /** The other units this one may import. */
  readonly imports: readonly string[];
  readonly packages?: readonly string[];
  /**
   * "pure": no clock, no randomness, no input or output of its own. "synchronous": nor does it ever
   * wait.
   */
  readonly purity?: "pure" | "synchronous";
  /** What a pure unit may import of node all the same. */
  readonly node?: readonly string[];
  /** No `export *`, no `export default`. */
  readonly explicitExports?: boolean;
}

export interface LayerRules {
  /**
   * By folder ("paxos/core") or file ("log.ts") under src/; the longest name that fits a file is
   * its unit.
   */
  readonly units: Readonly<Record<string, UnitRules>>;
  /** Files that may load further units, by `import()` only. */
  readonly lazy: Readonly<Record<string, readonly string[]>>;
  /** The only file that may `import()` a path that the user supplies. */
  readonly userModuleLoader: string;
}

/** What is wrong with one file of src/, a sentence each. `file` is relative to src/. */
export function violations(file: string, source: string, layers: LayerRules): string[] {
  const unit = unitOf(file, layers);
  const rules = unit === undefined ? undefined : layers.units[unit];
  if (unit === undefined || rules === undefined) return [`${file} belongs to no layer`];
  const module = readModule(source);
  const found = module.imports.flatMap((target) => {
    const fault = importFault(file, unit, rules, target, layers);
    return fault === undefined ? [] : [`line ${target.line}: ${fault}`];
  });
  if (rules.purity !== undefined) {
    found.push(
      ...impureNames(module, rules.purity).map((name) => `${unit} is ${rules.purity}: ${name}`),
    );
  }
  if (rules.explicitExports === true) {
    found.push(
      ...module.unnamedExports.map((line) => `line ${line}: ${unit} exports explicit names only`),
    );
  }
  return found;
}

/** The unit of a file, `undefined` for one that has no place. */
export function unitOf(file: string, layers: LayerRules): string | undefined {
  const fitting = Object.keys(layers.units).filter(
    (name) => file === name || file.startsWith(`${name}/`),
  );
  return fitting.sort((a, b) => b.length - a.length)[0];
}

/** @throws where the source has a syntax error. */
export function readModule(source: string): Module {
  const { program, errors } = parseSync("module.ts", source, { sourceType: "module" });
  if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join("\n"));
  const lineStarts = [...source.matchAll(/^/gm)].map(({ index }) => index);
  const lineOf = ({ start }: Span): number => lineStarts.findLastIndex((at) => at <= start) + 1;
  const imports: ImportTarget[] = [];
  const unnamedExports: number[] = [];
  /** By position: a shorthand such as `{ a }` is visited as key and as value. */
  const names = new Map<number, Name>();
  const memberStarts = new Set<number>();
  const memberAfter = new Map<number, string>();

  const addImport = (target: Argument, isDynamic: boolean): void => {
    imports.push({ specifier: literalText(target), isDynamic, line: lineOf(target) });
  };
  const addName = (text: string, node: Span): void => {
    const isMember = memberStarts.has(node.start);
    const member = memberAfter.get(node.end);
    names.set(node.start, { text, isMember, member, line: lineOf(node) });
  };
  const addDot = (left: Span, right: Span & { readonly name: string }): void => {
    memberStarts.add(right.start);
    memberAfter.set(left.end, right.name);
  };
  const addAsync = (node: Span & { readonly async: boolean }): void => {
    if (node.async) addName("async", node);
  };
  new Visitor({
    ImportDeclaration: (node) => addImport(node.source, false),
    ImportExpression: (node) => addImport(node.source, true),
    TSImportType: (node) => addImport(node.source, true),
    CallExpression({ callee, arguments: [target] }) {
      if (callee.type === "Identifier" && callee.name === "require" && target !== undefined) {
        addImport(target, true);
      }
    },
    ExportNamedDeclaration(node) {
      if (node.source !== null) addImport(node.source, false);
    },
    ExportAllDeclaration(node) {
      addImport(node.source, false);
      unnamedExports.push(lineOf(node));
    },
    ExportDefaultDeclaration: (node) => void unnamedExports.push(lineOf(node)),
    MemberExpression(node) {
      if (!node.computed) addDot(node.object, node.property);
    },
    TSQualifiedName: (node) => addDot(node.left, node.right),
    Identifier: (node) => addName(node.name, node),
    FunctionDeclaration: addAsync,
    FunctionExpression: addAsync,
    ArrowFunctionExpression: addAsync,
    AwaitExpression: (node) => addName("await", node),
    ForOfStatement(node) {
      if (node.await) addName("await", node);
    },
  }).visit(program);
  return { names: [...names.values()], imports, unnamedExports };
}

function literalText(node: Argument): string | undefined {
  if (node.type === "TemplateLiteral" && node.expressions.length === 0) {
    return node.quasis[0]?.value.raw;
  }
  return node.type === "Literal" && typeof node.value === "string" ? node.value : undefined;
}

/**
 * Import cycles among modules, each as the path from a file back to itself. Type-only and dynamic
 * imports count. The result is empty only if there is no cycle, but it may not list every cycle.
 */
export function findCycles(modules: ReadonlyMap<string, Module>): string[] {
  const cycles = new Set<string>();
  const visited = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    if (path.includes(file)) cycles.add([...path.slice(path.indexOf(file)), file].join(" -> "));
    if (visited.has(file)) return;
    visited.add(file);
    for (const { specifier } of modules.get(file)?.imports ?? []) {
      if (specifier?.startsWith(".") === true) {
        visit(posix.join(posix.dirname(file), specifier), [...path, file]);
      }
    }
  };
  for (const file of modules.keys()) visit(file, []);
  return [...cycles];
}

const IMPURE = new Set([
  ...[
    "Date",
    "performance",
    "process",
    "global",
    "globalThis",
    "crypto",
    "fetch",
    "console",
    "Buffer",
  ], // bytes are Uint8Array
  ...["setTimeout", "setInterval", "setImmediate", "queueMicrotask"],
]);
const WAITING = new Set(["async", "await", "Promise"]);

/**
 * The impure names a module uses, with their lines. A member (`entry.process`) is no global, so it
 * passes; a declaration of such a name does not: it would hide the real one from the reader and
 * from this check.
 */
export function impureNames(module: Module, purity: "pure" | "synchronous"): string[] {
  return module.names.flatMap(({ text, isMember, member, line }) => {
    if (isMember) return [];
    // `Math[name]` and a copy of `Math` may be `Math.random` too
    if (text === "Math") {
      return (member ?? "random") === "random" ? [`line ${line}: Math.random`] : [];
    }
    const isImpure = IMPURE.has(text) || (purity === "synchronous" && WAITING.has(text));
    return isImpure ? [`line ${line}: ${text}`] : [];
  });
}

/**
 * Every TypeScript file below a folder, sorted, relative to it. A folder that does not exist has
 * none.
 */
export function sourceFiles(folder: URL): string[] {
  if (!existsSync(folder)) return [];
  const entries = readdirSync(folder, { recursive: true, encoding: "utf8" });
  return entries.filter((entry) => entry.endsWith(".ts")).sort();
}

export function readSource(folder: URL, file: string): string {
  return readFileSync(new URL(file, folder), "utf8");
}

function importFault(
  file: string,
  unit: string,
  rules: UnitRules,
  target: ImportTarget,
  layers: LayerRules,
): string | undefined {
  const { specifier } = target;
  if (specifier === undefined) {
    return file === layers.userModuleLoader
      ? undefined
      : "import() of something that is not a literal";
  }
  if (specifier.startsWith("node:")) {
    return rules.purity === undefined || rules.node?.includes(specifier) === true
      ? undefined
      : `${unit} is ${rules.purity}: it must not import ${specifier}`;
  }
  if (!specifier.startsWith(".")) {
    const name = packageOf(specifier);
    return rules.packages?.includes(name) === true
      ? undefined
      : `${unit} must not import the package ${name}`;
  }
  const path = posix.join(posix.dirname(file), specifier);
  const to = unitOf(path, layers);
  if (to === undefined) return `${specifier} belongs to no layer`;
  if (to === unit || rules.imports.includes(to)) return undefined;
  const lazy = layers.lazy[file]?.includes(to) === true;
  if (lazy && target.isDynamic) return undefined;
  return `${unit} must not import ${to}${lazy ? " but by import()" : ""}`;
}

function packageOf(specifier: string): string {
  return specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");
}
