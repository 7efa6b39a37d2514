/**
 * Callers that each keep a connection to one node, whether or not it leads. A paused leader
 * therefore resumes with requests in its sockets that were sent after its successor had answered.
 * Clients that follow the leader rarely cause this case.
 */
import { setTimeout as delay } from "node:timers/promises";
import { status } from "@grpc/grpc-js";
import { epochFromParts } from "../../../src/lib/base/epoch.ts";
import { packTimestamp } from "../../../src/oracle/rules/timestamp.ts";
import { Seen } from "./client-history.ts";
import { type Answer, Stubs, timesOf } from "./stubs.ts";

/** A request is abandoned after this time, so that a paused node keeps receiving newer ones. */
const DEADLINE_MS = 200;
const PAUSE_MS = 10;

export class DirectCallers {
  readonly #stubs = new Map<string, Stubs>();
  readonly #seen = new Seen();
  readonly #callers: Promise<unknown>;
  #isOver = false;

  constructor(endpoints: readonly string[]) {
    this.#callers = Promise.all(endpoints.map((endpoint) => this.#call(endpoint)));
  }

  /** Makes an additional request for a timestamp now, and returns whether it was granted. */
  async ask(endpoint: string): Promise<boolean> {
    const stubs = this.#stubs.get(endpoint);
    return stubs !== undefined && (await this.#getTs(stubs)).ok;
  }

  /** Stops the callers, and returns their history. */
  async stop(): Promise<Seen> {
    this.#isOver = true;
    await this.#callers;
    return this.#seen;
  }

  async #call(endpoint: string): Promise<void> {
    let stubs = new Stubs(endpoint);
    while (!this.#isOver) {
      const answers = await Promise.all([
        this.#getTs(stubs),
        this.#getFrontier(stubs),
        // Without an invalid request, a healthy leader may never reach `server/before-refusal`.
        stubs.ask(stubs.tso, stubs.tso.getTs, { count: 0 }, DEADLINE_MS),
      ]);
      if (answers.some((answer) => !answer.ok && answer.error.code === status.UNAVAILABLE)) {
        stubs.close(); // A refused channel would back off before reconnecting.
        stubs = new Stubs(endpoint);
      }
      this.#stubs.set(endpoint, stubs);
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
      }); // A node that does not lead returns zeros.
    }
    return answer;
  }
}
