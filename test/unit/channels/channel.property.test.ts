/**
 * Compares a channel's window and queue with two lists, while proposals arrive, are answered and
 * are aborted at any moment.
 */
import { getEventListeners } from "node:events";
import { setImmediate as turnOver } from "node:timers/promises";
import fc from "fast-check";
import { expect } from "vitest";
import { type ChannelOptions, channel } from "../../../src/channels/channel.ts";
import { ScriptedLog } from "../../support/oracle/scripted-log.ts";
import { property } from "../../support/property.ts";

const BOUNDS = {
  maxCommandBytes: 6,
  windowEntries: 3,
  windowBytes: 8,
  maxWaiting: 4,
  maxWaitingBytes: 9,
} as const satisfies ChannelOptions;

type Step =
  | { readonly type: "propose"; readonly bytes: number }
  /** The log answers its oldest entry. */
  | { readonly type: "answer" }
  /** One of the last five, because older ones are mostly settled. */
  | { readonly type: "abort"; readonly back: number };

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("propose" as const),
      bytes: fc.integer({ min: 1, max: 7 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("answer" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("abort" as const), back: fc.nat(4) }) },
);

property(
  "a channel proposes in order and within its window, and every proposal gets its outcome",
  fc.asyncProperty(fc.array(anyStep, { maxLength: 40, size: "max" }), async (steps) => {
    const log = new ScriptedLog();
    const tenant = channel(log, "tenant", BOUNDS);
    const model = new TwoLists();
    const patience: AbortController[] = [];
    const told = new Map<number, string>();

    const take = async (step: Step): Promise<void> => {
      if (step.type === "propose") {
        const id = patience.length;
        const controller = new AbortController();
        patience.push(controller);
        model.propose({ id, bytes: step.bytes });
        void tenant
          .propose(new Uint8Array(step.bytes).fill(id), { signal: controller.signal })
          .then((outcome) =>
            told.set(
              id,
              outcome.type === "applied"
                ? `applied ${outcome.result[0]}`
                : `${outcome.type} ${outcome.reason}`,
            ),
          );
      } else if (step.type === "answer") {
        if (log.open === 0) return;
        model.answer();
        await log.settle();
      } else if (patience.length > step.back) {
        const id = patience.length - 1 - step.back;
        model.abort(id);
        patience[id]?.abort();
      }
      await turnOver();
      expect(log.proposed.map(({ parts }) => parts[0]?.command[0])).toEqual(model.given);
      expect(told).toEqual(model.told);
    };
    for (const step of steps) await take(step);
    while (log.open > 0) await take({ type: "answer" });
    expect(told.size, "every caller gets an outcome").toBe(patience.length);
    for (const { signal } of patience) expect(getEventListeners(signal, "abort")).toEqual([]);
  }),
);

interface Proposal {
  readonly id: number;
  readonly bytes: number;
}

class TwoLists {
  readonly given: number[] = [];
  readonly told = new Map<number, string>();
  #inFlight: Proposal[] = [];
  #waiting: Proposal[] = [];

  propose(proposal: Proposal): void {
    const { maxCommandBytes, maxWaiting, maxWaitingBytes } = BOUNDS;
    const isLong =
      this.#waiting.length > 0 && sum(this.#waiting) + proposal.bytes > maxWaitingBytes;
    if (proposal.bytes > maxCommandBytes) {
      this.told.set(proposal.id, "not-applied too-large");
    } else if (
      (this.#waiting.length > 0 || !this.#fits(proposal)) &&
      (this.#waiting.length >= maxWaiting || isLong)
    ) {
      this.told.set(proposal.id, "not-applied overloaded");
    } else {
      this.#waiting.push(proposal);
    }
    this.#give();
  }

  answer(): void {
    const [{ id } = { id: -1 }] = this.#inFlight.splice(0, 1);
    if (!this.told.has(id)) this.told.set(id, `applied ${id}`);
    this.#give();
  }

  abort(id: number): void {
    if (this.told.has(id)) return;
    const waits = this.#waiting.some((proposal) => proposal.id === id);
    this.told.set(id, waits ? "not-applied aborted" : "unknown aborted");
    this.#waiting = this.#waiting.filter((proposal) => proposal.id !== id);
    this.#give();
  }

  #give(): void {
    for (
      let [next] = this.#waiting;
      next !== undefined && this.#fits(next);
      [next] = this.#waiting
    ) {
      this.#waiting.shift();
      this.#inFlight.push(next);
      this.given.push(next.id);
    }
  }

  #fits({ bytes }: Proposal): boolean {
    const { windowEntries, windowBytes } = BOUNDS;
    return (
      this.#inFlight.length === 0 ||
      (this.#inFlight.length < windowEntries && sum(this.#inFlight) + bytes <= windowBytes)
    );
  }
}

function sum(proposals: readonly Proposal[]): number {
  return proposals.reduce((total, { bytes }) => total + bytes, 0);
}
