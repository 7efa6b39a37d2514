/** Appends inputs, for as long as the switch to effects has not happened. */

import { channel } from "../../envelope/channel.ts";
import type { Epoch } from "../../lib/base/epoch.ts";
import type { ReplicatedLog } from "../../log.ts";
import { entryCodec, type InputEntry } from "../../machine/entries.ts";
import { describeThrown, runMigration } from "../../machine/transaction.ts";
import type { Offer } from "../calls/offer.ts";
import type { ActivationResult, CallsResult, Timestamps } from "../leader/writer.ts";
import type { PlannedActivation } from "../releases/activation.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

export class InputWriter {
  readonly #machine: DefinedMachine;
  readonly #log: ReplicatedLog;
  readonly #onFault: (error: unknown) => void;
  #drained: Promise<unknown> = Promise.resolve();

  constructor(machine: DefinedMachine, log: ReplicatedLog, onFault: (error: unknown) => void) {
    this.#machine = machine;
    this.#log = channel(log, machine.name);
    this.#onFault = onFault;
  }

  /** Settles when every entry that this node has proposed is applied or has failed. */
  drain(): Promise<unknown> {
    return this.#drained;
  }

  propose(entry: InputEntry, epoch: Epoch): void {
    const earlier = this.#drained;
    const outcome = this.#log.propose(entryCodec.encode(entry), { epoch });
    this.#drained = outcome.then(() => earlier, this.#onFault);
  }

  /**
   * Appends the calls as inputs. The outcome is unknown, because this method does not wait for its
   * entries.
   */
  runCalls(offers: readonly Offer[], { epoch, first }: Timestamps): CallsResult {
    let timestamp = first;
    for (const { batch } of offers.filter((each) => each.batch.calls.length > 0)) {
      this.propose({ type: "calls", batch, timestamp }, epoch);
      timestamp += BigInt(batch.calls.length);
    }
    return { status: "lost" };
  }

  /**
   * Appends an activation. A migration that fails must stay out of the log: after a fix, a node
   * that replayed it would succeed where the others had failed.
   */
  async activate({ to, isMigration }: PlannedActivation, epoch: Epoch): Promise<ActivationResult> {
    const { state, activeDefinition } = this.#machine;
    const { active } = state;
    const versions = [activeDefinition, this.#machine.findVersion(to.version)] as const;
    try {
      if (isMigration) runMigration(state.tables, versions, { write: () => undefined });
    } catch (error) {
      return { status: "failed", reason: describeThrown(error) };
    }
    this.propose({ type: "activate", from: active.version, to }, epoch);
    await this.drain();
    return { status: this.#machine.state.active === active ? "lost" : "applied" };
  }
}
