/** Checks that each number that the oracle has granted is on exactly one of the user's records. */

import { kindOf } from "../../../lib/base/encoding/bytes.ts";
import { invalidOption } from "../../../lib/base/errors.ts";
import type { TakenBlock } from "../../../oracle/blocks.ts";
import type { OracleMachine } from "../../../oracle/rules/machine.ts";
import { Violation } from "../observed.ts";

/**
 * Tells `simulateMachine` how a state machine uses the oracle's sequences. An entry has at most one
 * `takeBlocks` part, and a fifth of the proposals repeat an earlier one, as retries do.
 */
export interface SimulatedNumbers<M> {
  /**
   * Returns the blocks that your application passes to `takeBlocks` for this command, with their
   * claims if it uses any. The machine receives the result in `at.earlier[0]`. If the list is
   * empty, the command is proposed alone.
   */
  take(command: Uint8Array): readonly TakenBlock[];
  /**
   * Lists the numbers of the sequence `key` on the machine's records, in any order. Include void
   * and deleted records and every number of a block, and do not remove duplicates.
   */
  list(machine: M, key: string): Iterable<bigint>;
  /**
   * The first values of sequences by key, as `tsoracle seq init` would set them.
   * @defaultValue every sequence starts at 0
   */
  readonly first?: Readonly<Record<string, bigint>> | undefined;
  /**
   * Whether every command that takes numbers has an idempotency key. If so, the run fails unless
   * `check` or a claim refuses each repetition of a command that has taken numbers, with an answer
   * that does not depend on the numbers in `at.earlier`.
   * @defaultValue false
   */
  readonly idempotent?: boolean | undefined;
}

interface Grant {
  readonly start: bigint;
  readonly count: number;
  /** A description of the command that took the block. */
  readonly command: string;
}

export class NumberChecker<M> {
  readonly #numbers: SimulatedNumbers<M>;
  /** The reference's grants, for every key that an entry has requested. */
  readonly #grants = new Map<string, Grant[]>();

  constructor(numbers: SimulatedNumbers<M>) {
    this.#numbers = numbers;
  }

  get hasGrants(): boolean {
    return [...this.#grants.values()].some((grants) => grants.length > 0);
  }

  /** @param starts The first value of each block, or none if the entry was refused. */
  record(blocks: readonly TakenBlock[], starts: readonly bigint[], command: string): void {
    for (const [index, { key, count }] of blocks.entries()) {
      const grants = this.#grants.get(key) ?? [];
      this.#grants.set(key, grants);
      const start = starts[index];
      if (start !== undefined) grants.push({ start, count, command });
    }
  }

  /** Compares the two halves of one envelope. @throws Violation */
  check({ own, oracle }: { readonly own: M; readonly oracle: OracleMachine }, when: string): void {
    for (const key of this.#grants.keys()) {
      const { first, next } = oracle.state.sequence(key) ?? { first: 0n, next: 0n };
      const listed = new Set<bigint>();
      for (const number of this.#list(own, key)) {
        if (listed.has(number)) throw this.#explain(key, number, `is repeated ${when}`);
        if (number < first || number >= next) {
          throw this.#explain(key, number, `is on a record before it was granted, ${when}`);
        }
        listed.add(number);
      }
      for (let number = first; number < next; number++) {
        if (!listed.has(number)) throw this.#explain(key, number, `is missing ${when}`);
      }
    }
  }

  #list(machine: M, key: string): readonly bigint[] {
    const listed = this.#numbers.list(machine, key);
    if (!(Symbol.iterator in Object(listed))) {
      throw invalidOption(`numbers.list must return a list of bigints, not ${kindOf(listed)}`);
    }
    const numbers = [...listed];
    for (const number of numbers) {
      if (typeof number !== "bigint") {
        throw invalidOption(
          `numbers.list must list bigints, not ${kindOf(number)}: convert each with BigInt()`,
        );
      }
    }
    return numbers;
  }

  #explain(key: string, number: bigint, fault: string): Violation {
    const command = this.#grants
      .get(key)
      ?.find(({ start, count }) => start <= number && number < start + BigInt(count))?.command;
    const origin = command === undefined ? "" : `; it was granted to ${command}`;
    return new Violation(
      "numbers",
      `each granted number is on exactly one record: number ${number} of ${JSON.stringify(key)} ${fault}${origin}`,
      { key, number, command },
    );
  }
}
