/**
 * Compares a channel's window and queue with two lists, while proposals arrive, are answered and
 * are aborted at any moment.
 */
import { getEventListeners } from "node:events";
import { setImmediate as turnOver } from "node:timers/promises";
import * as fc from "fast-check";
import { expect } from "vitest";
import { type ChannelOptions, channel } from "../../../../src/envelope/channel.ts";
import { type Epoch, epoch } from "../../../../src/lib/base/epoch.ts";
import type { ProposalOutcome } from "../../../../src/log.ts";
import { ScriptedLog } from "../../../support/oracle/scripted-log.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

type Bounds = Readonly<Record<Exclude<keyof ChannelOptions, "maxReads">, number>>;
type Failure = Exclude<ProposalOutcome, { type: "applied" }>;

const anyBounds: fc.Arbitrary<Bounds> = fc.record({
  maxCommandBytes: fc.constant(6),
  windowEntries: fc.constantFrom(3, 3, 1),
  windowBytes: fc.constantFrom(8, 8, 4),
  maxWaiting: fc.constantFrom(4, 4, 4, 1, 0),
  maxWaitingBytes: fc.constantFrom(9, 9, 3, 99),
});
const anyFailure = fc.constantFrom<(Failure | undefined)[]>(
  undefined,
  undefined,
  undefined,
  { type: "not-applied", reason: "overloaded" },
  { type: "not-applied", reason: "superseded" },
  { type: "unknown", reason: "deadline" },
  { type: "unknown", reason: "snapshot" },
  { type: "unknown", reason: "closed" },
);

type Step =
  | { readonly type: "propose"; readonly bytes: number }
  /** The log answers its oldest entry. */
  | { readonly type: "answer"; readonly failure?: Failure | undefined }
  /** Aborts one of the last five proposals, because older ones have mostly settled. */
  | { readonly type: "abort"; readonly back: number };

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("propose" as const),
      bytes: fc.integer({ min: 1, max: 7 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ type: fc.constant("answer" as const), failure: anyFailure }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("abort" as const), back: fc.nat(4) }) },
);
const anySteps = fc.array(anyStep, { maxLength: 40, size: "max" });

const reached = new Reached();
const afterRuns = reached.require(100, [
  "not-applied aborted",
  "unknown aborted",
  "applied after its abort",
]);

property(
  "a channel proposes in order and within its window, and every proposal gets its outcome",
  fc.property(anyBounds, anySteps, async (bounds, steps) => {
    const log = new ScriptedLog();
    const tenant = channel(log, "tenant", bounds);
    const model = new TwoLists(bounds);
    const patience: AbortController[] = [];
    const told = new Map<number, string>();

    const take = async (step: Step): Promise<void> => {
      if (step.type === "propose") {
        const id = patience.length;
        const controller = new AbortController();
        patience.push(controller);
        model.propose({ id, bytes: step.bytes });
        const command = new Uint8Array(step.bytes).fill(id);
        void tenant
          .propose(command, { epoch: epochOf(id), signal: controller.signal })
          .then((outcome) =>
            told.set(
              id,
              outcome.type === "applied"
                ? `applied ${outcome.result[0]}`
                : `${outcome.type} ${outcome.reason}`,
            ),
          );
        command.fill(255); // The caller may reuse its buffer.
      } else if (step.type === "answer") {
        if (log.open === 0) return;
        model.answer(step.failure);
        await log.settle(step.failure);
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
    expect(log.proposed.map(({ options }) => options?.epoch)).toEqual(model.given.map(epochOf));
    for (const outcome of told.values()) reached.note(outcome);
    expect(told.size, "every caller gets an outcome").toBe(patience.length);
    for (const { signal } of patience) expect(getEventListeners(signal, "abort")).toEqual([]);
  }),
  { quickRuns: 100, coreRuns: 25, afterRuns },
);

property(
  "a barrier or a confirmation succeeds only through a read of the log that began after its call",
  fc.property(
    fc.integer({ min: 1, max: 4 }),
    fc.array(fc.constantFrom("read", "read", "succeed", "fail"), { maxLength: 20, size: "max" }),
    fc.constantFrom("barrier", "confirm"),
    async (maxReads, steps, kind) => {
      const log = new ScriptedLog();
      const tenant = channel(log, "tenant", { maxReads });
      const results: boolean[] = [];
      const successes: { readonly hasEvidence: boolean }[] = [];
      for (const step of steps) {
        const oldest = log.reads[results.length];
        if (step === "read") {
          const earlier = log.reads.length;
          const read =
            kind === "confirm"
              ? tenant.confirm(epoch(1n))
              : tenant.barrier().then(
                  () => true,
                  () => false,
                );
          void read.then((isConfirmed) => {
            if (isConfirmed) successes.push({ hasEvidence: results.includes(true, earlier) });
          });
        } else if (oldest !== undefined) {
          results.push(step === "succeed");
          if (step === "fail" && kind === "barrier") oldest.reject(new Error("no quorum"));
          else oldest.resolve(step === "succeed");
        }
        await turnOver();
      }
      expect(successes).toEqual(results.filter(Boolean).map(() => ({ hasEvidence: true })));
    },
  ),
  { quickRuns: 100, coreRuns: 10 },
);

function epochOf(id: number): Epoch | undefined {
  return id % 3 === 0 ? undefined : epoch(BigInt(id));
}

interface Proposal {
  readonly id: number;
  readonly bytes: number;
}

class TwoLists {
  readonly given: number[] = [];
  readonly told = new Map<number, string>();
  #inFlight: Proposal[] = [];
  #waiting: Proposal[] = [];
  readonly #bounds: Bounds;

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
  }

  propose(proposal: Proposal): void {
    const { maxCommandBytes, maxWaiting, maxWaitingBytes } = this.#bounds;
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

  answer(failure: Failure | undefined): void {
    const [{ id } = { id: -1 }] = this.#inFlight.splice(0, 1);
    const outcome = failure === undefined ? `applied ${id}` : `${failure.type} ${failure.reason}`;
    if (!this.told.has(id)) this.told.set(id, outcome);
    else if (failure === undefined) reached.note("applied after its abort");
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
    const { windowEntries, windowBytes } = this.#bounds;
    return (
      this.#inFlight.length === 0 ||
      (this.#inFlight.length < windowEntries && sum(this.#inFlight) + bytes <= windowBytes)
    );
  }
}

function sum(proposals: readonly Proposal[]): number {
  return proposals.reduce((total, { bytes }) => total + bytes, 0);
}
