/** Supplies the definition for each start of a node, from whatever `checkFailovers` was given. */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { refuseOtherVersions } from "../../../app/node/options.ts";
import { invalidOption } from "../../../lib/base/errors.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import { Definition } from "../../../machine/definition.ts";
import { LOADER_ADVICE, ModuleCopies } from "./module-copies.ts";
import { describe } from "./options.ts";

type Load = () => Promise<Definition>;

/**
 * Copies are loaded before a case, because virtual time does not wait for real I/O. A copy that a
 * case has not used is kept for the next one.
 */
export class MachineSupply {
  readonly commands: readonly string[];
  readonly #load: Load;
  readonly #unused: Definition[];

  private constructor(load: Load, first: Definition) {
    this.commands = Object.keys(first.commands);
    this.#load = load;
    this.#unused = [first];
  }

  /** @throws OracleError TSO_INVALID_OPTION */
  static async open(source: unknown, exportName: string | undefined): Promise<MachineSupply> {
    const load = createLoad(source, exportName);
    return new MachineSupply(load, await load());
  }

  /** Loads copies until `count` are unused. */
  async fill(count: number): Promise<void> {
    while (this.#unused.length < count) this.#unused.push(await this.#load());
  }

  take(): Definition {
    const definition = this.#unused.shift();
    invariant(definition !== undefined, "a node restarts only after an injected fault");
    return definition;
  }
}

function createLoad(source: unknown, exportName: string | undefined): Load {
  const location: unknown = Object(source).href ?? source;
  if (typeof location === "string") {
    const path = location.startsWith("file:") ? fileURLToPath(location) : resolve(location);
    const copies = new ModuleCopies(path);
    return refuseRepeats(
      async () => findExport(path, await copies.load(), exportName),
      `${path} exports the same definition each time that it is loaded, so the nodes would share its variables. Define the machine outside node_modules, or pass the definition itself to accept that`,
    );
  }
  if (exportName !== undefined) {
    throw invalidOption(
      `exportName is ${describe(exportName)}, but checkFailovers was not given a module. Remove the option, or pass the module's URL`,
    );
  }
  if (typeof source === "function") {
    return refuseRepeats(
      async () => checkDefinition("the function's result", await source()),
      `the function returned the same definition twice, so the nodes would share its variables. ${LOADER_ADVICE}`,
    );
  }
  return async () => checkDefinition("the machine", source);
}

function refuseRepeats(load: Load, problem: string): Load {
  const seen = new WeakSet<Definition>();
  return async () => {
    const definition = await load();
    if (seen.has(definition)) throw invalidOption(problem);
    seen.add(definition);
    return definition;
  };
}

function findExport(path: string, namespace: object, name: string | undefined): Definition {
  // Node can miss the names that a CommonJS module exports, but they are all in `default`.
  const { default: commonJs } = Object(namespace);
  const exported = { ...(commonJs instanceof Definition ? {} : commonJs), ...namespace };
  const names = Object.keys(exported).filter((each) => exported[each] instanceof Definition);
  const definitions = new Set(names.map((each) => exported[each]));
  const [chosen] = name === undefined && definitions.size === 1 ? names : [name];
  if (chosen !== undefined && chosen in exported) {
    return checkDefinition(`the export ${chosen} of ${path}`, exported[chosen]);
  }
  if (names.length === 0) {
    refuseOtherVersions(exported, "checkFailovers");
    throw invalidOption(`${path} exports no definition. Export the result of defineMachine`);
  }
  throw invalidOption(
    `exportName is ${describe(name)}, but must name a definition that ${path} exports: ${names.join(", ")}`,
  );
}

function checkDefinition(what: string, value: unknown): Definition {
  if (value instanceof Definition) return value;
  refuseOtherVersions({ "under test": value }, "checkFailovers");
  if (typeof Object(value).apply === "function" && "capture" in Object(value)) {
    throw invalidOption(
      `${what} is a hand-written machine, but checkFailovers needs a definition from defineMachine. Use simulateMachine instead`,
    );
  }
  throw invalidOption(
    `${what} is ${describe(value)}, but checkFailovers needs a definition from defineMachine, the URL or path of its module, or a function that returns a new copy of it`,
  );
}
