/**
 * Finds the log events and the codes of process warnings in one module. A name must follow from
 * that module alone, so a helper declares its parameter as a union of string literals, and the
 * compiler checks its callers.
 */
import {
  type CallExpression,
  type Node,
  type ObjectExpression,
  type ParamPattern,
  parseSync,
  type Span,
  type TemplateLiteral,
  Visitor,
} from "oxc-parser";

export interface LoggedNames {
  readonly events: string[];
  /** The events that are passed directly to `warn` or `error`. */
  readonly problems: string[];
  readonly codes: string[];
  /** The callee of each call whose name cannot be determined. */
  readonly unknown: string[];
}

/** Stands for a name, or a part of one, that cannot be determined. */
const UNKNOWN = "?";
const LEVELS = ["debug", "info", "warn", "error"];

/** @param isUsed Whether any code passes this member of a union, which otherwise does not count. */
export function findLoggedNames(source: string, isUsed: (member: string) => boolean): LoggedNames {
  const { program } = parseSync("module.ts", source);
  const values = new Values(source, isUsed);
  values.createCollector().visit(program);
  const found: LoggedNames = { events: [], problems: [], codes: [], unknown: [] };

  const onCall = ({ callee, arguments: [first, second] }: CallExpression): void => {
    const text = source.slice(callee.start, callee.end);
    const keepKnown = (names: string[]): string[] => {
      if (names.some((name) => name.includes(UNKNOWN))) found.unknown.push(text);
      return names.filter((name) => !name.includes(UNKNOWN));
    };
    const name = text.split(".").at(-1) ?? "";
    if (name === "emitWarning") found.codes.push(...keepKnown(values.listField(second, "code")));
    // A logger can have any name, so its calls are recognised by their method and two arguments.
    if (callee.type !== "MemberExpression" || second === undefined) return;
    if (!callee.computed && !LEVELS.includes(name)) return;
    const names = values.listField(first, "event");
    // Only debug messages may lack an event.
    if (name === "debug" && names.includes(UNKNOWN)) return;
    const events = keepKnown(names);
    found.events.push(...events);
    if (name === "warn" || name === "error") found.problems.push(...events);
  };
  new Visitor({ CallExpression: onCall }).visit(program);
  return found;
}

interface Binding {
  readonly name: string;
  readonly scope: Span;
  /** The value of a constant, or the declared type of anything else. */
  readonly definition: Node | null | undefined;
}

/** Lists the strings that an expression or a type can stand for. */
class Values {
  readonly #source: string;
  readonly #isUsed: (member: string) => boolean;
  /** Outer scopes come first. */
  readonly #bindings: Binding[] = [];

  constructor(source: string, isUsed: (member: string) => boolean) {
    this.#source = source;
    this.#isUsed = isUsed;
  }

  /** Returns a visitor that records the module's declarations. */
  createCollector(): Visitor {
    const onBlock = (block: Span & { readonly body: readonly Node[] }): void => {
      for (const statement of block.body) this.#declare(statement, block);
    };
    const onFunction = (node: Span & { readonly params: readonly ParamPattern[] }): void => {
      for (const parameter of node.params) {
        this.#bind(
          parameter,
          node,
          parameter.type === "Identifier" ? parameter.typeAnnotation : undefined,
        );
      }
    };
    return new Visitor({
      Program: onBlock,
      BlockStatement: onBlock,
      ClassBody: onBlock,
      ForOfStatement: (node) => this.#declare(node.left, node),
      FunctionDeclaration: onFunction,
      FunctionExpression: onFunction,
      ArrowFunctionExpression: onFunction,
    });
  }

  listField(node: Node | undefined, field: string): string[] {
    const properties = this.#findObject(node)?.properties ?? [];
    for (const each of properties) {
      if (each.type === "Property" && this.#textOf(each.key) === field) {
        return this.#list(each.value);
      }
    }
    const [first] = properties;
    return first?.type === "SpreadElement" ? this.listField(first.argument, field) : [UNKNOWN];
  }

  #list(node: Binding["definition"]): string[] {
    switch (node?.type) {
      case "Literal":
        return [String(node.value)];
      case "TemplateLiteral":
        return this.#expand(node);
      case "ConditionalExpression":
        return [...this.#list(node.consequent), ...this.#list(node.alternate)];
      case "Identifier":
      case "PrivateIdentifier":
      case "TSTypeReference":
        return this.#list(this.#lookUp(node));
      case "MemberExpression":
        if (node.property.type === "PrivateIdentifier") return this.#list(node.property);
        return this.#list(node.computed ? this.#findObject(node.object) : undefined);
      case "ObjectExpression":
        return node.properties.flatMap((property) => this.#list(property));
      case "Property":
        return this.#list(node.value);
      case "TSTypeAnnotation":
        return this.#list(node.typeAnnotation);
      case "TSUnionType":
        return node.types.flatMap((member) => this.#list(member));
      case "TSLiteralType":
        return this.#list(node.literal).filter(this.#isUsed);
      default:
        return [UNKNOWN];
    }
  }

  #expand({ quasis, expressions }: TemplateLiteral): string[] {
    if (expressions.length !== 1) return [UNKNOWN];
    const parts = quasis.map(({ value }) => value.raw);
    return this.#list(expressions[0]).map((value) => parts.join(value));
  }

  #findObject(node: Binding["definition"]): ObjectExpression | undefined {
    if (node?.type === "Identifier") return this.#findObject(this.#lookUp(node));
    if (node?.type === "TSAsExpression") return this.#findObject(node.expression);
    return node?.type === "ObjectExpression" ? node : undefined;
  }

  #lookUp(use: Span): Binding["definition"] {
    return this.#bindings.findLast(
      ({ name, scope }) =>
        name === this.#textOf(use) && scope.start <= use.start && use.end <= scope.end,
    )?.definition;
  }

  #declare(node: Node | null, scope: Span): void {
    if (node?.type === "ExportNamedDeclaration") this.#declare(node.declaration, scope);
    if (node?.type === "TSTypeAliasDeclaration") this.#bind(node.id, scope, node.typeAnnotation);
    if (node?.type === "PropertyDefinition") this.#bind(node.key, scope, node.typeAnnotation);
    if (node?.type !== "VariableDeclaration") return;
    for (const { id, init } of node.declarations) {
      this.#bind(id, scope, node.kind === "const" && id.type === "Identifier" ? init : undefined);
    }
  }

  /** Binds every word of a destructuring pattern, so that it hides the names of outer scopes. */
  #bind(target: Node, scope: Span, definition: Binding["definition"]): void {
    if (target.type === "AssignmentPattern") return this.#bind(target.left, scope, undefined);
    const names =
      target.type === "Identifier" ? [target.name] : this.#textOf(target).match(/#?\w+/g);
    for (const name of names ?? []) this.#bindings.push({ name, scope, definition });
  }

  #textOf({ start, end }: Span): string {
    return this.#source.slice(start, end);
  }
}
