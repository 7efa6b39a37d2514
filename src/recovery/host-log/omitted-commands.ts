/**
 * The commands between the rounds that a recovery salvages. They would compute their numbers again,
 * and could get other ones, so only what later rounds depend on is kept. In particular, the high
 * water stays where it is, because the hold for lost leases must be below their bounds.
 */

import { frameCodec, type Part } from "../../envelope/frame.ts";
import { NewerFormat } from "../../lib/base/encoding/shape.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { AppliedAt } from "../../log.ts";
import { commandCodec } from "../../oracle/rules/codec.ts";
import { higherLimits, type OracleLimits } from "../../oracle/rules/limits.ts";
import type { OracleMachine } from "../../oracle/rules/machine.ts";
import { sequencesIn } from "../quorum-loss/commands.ts";

export class OmittedCommands {
  /** The hand-written machines that have lost a command. */
  readonly machines = new Set<string>();
  readonly #oracle: OracleMachine;
  /** The sequences from which an omitted command may have taken numbers. */
  readonly #uncertain = new Set<string>();

  constructor(oracle: OracleMachine) {
    this.#oracle = oracle;
  }

  /** Takes an entry of the envelope that is not part of a round. */
  add(entry: Uint8Array, at: AppliedAt): void {
    const parts = decodeIfValid(() => frameCodec.decode(entry)) ?? [];
    for (const part of parts) {
      if (part.channel !== "oracle") this.machines.add(part.channel);
      else for (const key of sequencesIn(part.command)) this.#uncertain.add(key);
    }
    // The oracle refuses settings in a compound entry.
    const [only] = parts;
    if (parts.length === 1 && only?.channel === "oracle") this.#keepSettings(only, at);
  }

  /** Whether an omitted command may have voided a round that uses these sequences. */
  mayHaveVoided(sequences: readonly { readonly key: string }[]): boolean {
    const keys = sequences.map(({ key }) => key);
    return keys.some((key) => this.#uncertain.has(key)) || this.#mayLackRoom(keys);
  }

  /** The omitted commands may have created so many sequences that a new one no longer fitted. */
  #mayLackRoom(keys: readonly string[]): boolean {
    const { state } = this.#oracle;
    const isNew = (key: string) => state.sequence(key) === undefined;
    if (!keys.some(isNew)) return false;
    const created = [...keys, ...this.#uncertain].filter(isNew);
    return state.sequenceCount + created.length > (state.limits?.maxKeys ?? 0);
  }

  #keepSettings(part: Part, at: AppliedAt): void {
    const command = decodeIfValid(() => commandCodec.decode(part.command));
    if (command?.type === "raise-limits") this.#raiseLimits(command.limits);
    // Only the first take-over stores its limits.
    if (command?.type === "take-over" && this.#oracle.state.limits === undefined) {
      this.#raiseLimits(command.limits);
    }
    // A sequence that has granted a number refuses a first value.
    if (command?.type === "sequence-init" && !this.#uncertain.has(command.key)) {
      // The oracle's fence is that of the replay, because take-overs are omitted.
      this.#oracle.apply(commandCodec.encode({ ...command, epoch: undefined }), at);
    }
  }

  #raiseLimits(limits: OracleLimits): void {
    const { state } = this.#oracle;
    state.change({ type: "limits", limits: higherLimits(state.limits ?? limits, limits) });
  }
}

/** Returns undefined for malformed bytes, which every node has skipped too. */
function decodeIfValid<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (!(error instanceof OracleError) || error instanceof NewerFormat) throw error;
    return undefined;
  }
}
