/** The machines that a release no longer defines. */

import { NewerFormat } from "../../lib/base/encoding/shape.ts";
import { OracleError, WrongRelease } from "../../lib/base/errors.ts";
import type { AppliedAt, RestoreSink } from "../../log.ts";
import { entryCodec, type InputEntry } from "../../machine/entries.ts";
import { restoreChunk } from "../../machine/snapshot.ts";
import { createState, type MachineState } from "../../machine/state.ts";
import { StoredMachine } from "../../machine/stored-machine.ts";
import type { OracleMachine } from "../../oracle/rules/machine.ts";

/**
 * Applies the entries of a retired machine, because they allocate numbers, and keeps its rows,
 * because another member or a later release may define it. Whatever needs its code stops the node.
 */
export class RetiredMachine extends StoredMachine {
  readonly name: string;

  constructor(name: string, oracle: OracleMachine) {
    super(oracle);
    this.name = name;
  }

  override apply(bytes: Uint8Array, at: AppliedAt): Uint8Array {
    if (this.state.revision === 0) this.#checkDefined(() => entryCodec.decode(bytes));
    return super.apply(bytes, at);
  }

  /**
   * Refuses a compound entry. The envelope would skip that entry if `check` or `draft` is absent,
   * which would reissue numbers.
   */
  get check(): never {
    throw this.#createHandWrittenError();
  }

  get draft(): never {
    throw this.#createHandWrittenError();
  }

  override stage(): RestoreSink {
    const sink = super.stage();
    let isEmpty = true;
    return {
      write: (chunk) => {
        if (isEmpty) this.#checkDefined(() => restoreChunk(createState(), chunk));
        isEmpty = false;
        return sink.write(chunk);
      },
      finish: () => {
        if (isEmpty) throw this.#createHandWrittenError();
        return sink.finish();
      },
      discard: () => sink.discard(),
    };
  }

  protected applyInput(_: MachineState, { type }: InputEntry): void {
    if (type === "check") return;
    throw new WrongRelease(
      `machine ${this.name} cannot be retired yet, because the log has the inputs of its commands. Keep it in machines until status() reports canEditCommands. No data was changed`,
    );
  }

  protected checkVersion(): void {
    // Rows are not interpreted, so any version will do.
  }

  #checkDefined(decode: () => unknown): void {
    try {
      decode();
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      throw this.#createHandWrittenError(
        error instanceof NewerFormat ? ", or has a newer format" : "",
      );
    }
  }

  #createHandWrittenError(alternative = ""): WrongRelease {
    return new WrongRelease(
      `machine ${this.name} cannot be retired, because it is hand-written${alternative}, and only its code can apply its entries. Keep it in machines. No data was changed`,
    );
  }
}

export function describeMissingMachine(name: string): string {
  return `the data has a machine ${name}, which this release does not define. If you renamed it, give it its old name back: under a new name it would start empty, and repeated orders would get second numbers. If you no longer need it, pass retired: ["${name}"] to startNode. Otherwise, install a release that defines it. No data was changed`;
}
