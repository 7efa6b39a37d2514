/** A node's calls and the leader's queue. Each outcome is compared with what the node has sent. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { PendingCalls } from "../../../src/app/calls/calls.ts";
import type { Offer } from "../../../src/app/calls/offer.ts";
import { OfferQueue } from "../../../src/app/leader/offer-queue.ts";
import { runOffers } from "../../../src/app/leader/round-steps.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { decodeValue } from "../../../src/machine/encoding/values.ts";
import type { Call } from "../../../src/machine/entries.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { encodeOrder, Journal } from "../../support/app/journal.ts";
import { kind } from "../../support/app-run.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

/** The guarantees promise that no call starts later than this after its last copy has arrived. */
const START_MS_MAX = 30_000;

const reached = new Reached();
const afterRuns = reached.require(60, [
  "returned",
  "refused",
  "unknown",
  "unsent",
  "expired",
  "a split batch",
  "run after its signal",
  "run after its deadline",
  "run after the close",
]);

const duration = fc.constantFrom(0, 0, 0, 20, 60, 300, 1_100, START_MS_MAX - 100, START_MS_MAX + 1);
const order = fc.record({
  ending: fc.constantFrom("return", "return", "return", "refuse"),
  deadlineMs: fc.constantFrom(50, 1_000, 10_000, 3_600_000, 3_600_000),
});
const step = fc.oneof(
  kind(6, "call", { orders: fc.array(order, { minLength: 1, maxLength: 4 }) }),
  kind(2, "abort", { age: fc.nat(4) }),
  kind(2, "pass", { ms: duration }),
  kind(4, "round", { delayMs: duration, isCollected: fc.boolean(), isShort: fc.boolean() }),
  kind(2, "leader change", { keepsQueue: fc.boolean() }),
  kind(1, "acknowledge", {}),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

/** What happens to a batch. A number is its time in transit, in ms. */
type Fate = number | "lost" | "no leader";
const fate = fc.constantFrom<Fate>(0, 0, 0, 40, 700, "lost", "no leader", "no leader");

interface Tracked {
  readonly deadlineMs: number;
  readonly abort: AbortController;
  isSent: boolean;
  /** The latest time at which the leader may start the call. */
  startsBy: number;
  abandonedBy?: "its signal" | "its deadline" | "the close";
  outcome?: "returned" | "refused" | "unknown" | "unsent";
}

class Run {
  readonly timers = new IdleTimers();
  readonly #journal = new Journal();
  readonly #queue = new OfferQueue();
  readonly #tracked: Tracked[] = [];
  readonly #violations: unknown[] = [];
  readonly #calls: PendingCalls;
  readonly #fates: Fate[];
  #isClosed = false;

  constructor(fates: readonly Fate[], batchBytes: number) {
    this.#fates = [...fates];
    this.#calls = new PendingCalls({
      machine: this.#journal.machine,
      timers: this.timers,
      session: { disk: "d", boot: 2, nonce: 1 },
      batchBytes,
      send: (offer) => this.#send(offer),
      toError: (_, { code, detail }) => new OracleError(code, detail),
      onFault: (error) => this.#violations.push(error),
    });
    // The previous process on this disk has left a result, which answers no call of this one.
    const fork = this.#journal.createFork({ timestamp: 1n });
    const input = encodeOrder({ id: -1, ending: "return", counts: [1], resultBytes: 0 });
    const calls = [{ serial: 1, command: "append", input }];
    fork.run({ session: { disk: "d", boot: 1, nonce: 0 }, waitingFrom: 1, after: 0, calls });
    this.#journal.commit(fork.finish());
  }

  async take(step: Step): Promise<void> {
    switch (step.type) {
      case "call":
        for (const each of step.orders) void this.#call(each.ending, each.deadlineMs);
        return this.#pass(0);
      case "abort":
        return this.#tracked.at(-1 - step.age)?.abort.abort();
      case "pass":
        return this.#pass(step.ms);
      case "round":
        await this.#runRound(step.delayMs, step.isShort);
        if (step.isCollected) this.#calls.collect();
        return;
      case "leader change":
        if (!step.keepsQueue) this.#queue.clear();
        return this.#calls.onLeaderChange();
      case "acknowledge":
        return this.#calls.acknowledgeResults();
    }
  }

  async finish(closes: boolean): Promise<void> {
    this.#isClosed = closes;
    if (closes) this.#calls.fail(new OracleError("TSO_CLOSED", "the node was closed"));
    this.#fates.length = 0;
    for (let round = 0; round < 5; round++) {
      await this.#pass(3_000);
      await this.#runRound(0);
      this.#calls.collect();
    }
    expect(this.#violations).toEqual([]);
    expect(this.#calls.size, "every call ends once the network works").toBe(0);
    const ids = this.#journal
      .readRows()
      .slice(1)
      .map(({ id }) => id);
    expect(ids, "calls take effect once, in call order").toEqual(
      [...new Set(ids)].sort((a, b) => a - b),
    );
    for (const id of ids) expect(this.#tracked[id]?.outcome).toMatch(/returned|unknown/);
  }

  async #call(ending: "return" | "refuse", deadlineMs: number): Promise<void> {
    const abort = new AbortController();
    const call: Tracked = { deadlineMs, abort, isSent: false, startsBy: -1 };
    const id = this.#tracked.push(call) - 1;
    const input = encodeOrder({ id, ending, counts: [1], resultBytes: 0 });
    const limits = { deadlineMs, signal: abort.signal };
    try {
      const { position } = Object(await this.#calls.call({ command: "append", input }, limits));
      call.outcome = "returned";
      if (this.#journal.readRows()[position]?.id !== id) {
        this.#violations.push(`call ${id} returned the result of another`);
      }
    } catch (error) {
      const { code } = Object(error);
      if (code === "TSO_COMMAND_REFUSED" && ending === "refuse") call.outcome = "refused";
      else call.outcome = code === "TSO_OUTCOME_UNKNOWN" ? "unknown" : "unsent";
      if (call.outcome === "unknown") {
        const limit = abort.signal.aborted ? "its signal" : "its deadline";
        call.abandonedBy = this.#isClosed ? "the close" : limit;
      }
      if (call.isSent === (call.outcome === "unsent")) {
        this.#violations.push(`call ${id} was ${call.isSent ? "sent" : "not sent"}: ${error}`);
      }
    }
    reached.note(call.outcome);
  }

  #send(offer: Offer): boolean {
    const fate = this.#fates.shift() ?? 0;
    if (fate === "no leader") return false;
    const calls = offer.batch.calls.map((call) => this.#find(call));
    for (const call of calls) {
      if (call.outcome !== undefined) this.#violations.push("a call was sent after it had ended");
      call.isSent = true;
    }
    if (fate === "lost") return true;
    this.timers.after(fate, () => {
      const longestMs = Math.max(...calls.map(({ deadlineMs }) => deadlineMs));
      const startsBy = this.timers.now() + Math.min(longestMs, START_MS_MAX);
      for (const call of calls) call.startsBy = Math.max(call.startsBy, startsBy);
      this.#queue.add(offer, this.timers.now());
    });
    return true;
  }

  /**
   * @param delayMs the time between the selection of the offers and their run
   * @param isShort whether the round reaches its time limit with its first call
   */
  async #runRound(delayMs: number, isShort = false): Promise<void> {
    const offers = this.#queue.select(this.timers.now());
    await this.#pass(delayMs);
    const now = this.timers.now();
    const isExpired = (call: Call) => now > this.#find(call).startsBy;
    if (offers.some(({ batch }) => batch.calls.some(isExpired))) reached.note("expired");
    const fork = this.#journal.createFork({
      timestamp: BigInt(1_000 * this.#journal.machine.state.revision),
      isLate: () => isShort,
      enter: (call) => {
        const { abandonedBy } = this.#find(call);
        if (abandonedBy !== undefined) reached.note(`run after ${abandonedBy}`);
        if (isShort && offers.some(({ batch }) => batch.calls.slice(0, -1).includes(call))) {
          reached.note("a split batch");
        }
        if (isExpired(call)) this.#violations.push(`serial ${call.serial} started too late`);
        return undefined;
      },
    });
    this.#queue.remove(runOffers(fork, offers, now));
    this.#journal.commit(fork.finish());
  }

  /** Skips all but the end of a long wait, as if the process had been suspended. */
  #pass(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.timers.after(ms, () => this.timers.after(0, resolve));
      this.timers.skip(Math.max(0, ms - 300));
    });
  }

  #find({ input }: Call): Tracked {
    return this.#tracked[Object(decodeValue(input)).id] ?? expect.unreachable();
  }
}

property(
  "a node reports an unknown outcome only for a sent call, and no abandoned call starts late",
  fc.property(
    fc.noBias(
      fc.record({
        steps: fc.array(step, { maxLength: 25, size: "max" }),
        fates: fc.array(fate, { maxLength: 50, size: "max" }),
        batchBytes: fc.constantFrom(1, 80, 512 * 1024),
        closes: fc.boolean(),
      }),
    ),
    async ({ steps, fates, batchBytes, closes }) => {
      const run = new Run(fates, batchBytes);
      try {
        for (const each of steps) await run.take(each);
        await run.finish(closes);
      } finally {
        run.timers.freeze();
      }
    },
  ),
  { runs: 100, quickRuns: 100, afterRuns },
);
