/**
 * Callers that never give up a call, some with claims and some with the client's session. Every
 * number of their sequences must therefore reach exactly one of them.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";

const CALLERS = 4;
/** Longer than any fault. */
const DEADLINE_MS = 100_000;
const THINK_MS = 10;
const REPEATED_TOGETHER = 256;

export class PatientCallers {
  readonly #client: OracleClient;
  readonly #claimed = new Map<string, bigint>();
  readonly #inSession: bigint[] = [];
  readonly #calling: Promise<PromiseSettledResult<void>[]>;
  #claims = 0;
  #isStopping = false;

  constructor(endpoints: readonly string[]) {
    this.#client = OracleClient.connect(endpoints, { deadlineMs: DEADLINE_MS });
    const withClaim = async (): Promise<void> => {
      const claim = `order ${this.#claims++}`;
      this.#claimed.set(claim, await this.#next("with claims", { claim }));
    };
    const inSession = async (): Promise<void> => {
      this.#inSession.push(await this.#next("in a session"));
    };
    const calls = Array.from({ length: CALLERS }, () => [withClaim, inSession]).flat();
    this.#calling = Promise.allSettled(calls.map((call) => this.#repeat(call)));
  }

  /** The number of calls that have been answered. */
  get granted(): number {
    return this.#claimed.size + this.#inSession.length;
  }

  /** Lets the calls finish, and expects that no number was repeated or lost. */
  async check(): Promise<void> {
    this.#isStopping = true;
    expect((await this.#calling).filter(({ status }) => status === "rejected")).toEqual([]);
    const claims = [...this.#claimed.keys()];
    const again: bigint[] = [];
    while (again.length < claims.length) {
      const some = claims.slice(again.length, again.length + REPEATED_TOGETHER);
      again.push(...(await Promise.all(some.map((claim) => this.#next("with claims", { claim })))));
    }
    expect(again, "repeated claims").toEqual([...this.#claimed.values()]);
    for (const [key, numbers] of [
      ["with claims", again],
      ["in a session", this.#inSession],
    ] as const) {
      const sorted = [...numbers, await this.#next(key)].map(Number).sort((a, b) => a - b);
      expect(sorted, `the numbers granted ${key}`).toEqual([...sorted.keys()]);
    }
  }

  close(): Promise<void> {
    return this.#client.close();
  }

  async #next(key: string, options?: { readonly claim: string }): Promise<bigint> {
    return (await this.#client.getSeq(key, 1, options)).start;
  }

  async #repeat(call: () => Promise<void>): Promise<void> {
    do {
      await call();
      await delay(THINK_MS);
    } while (!this.#isStopping);
  }
}
