/** Counts how often the search has seen each feature, and remembers how to reach it again. */
import type { Prng } from "../../../lib/base/prng.ts";
import type { Choice } from "./case.ts";
import type { Feature } from "./features.ts";

interface Seen {
  count: number;
  /** The shortest sequence whose last command has the feature. */
  prefix: readonly Choice[];
}

/**
 * A subject with more values, such as a time or an amount, is ignored from then on. Its values are
 * always new, and would attract the whole search.
 */
const VALUES_MAX = 48;

export class Coverage {
  readonly #subjects = new Map<string, Map<string, Seen>>();

  /** Returns how often the rarest of the features has been seen. */
  countRarest(features: readonly Feature[]): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const [subject, value] of features) {
      const values = this.#subjects.get(subject);
      if (values === undefined) return 0;
      if (values.size < VALUES_MAX) lowest = Math.min(lowest, values.get(value)?.count ?? 0);
    }
    return lowest;
  }

  /** @param sequence ends with the command that has the features, and is copied if it is needed */
  add(features: readonly Feature[], sequence: readonly Choice[]): void {
    for (const [subject, value] of features) {
      const values = this.#subjects.getOrInsertComputed(subject, () => new Map());
      if (values.size >= VALUES_MAX) continue;
      const seen = values.getOrInsertComputed(value, () => ({ count: 0, prefix: [...sequence] }));
      seen.count += 1;
      if (sequence.length < seen.prefix.length) seen.prefix = [...sequence];
    }
  }

  /** Returns the commands that lead to a feature. The rarer it is, the likelier it is chosen. */
  choosePrefix(prng: Prng, lengthMax: number): readonly Choice[] {
    let chosen: readonly Choice[] = [];
    let total = 0;
    for (const values of this.#subjects.values()) {
      if (values.size >= VALUES_MAX) continue;
      for (const { count, prefix } of values.values()) {
        if (prefix.length > lengthMax) continue;
        // A subject with many values must not outweigh the others.
        const weight = 1 / (count ** 2 * values.size);
        total += weight;
        if (prng.chance(weight / total)) chosen = prefix;
      }
    }
    return chosen;
  }
}
