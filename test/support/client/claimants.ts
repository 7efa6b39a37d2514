/**
 * Callers that retry until they receive their numbers, for tests in which connections break and
 * servers die. Some calls supply a claim, and the others retry with the claim from their error.
 */
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient, OracleError } from "../../../src/client/index.ts";
import type { Prng } from "../../../src/lib/base/prng.ts";

/** The test must see every block, including one that the client would refuse. */
const CLIENT_OPTIONS = { deadlineMs: 1_000, checkSequences: false };

export interface ClaimantOptions {
  readonly endpoints: () => readonly string[] | string;
  readonly key: string;
  readonly callers: number;
  readonly random: Prng;
}

/** About half of the calls with many claims have one that is not ASCII, or a long one. */
function nameOf(number: number): string {
  if (number % 41 === 0) return `pièce ${number}`;
  return `order ${number}`.padEnd(number % 43 === 0 ? 200 : 0, ".");
}

export class Claimants {
  readonly #options: ClaimantOptions;
  /** The first number of each claim's block. */
  readonly #taken = new Map<string, bigint>();
  /** Descriptions of the violations found so far. */
  readonly violations: string[] = [];
  /** Calls that failed, and were repeated. */
  failures = 0;
  #names = 0;

  constructor(options: ClaimantOptions) {
    this.#options = options;
  }

  get claims(): number {
    return this.#taken.size;
  }

  /** Calls until `isOver`, and until every claim that was begun has its number. */
  async run(isOver: () => boolean): Promise<void> {
    await Promise.all(
      Array.from({ length: this.#options.callers }, async () => {
        const { random } = this.#options;
        while (!isOver()) {
          if (random.chance(0.2)) await this.#takeMany();
          else await (random.chance(0.5) ? this.#takeOne() : this.#takePlain());
        }
      }),
    );
  }

  /** Checks that each number from 0 belongs to exactly one claim, and returns all violations. */
  findViolations(): readonly string[] {
    const owners = new Map<bigint, string>();
    for (const [name, start] of this.#taken) {
      const other = owners.get(start);
      if (other !== undefined) this.violations.push(`${start} belongs to ${other} and ${name}`);
      owners.set(start, name);
    }
    for (let number = 0n; number < BigInt(owners.size); number++) {
      if (!owners.has(number)) this.violations.push(`${number} belongs to no claim`);
    }
    return this.violations;
  }

  async #takeOne(): Promise<void> {
    const { random } = this.#options;
    this.#names += 1;
    const earlier = random.chance(0.2) ? 1 + random.below(this.#names) : this.#names;
    const name = nameOf(earlier);
    for (;;) {
      // Each attempt uses a new client, as after a restart of the caller's process.
      const client = OracleClient.connect(this.#options.endpoints(), CLIENT_OPTIONS);
      try {
        for (let calls = 0; calls < 20; calls++) {
          const { start } = await client.getSeq(this.#options.key, 1, { claim: name });
          this.#note(name, start);
          if (calls > 0 || random.chance(0.9)) return;
        }
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        this.failures += 1;
        await delay(random.below(20));
      } finally {
        await client.close();
      }
    }
  }

  /**
   * Sends new claims concurrently, sometimes with `since`, and retries until each has its number.
   */
  async #takeMany(): Promise<void> {
    const { endpoints, key, random } = this.#options;
    let names = Array.from({ length: 8 + random.below(24) }, () => nameOf(++this.#names));
    const since = random.chance(0.5) ? Date.now() - 60_000 : undefined;
    while (names.length > 0) {
      const client = OracleClient.connect(endpoints(), CLIENT_OPTIONS);
      const calls = names.map((claim) => client.getSeq(key, 1, { claim, since }));
      const ended = await Promise.allSettled(calls);
      await client.close();
      const lost: string[] = [];
      for (const [index, call] of ended.entries()) {
        const name = names[index] ?? "";
        if (call.status === "fulfilled") this.#note(name, call.value.start);
        else if (call.reason instanceof OracleError) lost.push(name);
        else throw call.reason;
      }
      this.failures += lost.length;
      names = lost;
      if (lost.length > 0) await delay(random.below(20));
    }
  }

  /** Makes calls without a claim. If one fails, a new client retries with the error's claim. */
  async #takePlain(): Promise<void> {
    const { endpoints, key, random } = this.#options;
    let claim: string | undefined;
    do {
      const client = OracleClient.connect(endpoints(), CLIENT_OPTIONS);
      try {
        for (let calls = 1 + random.below(5); calls > 0; calls--) {
          const { start } = await client.getSeq(key, 1, claim === undefined ? {} : { claim });
          claim = undefined;
          this.#names += 1;
          this.#note(`call ${this.#names}`, start);
        }
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        this.failures += 1;
        claim ??= error.claim;
        if (error.outcome === "unknown" && claim === undefined) {
          this.violations.push(`a number may be lost: ${error.message}`);
        }
        await delay(random.below(20));
      } finally {
        await client.close();
      }
    } while (claim !== undefined);
  }

  #note(name: string, start: bigint): void {
    const known = this.#taken.get(name);
    if (known !== undefined && known !== start) {
      this.violations.push(`${name} has ${known}, and was answered ${start}`);
    }
    this.#taken.set(name, known ?? start);
  }
}
