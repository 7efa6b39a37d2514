/** Checks that a command that has taken numbers can be retried, for `numbers.idempotent`. */

import { isAppliedOutcome } from "../../../envelope/frame.ts";
import { slot } from "../../../lib/base/ids.ts";
import type { StateMachine } from "../../../log.ts";
import { type TakenBlock, takeBlocks } from "../../../oracle/blocks.ts";
import { runCommand } from "../command-failure.ts";
import { describeDifference } from "../differences.ts";
import { Violation } from "../observed.ts";
import { formatOutcome, type Halves } from "./halves.ts";
import type { NamedEntry } from "./replays.ts";

export class RetryChecker {
  /** The name of each entry that has taken numbers, by its bytes in Base64. */
  readonly #originals = new Map<string, string>();

  /**
   * Checks a compound entry, for which the reference has returned `outcome`.
   * @param copy A disposable machine that has also applied the entry.
   * @throws Violation
   */
  check(
    { entry, at, name }: NamedEntry,
    blocks: readonly TakenBlock[],
    outcome: Uint8Array,
    copy: Halves<StateMachine>,
  ): void {
    const id = Buffer.from(entry).toString("base64");
    const original = this.#originals.get(id);
    const retryName = `a retry of ${original ?? name}`;
    if (original !== undefined) requireRefusal(`${retryName}, in slot ${at.slot},`, outcome);
    else if (isAppliedOutcome(outcome)) this.#originals.set(id, name);
    else return;

    const next = { ...at, slot: slot(at.slot + 1) };
    const retry = (): string => {
      const repeated = runCommand(
        () => retryName,
        () => copy.apply(entry, next),
      );
      requireRefusal(retryName, repeated);
      return formatOutcome(repeated);
    };
    const expected = retry();
    // Once these numbers are taken, the second retry is offered different ones.
    copy.oracle.apply(takeBlocks(...blocks.map(({ key, count }) => ({ key, count }))), next);
    const found = retry();
    if (found !== expected) {
      throw new Violation(
        "retry",
        `the answer to ${retryName} does not depend on the numbers in at.earlier, which it does not take: the results ${describeDifference(found, expected)}`,
        { found, expected },
      );
    }
  }
}

function requireRefusal(retryName: string, outcome: Uint8Array): void {
  if (!isAppliedOutcome(outcome)) return;
  const found = formatOutcome(outcome);
  throw new Violation("retry", `${retryName} takes no further number: it was ${found}`, { found });
}
