/**
 * Draws related inputs from the user's generators.
 *
 * Copying a field from one input to another could create a value that its generator never produces,
 * and so a false failure. Instead, the generators of one *theme* receive the same few random numbers
 * again and again. Two uses of `fc.nat(1000)` then often give the same ID, in any field of any command.
 */
import type { Arbitrary, Value } from "fast-check";
import { invariant } from "../../../lib/base/invariant.ts";
import { createPrng, type Prng } from "../../../lib/base/prng.ts";
import type { FastCheck } from "../fast-check.ts";

/** A command's input and its `tx.user`. */
export type Call = [input: unknown, user: string | undefined];

/** Identifies one call by values that do not depend on what the machine does. */
export interface Input {
  readonly command: string;
  /** Selects the theme and the random numbers. Equal generators give equal values for it. */
  readonly draw: number;
  /** The position of each value that shrinking chose among fast-check's simpler ones. */
  readonly shrinks: readonly number[];
  readonly call: Value<Call>;
}

export const THEMES = 2 ** 12;
const DRAWS_PER_THEME = 2 ** 20;
/** How many random numbers a theme repeats. With none, its inputs are independent. */
const REPEATED_COUNTS = [0, 2, 3, 3, 4, 6] as const;
/** The share of random numbers that are fresh, so that every value stays reachable in a theme. */
const FRESH_SHARE = 1 / 5;
/** A generator that filters its values may reject all repeated numbers, so later ones are fresh. */
const REPEATS_MAX = 64;
/** fast-check makes one value in this many small or extreme. */
const BIASES = [undefined, 2, 4] as const;

interface Theme {
  readonly repeated: readonly number[];
  readonly bias: number | undefined;
}

export class Inputs {
  readonly #fc: FastCheck;
  readonly #generators: ReadonlyMap<string, Arbitrary<Call>>;
  readonly #salt: number;
  readonly #themes = new Map<number, Theme>();

  constructor(fc: FastCheck, generators: ReadonlyMap<string, Arbitrary<Call>>, seed: number) {
    this.#fc = fc;
    this.#generators = generators;
    this.#salt = drawWord(createPrng(seed));
  }

  get commands(): string[] {
    return [...this.#generators.keys()];
  }

  generate(command: string, draw: number): Input {
    const { repeated, bias } = this.#getTheme(themeOf(draw));
    const source = createSource(this.#salt + draw, repeated, REPEATS_MAX);
    const call = this.#getGenerator(command).generate(new this.#fc.Random(source), bias);
    return { command, draw, shrinks: [], call };
  }

  /** Yields fast-check's simpler values, the simplest first. */
  *shrink({ command, draw, shrinks, call }: Input): Generator<Input> {
    let position = 0;
    for (const simpler of this.#getGenerator(command).shrink(call.value_, call.context)) {
      yield { command, draw, shrinks: [...shrinks, position++], call: simpler };
    }
  }

  #getGenerator(command: string): Arbitrary<Call> {
    const generator = this.#generators.get(command);
    invariant(generator !== undefined, "every command has a generator");
    return generator;
  }

  #getTheme(number: number): Theme {
    return this.#themes.getOrInsertComputed(number, () => {
      const prng = createPrng(~(this.#salt + number));
      const repeated = Array.from({ length: prng.pick(REPEATED_COUNTS) }, () => drawWord(prng));
      return { repeated, bias: prng.pick(BIASES) };
    });
  }
}

export function chooseDraw(prng: Prng, theme: number): number {
  return theme * DRAWS_PER_THEME + prng.below(DRAWS_PER_THEME);
}

export function themeOf(draw: number): number {
  return Math.floor(draw / DRAWS_PER_THEME);
}

/** The interface of a random generator in pure-rand, on which fast-check is built. */
interface Source {
  next(): number;
  /** The name of `next` before fast-check 5. */
  unsafeNext(): number;
  /** The range of `next`, which early releases of fast-check 3 ask for. */
  min(): number;
  max(): number;
  clone(): Source;
  jump(): void;
  getState(): readonly number[];
}

/** @param repeats how many of the next numbers may be taken from `repeated` */
function createSource(seed: number, repeated: readonly number[], repeats: number): Source {
  let state = seed;
  let left = repeats;
  const next = (): number => {
    const prng = createPrng(state);
    state = drawWord(prng);
    left -= 1;
    const isFresh = left < 0 || prng.chance(FRESH_SHARE);
    return (isFresh ? undefined : repeated[prng.below(repeated.length)]) ?? drawWord(prng);
  };
  return {
    next,
    unsafeNext: next,
    min: () => -(2 ** 31),
    max: () => 2 ** 31 - 1,
    clone: () => createSource(state, repeated, left),
    jump: () => void next(),
    getState: () => [state, left],
  };
}

/** Returns a signed 32-bit integer. */
function drawWord(prng: Prng): number {
  return prng.below(2 ** 32) | 0;
}
