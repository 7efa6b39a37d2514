/**
 * Callers who ask one node each, whoever leads, on connections that stay open. So a leader that
 * stood still wakes up with requests in its sockets that were made after its successor had
 * answered: clients that follow the leader hardly ever do that.
 */
import { setTimeout as delay } from "node:timers/promises";
import { status } from "@grpc/grpc-js";
import { epochFromParts } from "../../../src/base/epoch.ts";
import { packTimestamp } from "../../../src/oracle/rules/timestamp.ts";
import { Seen } from "./client-history.ts";
import { type Answer, Stubs, timesOf } from "./stubs.ts";

/** A request that waits longer is given up, and the next one is newer. */
const DEADLINE_MS = 200;
const PAUSE_MS = 10;

export class DirectCallers {
  readonly #seen = new Seen();
  readonly #callers: Promise<unknown>;
  #isOver = false;

  constructor(endpoints: readonly string[]) {
    this.#callers = Promise.all(endpoints.map((endpoint) => this.#call(endpoint)));
  }

  /** What they were told. */
  async stop(): Promise<Seen> {
    this.#isOver = true;
    await this.#callers;
    return this.#seen;
  }

  async #call(endpoint: string): Promise<void> {
    let stubs = new Stubs(endpoint);
    while (!this.#isOver) {
      const answers = await Promise.all([this.#getTs(stubs), this.#getFrontier(stubs)]);
      if (answers.some((answer) => !answer.ok && answer.error.code === status.UNAVAILABLE)) {
        stubs.close(); // a channel that was refused takes its time to try again
        stubs = new Stubs(endpoint);
      }
      await delay(PAUSE_MS);
    }
    stubs.close();
  }

  async #getTs(stubs: Stubs): Promise<Answer<unknown>> {
    const answer = await stubs.ask(stubs.tso, stubs.tso.getTs, { count: 1 }, DEADLINE_MS);
    if (answer.ok) {
      const { physicalMs, logicalStart, epochHi, epochLo } = answer.value;
      const first = packTimestamp({ physicalMs: Number(physicalMs), logical: logicalStart });
      this.#seen.timestamps.push({
        first,
        count: 1,
        epoch: epochFromParts(epochHi, epochLo),
        ...timesOf(answer),
      });
    }
    return answer;
  }

  async #getFrontier(stubs: Stubs): Promise<Answer<unknown>> {
    const answer = await stubs.ask(stubs.tso, stubs.tso.getSafeFrontier, {}, DEADLINE_MS);
    const epoch = answer.ok ? epochFromParts(answer.value.epochHi, answer.value.epochLo) : 0n;
    if (answer.ok && epoch > 0n) {
      this.#seen.frontiers.push({
        frontierMs: answer.value.frontierPhysicalMs,
        atMs: BigInt(Date.now()),
        epoch,
        ...timesOf(answer),
      }); // zeros: it does not lead
    }
    return answer;
  }
}
