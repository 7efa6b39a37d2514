/** A real envelope with the real oracle and a user's machine. */

import { envelope } from "../../../envelope/envelope.ts";
import { entryOutcomeCodec, frameCodec } from "../../../envelope/frame.ts";
import { kindOf } from "../../../lib/base/encoding/bytes.ts";
import { EPOCH_ZERO } from "../../../lib/base/epoch.ts";
import { invalidOption } from "../../../lib/base/errors.ts";
import { InvariantViolation, invariant } from "../../../lib/base/invariant.ts";
import { requireMethods } from "../../../lib/base/options.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../../log.ts";
import {
  blockStarts,
  describeRefusal,
  type TakenBlock,
  takeBlocks,
} from "../../../oracle/blocks.ts";
import { DEFAULT_LIMITS } from "../../../oracle/rules/limits.ts";
import { OracleMachine } from "../../../oracle/rules/machine.ts";
import { formatRefusal } from "../../../oracle/rules/refusal.ts";
import { formatBytes } from "../differences.ts";

/** The oracle's clock is far ahead, so that it does not refuse a claim for its `since`. */
const ORACLE_CLOCK_MS = 2 ** 45;
const CLAIM_SETTINGS = { maxClaims: 1_000_000, retentionMs: 0, maxSessions: 0 };

export class Halves<M extends StateMachine> implements StateMachine {
  readonly own: M;
  readonly oracle: OracleMachine;
  readonly #envelope: StateMachine;

  /** @param onChecked Called after the envelope has called the machine's `check`. */
  constructor(own: M, first: Readonly<Record<string, bigint>>, onChecked?: () => void) {
    if (own?.channels !== undefined) {
      throw invalidOption(
        "create returned an envelope: with numbers, return only your machine, because the simulator adds the envelope and the oracle",
      );
    }
    requireMethods(
      "the result of create",
      own,
      ["apply", "capture", "stage", "check"],
      "a StateMachine that can be the last part of a compound entry",
    );
    this.own = own;
    this.oracle = createOracle(first);
    const machine: StateMachine = {
      check(command, at) {
        const refusal = own.check?.(command, at);
        onChecked?.();
        return refusal;
      },
      apply: (command, at) => own.apply(command, at),
      capture: () => own.capture(),
      stage: () => own.stage(),
    };
    this.#envelope = envelope({ oracle: this.oracle, machine });
  }

  /** @throws the machine's own error, without the envelope's wrapper */
  apply(entry: Uint8Array, at: AppliedAt): Uint8Array {
    try {
      return this.#envelope.apply(entry, at);
    } catch (error) {
      throw error instanceof InvariantViolation ? (error.cause ?? error) : error;
    }
  }

  capture(): SnapshotView {
    return this.#envelope.capture();
  }

  stage(): RestoreSink {
    return this.#envelope.stage();
  }
}

export function encodeEntry(blocks: readonly TakenBlock[], command: Uint8Array): Uint8Array {
  const own = { channel: "machine", command };
  if (blocks.length === 0) return frameCodec.encode([own]);
  return frameCodec.encode([{ channel: "oracle", command: takeBlocks(...blocks) }, own]);
}

/** Returns the user's command in an entry. */
export function decodeCommand(entry: Uint8Array): Uint8Array {
  return frameCodec.decode(entry).at(-1)?.command ?? entry;
}

/** Shows what became of an entry, and the user's result, without the envelope's encoding. */
export function formatOutcome(bytes: Uint8Array): string {
  const outcome = entryOutcomeCodec.decode(bytes);
  invariant(outcome.type !== "malformed", "the simulator proposes valid entries");
  if (outcome.type === "refused") {
    return outcome.part === 0
      ? `refused by the oracle: ${describeRefusal(outcome.result)}`
      : `refused by check: ${formatBytes(outcome.result)}`;
  }
  const [first, second] = outcome.results;
  invariant(first !== undefined, "an applied entry has a result for each part");
  if (second === undefined) return `applied: ${formatBytes(first)}`;
  return `applied with number ${blockStarts(first).join(" and ")}: ${formatBytes(second)}`;
}

/** Creates an oracle in the state in which its first server and `seq init` would leave it. */
function createOracle(firstValues: Readonly<Record<string, bigint>>): OracleMachine {
  if (Object.prototype.toString.call(firstValues) !== "[object Object]") {
    throw invalidOption(
      `numbers.first must be an object such as { invoices: 1n }, not ${kindOf(firstValues)}`,
    );
  }
  const oracle = new OracleMachine();
  const at = { epoch: EPOCH_ZERO, now: ORACLE_CLOCK_MS };
  const setup = oracle.begin(at);
  const limits = DEFAULT_LIMITS;
  setup.apply({ type: "take-over", ...at, failoverAdvanceMs: 0, maxClockJumpMs: 0, limits });
  setup.apply({ type: "claim-settings", ...at, settings: CLAIM_SETTINGS });
  for (const [key, first] of Object.entries(firstValues)) {
    const name = `numbers.first of ${JSON.stringify(key)}`;
    if (typeof first !== "bigint" || first < 0n) {
      throw invalidOption(`${name} must be a bigint of at least 0n, not ${String(first)}`);
    }
    const outcome = setup.apply({ type: "sequence-init", key, first });
    if (outcome.type === "refused") {
      throw invalidOption(`${name} is invalid: ${formatRefusal(outcome.refusal)}`);
    }
  }
  setup.commit();
  return oracle;
}
