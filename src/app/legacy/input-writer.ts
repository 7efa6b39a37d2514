/** Appends inputs, for as long as the switch to effects has not happened. */
import type { Epoch } from "../../base/epoch.ts";
import { channel } from "../../channels/channel.ts";
import type { ReplicatedLog } from "../../log.ts";
import { type Capabilities, entryCodec, type InputEntry } from "../../machine/entries.ts";
import { describeThrown, runMigration } from "../../machine/transaction.ts";
import type { DefinedMachine } from "../machine.ts";

export class InputWriter {
  /** Settles when every entry that this node has proposed is applied or has failed. */
  drained: Promise<unknown> = Promise.resolve();
  readonly #machine: DefinedMachine;
  readonly #log: ReplicatedLog;
  readonly #onFault: (error: unknown) => void;

  constructor(machine: DefinedMachine, log: ReplicatedLog, onFault: (error: unknown) => void) {
    this.#machine = machine;
    this.#log = channel(log, machine.name);
    this.#onFault = onFault;
  }

  propose(entry: InputEntry, epoch: Epoch): void {
    const earlier = this.drained;
    const outcome = this.#log.propose(entryCodec.encode(entry), { epoch });
    this.drained = outcome.then(() => earlier, this.#onFault);
  }

  /**
   * Returns the reason if the migration fails. It must then stay out of the log: after a fix, a node
   * that replayed it would succeed where the others had failed.
   */
  async activate(
    to: Capabilities,
    isMigration: boolean,
    epoch: Epoch,
  ): Promise<string | undefined> {
    await this.drained;
    const { state, activeDefinition } = this.#machine;
    const versions = [activeDefinition, this.#machine.findVersion(to.version)] as const;
    try {
      if (isMigration) runMigration(state.tables, versions, { write: () => undefined });
    } catch (error) {
      return describeThrown(error);
    }
    this.propose({ type: "activate", from: state.active.version, to }, epoch);
    await this.drained;
    return undefined;
  }
}
