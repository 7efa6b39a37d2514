/** Applies the effects of an application's machines to the oracle, without their definitions. */

import type { Part } from "../../envelope/frame.ts";
import type { AbsentMachines } from "../../envelope/offline.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { AppliedAt, RestoreSink } from "../../log.ts";
import { entryCodec, type InputEntry } from "../../machine/entries.ts";
import { restoreBookkeeping, restoreChunk } from "../../machine/snapshot.ts";
import { createState, type MachineState } from "../../machine/state.ts";
import { StoredMachine } from "../../machine/stored-machine.ts";
import { type Catalog, CLAIMS_TABLE, isHidden } from "../../machine/tables/catalog.ts";
import type { OracleMachine } from "../../oracle/rules/machine.ts";

/** A channel whose first entry or chunk has another format is hand-written, and is skipped. */
export class UndefinedMachines implements AbsentMachines {
  readonly #oracle: OracleMachine;
  readonly #machines = new Map<string, RowlessMachine>();
  readonly #handWritten = new Set<string>();

  constructor(oracle: OracleMachine) {
    this.#oracle = oracle;
  }

  /** The machines with logged inputs, whose numbers only their commands can determine. */
  get unreplayed(): readonly string[] {
    return [...this.#machines].flatMap(([name, each]) => (each.hasInputs ? [name] : [])).sort();
  }

  get machines(): ReadonlyMap<string, StoredMachine> {
    return this.#machines;
  }

  /** Returns the machine to which an entry belongs, unless it is hand-written. */
  find({ channel, command }: Part): StoredMachine | undefined {
    if (this.#handWritten.has(channel)) return undefined;
    if (this.#machines.has(channel) || isReadable(() => entryCodec.decode(command))) {
      return this.#open(channel);
    }
    this.#handWritten.add(channel);
    return undefined;
  }

  apply(part: Part, at: AppliedAt): void {
    this.find(part)?.apply(part.command, at);
  }

  stage(channel: string): RestoreSink {
    let sink: RestoreSink | undefined;
    let isFirst = true;
    const ignore = (): void => undefined;
    return {
      write: (chunk) => {
        if (isFirst && isReadable(() => restoreChunk(createState(), chunk))) {
          sink = this.#open(channel).stage();
        }
        isFirst = false;
        return sink?.write(chunk);
      },
      finish: () => sink?.finish() ?? { install: ignore, discard: ignore },
      discard: ignore,
    };
  }

  #open(channel: string): RowlessMachine {
    const machine = this.#machines.get(channel) ?? new RowlessMachine(this.#oracle);
    this.#machines.set(channel, machine);
    return machine;
  }
}

/** The retention of a feed whose end is all that a tool needs. */
const RETENTION_BYTES = 64 * 1024;

/** Discards the application's rows, so that a tool does not need its memory. */
class RowlessMachine extends StoredMachine {
  hasInputs = false;

  override apply(bytes: Uint8Array, at: AppliedAt): Uint8Array {
    const result = super.apply(bytes, at);
    const { tables } = this.state;
    for (const name of tables.keys()) {
      if (!isHidden(name) || name === CLAIMS_TABLE) tables.delete(name);
    }
    return result;
  }

  protected applyInput(_: MachineState, { type }: InputEntry): void {
    this.hasInputs ||= type === "calls";
  }

  protected checkVersion(): void {
    // Rows are not interpreted, so any version will do.
  }

  protected override restoreChunk(state: MachineState, chunk: Uint8Array): void {
    restoreBookkeeping(state, chunk);
    state.catalog = reduceCatalog(state.catalog);
  }

  protected override applyCatalog(state: MachineState, catalog: Catalog): void {
    super.applyCatalog(state, reduceCatalog(catalog));
  }
}

/** Omits the indexes, which need the rows. */
function reduceCatalog({ feed }: Catalog): Catalog {
  return { indexes: [], feed: feed && { seed: feed.seed, retentionBytes: RETENTION_BYTES } };
}

export function isReadable(read: () => unknown): boolean {
  try {
    read();
    return true;
  } catch (error) {
    if (error instanceof OracleError) return false;
    throw error;
  }
}
