/**
 * Finds the types that an entry point refers to but does not export. Reads the `.d.ts` files, in
 * which inferred types are explicit and internal members are omitted.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseSync } from "oxc-parser";

/** A node of the syntax tree, with the properties that are read here. */
interface Node {
  readonly type: string;
  readonly name?: string;
  readonly value?: string;
  readonly accessibility?: string | null;
  readonly id?: Node | null;
  readonly source?: Node | null;
  readonly local?: Node;
  readonly imported?: Node;
  readonly exported?: Node | null;
  readonly declaration?: Node | null;
  readonly typeName?: Node;
  readonly qualifier?: Node | null;
  readonly expression?: Node;
  readonly superClass?: Node | null;
  readonly specifiers?: readonly Node[];
  readonly declarations?: readonly Node[];
}

/** A top-level name in a file. The name `*` stands for all its exports. */
export interface Declared {
  readonly file: string;
  readonly name: string;
}

interface Module {
  /** The names that this file imports or re-exports, mapped to their origin. */
  readonly links: ReadonlyMap<string, Declared>;
  /** The names that each declaration refers to. */
  readonly uses: ReadonlyMap<string, readonly Declared[]>;
  readonly exports: readonly string[];
}

const modules = new Map<string, Module>();

/**
 * The result includes types that are referenced only by other missing types. An entry point may use
 * a type from outside its folder that one of `roots` exports. It must then export that type, but
 * not the types that it refers to, because that root exports those.
 */
export function findUnexportedTypes(entry: string, roots: readonly string[]): readonly Declared[] {
  const keyOf = ({ file, name }: Declared): string => `${file} ${name}`;
  const inRoot = new Set(roots.flatMap((file) => resolve({ file, name: "*" })).map(keyOf));
  const seen = new Map(resolve({ file: entry, name: "*" }).map((each) => [keyOf(each), each]));
  const exportedCount = seen.size;
  for (const [key, { file, name }] of seen) {
    if (inRoot.has(key) && !file.startsWith(entry.replace(/index\.d\.ts$/, ""))) continue;
    for (const used of (readModule(file).uses.get(name) ?? []).flatMap(resolve)) {
      seen.set(keyOf(used), used);
    }
  }
  return [...seen.values()].slice(exportedCount);
}

/** Lists the names of an entry point. A member of a namespace is listed as `Namespace.name`. */
export function listExportedNames(entry: string): readonly string[] {
  const { exports, links } = readModule(entry);
  return [...new Set(exports)].sort().flatMap((name) => {
    const link = links.get(name);
    const members = link?.name === "*" ? listExportedNames(link.file) : [];
    return [name, ...members.map((member) => `${name}.${member}`)];
  });
}

/**
 * Follows imports to the declaration. Returns nothing for globals and names from other packages.
 */
function resolve({ file, name }: Declared): readonly Declared[] {
  const { links, uses, exports } = readModule(file);
  if (name === "*") return exports.flatMap((each) => resolve({ file, name: each }));
  const link = links.get(name);
  if (link !== undefined) return resolve(link);
  return uses.has(name) ? [{ file, name }] : [];
}

function readModule(file: string): Module {
  const module = modules.get(file) ?? parseModule(file);
  modules.set(file, module);
  return module;
}

function parseModule(file: string): Module {
  const { program } = parseSync(file, readFileSync(file, "utf8"));
  const links = new Map<string, Declared>();
  const uses = new Map<string, Declared[]>();
  const exports: string[] = [];
  const fileOf = ({ source }: Node): string | undefined =>
    source?.value?.startsWith(".")
      ? join(dirname(file), source.value.replace(/\.[jt]s$/, ".d.ts"))
      : undefined;

  const referencesIn = (value: unknown): Declared[] => {
    if (typeof value !== "object" || value === null) return [];
    const node = value as Node;
    if (node.accessibility === "private") return [];
    const name = (node.typeName ?? node.qualifier ?? node.superClass ?? node.expression)?.name;
    const from = node.source ? fileOf(node) : file;
    const own = name === undefined || from === undefined ? [] : [{ file: from, name }];
    return [...own, ...Object.values(node).flatMap(referencesIn)];
  };

  for (const statement of program.body as readonly unknown[] as readonly Node[]) {
    const isExport = statement.type.startsWith("Export");
    const from = fileOf(statement);
    for (const { imported, local, exported } of statement.specifiers ?? [statement]) {
      const name = (exported ?? local)?.name;
      if (name === undefined) continue;
      if (from) links.set(name, { file: from, name: (imported ?? local)?.name ?? "*" });
      if (isExport) exports.push(name);
    }
    const declaration = statement.declaration ?? statement;
    for (const each of declaration.declarations ?? [declaration]) {
      const name = each.id?.name;
      if (name === undefined) continue;
      uses.set(name, [...(uses.get(name) ?? []), ...referencesIn(each)]);
      if (isExport) exports.push(name);
    }
  }
  return { links, uses, exports };
}
