/** Draws the command and the input of a call when it begins, from the answers before it. */
import type { Arbitrary as Generator } from "fast-check";
import { invalidOption, messageOf } from "../../../lib/base/errors.ts";
import { createPrng } from "../../../lib/base/prng.ts";
import { decodeValue, encodeValue } from "../../../machine/encoding/values.ts";
import { type Arbitrary, type FastCheck, isGenerator } from "../fast-check.ts";
import { type Context, describe, type Options } from "./options.ts";
import { drawSeed } from "./plans.ts";

/** What a caller sends in each attempt. */
export interface DrawnCall {
  readonly command: string;
  readonly input: unknown;
  readonly user: string | undefined;
  readonly claim: string | undefined;
}

/** The error of fast-check for a choice from an empty list. */
const NO_CHOICE = /^fc\.(constantFrom|oneof) expects at least one/;

export class Inputs {
  readonly #fc: FastCheck;
  readonly #options: Options;
  readonly #names: readonly string[];

  /** @throws OracleError TSO_INVALID_OPTION if no command can be the first of a case */
  constructor(fc: FastCheck, options: Options, names: readonly string[]) {
    this.#fc = fc;
    this.#options = options;
    this.#names = names;
    const first = names.map((name) => this.#findGenerator(name, { id: "call-1", calls: [] }));
    if (first.every((generator) => generator === undefined)) {
      throw invalidOption(
        "commands has no generator for the first call of a case. At least one command must have one while calls is empty",
      );
    }
  }

  /**
   * @returns undefined if no command can be called
   * @throws OracleError TSO_INVALID_OPTION if a generator is faulty
   */
  async draw(seed: number, context: Context): Promise<DrawnCall | undefined> {
    const { claims = false, user: users } = this.#options;
    const prng = createPrng(seed);
    const inputSeed = drawSeed(prng);
    const userSeed = drawSeed(prng);
    const untried = [...this.#names];
    while (untried.length > 0) {
      const [command = ""] = untried.splice(prng.below(untried.length), 1);
      const generator = this.#findGenerator(command, context);
      if (generator === undefined) continue;
      const input = await this.#sample(`commands.${command}`, generator, inputSeed);
      const user = users && (await this.#sample("user", users, userSeed));
      const isClaimed = typeof claims === "boolean" ? claims : claims.includes(command);
      return { command, input: normalise(input), user, claim: isClaimed ? context.id : undefined };
    }
    return undefined;
  }

  #findGenerator(command: string, { id, calls }: Context): Arbitrary<unknown> | undefined {
    const given = this.#options.commands[command];
    if (typeof given !== "function") return given;
    let generator: unknown;
    try {
      generator = given({ id, calls: [...calls] });
    } catch (cause) {
      if (NO_CHOICE.test(messageOf(cause))) return undefined;
      throw invalidOption(
        `commands.${command} threw after ${calls.length} calls: ${messageOf(cause)}. If the command cannot be called yet, return undefined`,
        { cause },
      );
    }
    if (generator === undefined || isGenerator(generator)) return generator;
    throw invalidOption(
      `commands.${command} returned ${describe(generator)}, but must return a generator of fast-check, such as fc.constant(input), or undefined`,
    );
  }

  async #sample<T>(option: string, generator: Arbitrary<T>, seed: number): Promise<T | undefined> {
    // These parameters override those of `fc.configureGlobal`.
    const parameters = { seed, numRuns: 1, examples: [], path: "" };
    try {
      const [value] = await this.#fc.sample(generator as Generator<T>, parameters);
      return value;
    } catch (cause) {
      throw invalidOption(`the generator of ${option} threw: ${messageOf(cause)}`, { cause });
    }
  }
}

/** `fc.record` can omit the prototype, and a strict comparison with a row would then fail. */
function normalise(input: unknown): unknown {
  try {
    return decodeValue(encodeValue("the input", input));
  } catch {
    // A schema may convert such an input, and otherwise the node rejects it.
    return input;
  }
}
