/** The state machine of one channel, together with the definitions of this node's release. */
import { OracleError, WrongRelease } from "../base/errors.ts";
import type { AppliedAt } from "../log.ts";
import type { OracleMachine } from "../oracle/rules/machine.ts";
import { InputReplay } from "./legacy/replay.ts";
import type { Definition, Tables } from "./rules/definition.ts";
import type { InputEntry } from "./rules/entries.ts";
import type { Scope } from "./rules/scope.ts";
import type { MachineState } from "./rules/state.ts";
import { StoredMachine } from "./rules/stored-machine.ts";
import { TableView } from "./rules/table.ts";

export class DefinedMachine extends StoredMachine {
  readonly name: string;
  /** The newest definition. */
  readonly definition: Definition;
  readonly replay: InputReplay = new InputReplay(this);

  constructor(name: string, definition: Definition, oracle: OracleMachine) {
    super(oracle);
    this.name = name;
    this.definition = definition;
  }

  /** The definition of the active version, or the newest one before the first activation. */
  get activeDefinition(): Definition {
    const { version } = this.state.active;
    return version === 0 ? this.definition : this.findVersion(version);
  }

  /**
   * Returns the tables of the newest definition. Accessing one that the active version declares
   * differently throws, because its rows do not have the declared type yet.
   */
  openTables(scope: Scope): Tables {
    const active = this.activeDefinition;
    const tables = {};
    for (const [name, declaration] of Object.entries(this.definition.state)) {
      const get = (): TableView => {
        if (active.state[name] === declaration) return new TableView(name, scope);
        throw new OracleError(
          "TSO_NOT_ACTIVE",
          `table ${name} of machine ${this.name} belongs to version ${this.definition.version}, but version ${active.version} is active. If its rows have not changed, reuse the previous version's table() declaration`,
        );
      };
      Object.defineProperty(tables, name, { get, enumerable: true });
    }
    return tables;
  }

  /** @throws OracleError TSO_WRONG_FORMAT if this release lacks the version, or `command` in it */
  findVersion(version: number, command?: string): Definition {
    for (let each: Definition | undefined = this.definition; each; each = each.previous)
      if (each.version === version && (command === undefined || command in each.commands))
        return each;
    throw new WrongRelease(
      `the data of machine ${this.name} needs ${command === undefined ? "" : `command ${command} of `}version ${version}, which this release does not define. Install a release that does, as the current definition or as its \`previous\``,
    );
  }

  protected applyInput(state: MachineState, entry: InputEntry, at: AppliedAt): void {
    this.replay.apply(state, entry, at.slot);
  }

  protected checkVersion(version: number): void {
    this.findVersion(version);
  }
}
