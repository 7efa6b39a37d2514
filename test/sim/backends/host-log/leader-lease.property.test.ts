/** Faults that begin during the callbacks of an embedded consumer, on otherwise idle nodes. */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { Change } from "../../../../src/app/index.ts";
import { ledger } from "../../../support/host-log/defined-ledger.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";
import { property } from "../../../support/property.ts";

const POLL_MS = 100;
/**
 * "An embedded consumer runs on one node at a time" gives a paused callback this much more time.
 */
const GRACE_MS = 1_000;
const QUICK_RUNS = 24;

const anyAttempt = fc.record({
  /** A stall cuts every node off, so the leader usually keeps its role. */
  fault: fc.constantFrom(
    "stall",
    "stall",
    "stall",
    "cut",
    "hold reads",
    "pause",
    "pause and cut",
    "pause and cut",
    "close",
  ),
  /** The duration of the fault, in election timeouts. */
  timeouts: fc.constantFrom(0.4, 1.05, 1.05, 2),
  /** The longest duration exceeds the time after which a node abandons a callback. */
  ms: fc.constantFrom(0, 1_200, 6_000, 6_000),
  atAbort: fc.constantFrom("throws", "continues", "continues"),
  fails: fc.constantFrom(false, false, true),
});

const anyPlan = fc.record({
  seed: fc.nat(),
  nodes: fc.constantFrom(1, 2, 2),
  electionTimeoutMs: fc.constantFrom(500, 1_000),
  deadlineMs: fc.constantFrom(900, 10_000, 10_000),
  rebuilds: fc.constantFrom(false, false, false, true),
  /** The behaviour of the first callbacks. Later ones succeed immediately. */
  attempts: fc.array(anyAttempt, { minLength: 2, maxLength: 3 }),
});
type Plan = typeof anyPlan extends fc.Arbitrary<infer T> ? T : never;
type Attempt = Plan["attempts"][number];
type Pod = Awaited<ReturnType<typeof startPod>>;

interface Callback {
  readonly pod: Pod;
  readonly epoch: bigint | undefined;
  readonly signal: AbortSignal;
  /** The latest end of the lease that its node has reported. */
  leaseEndsAt: number;
}

const reached = { outlastedStalls: 0, successors: 0 };

property(
  "the callbacks of a consumer stay within the leader lease during faults, and miss no change",
  fc.property(fc.noBias(anyPlan), async (plan) => {
    using hosts = new Hosts({ seed: plan.seed, isConsecutive: true });
    await new Run(hosts, plan).perform();
  }),
  {
    runs: 30,
    quickRuns: QUICK_RUNS,
    afterRuns(numRuns) {
      if (numRuns < QUICK_RUNS) return;
      expect(reached.outlastedStalls).toBeGreaterThan(0);
      expect(reached.successors).toBeGreaterThan(0);
    },
  },
);

class Run {
  readonly #hosts: Hosts;
  readonly #plan: Plan;
  readonly #attempts: Attempt[];
  readonly #pods: Pod[] = [];
  readonly #running = new Set<Callback>();
  /** A consumer retries a callback that throws, so the checks report here. */
  readonly #violations = new Set<string>();
  #handledThrough = 0;

  constructor(hosts: Hosts, plan: Plan) {
    this.#hosts = hosts;
    this.#plan = plan;
    this.#attempts = [...plan.attempts];
  }

  async perform(): Promise<void> {
    const { nodes, attempts, rebuilds } = this.#plan;
    const pods: Pod[] = [];
    while (pods.length < nodes) {
      pods.push(await startPod(this.#hosts, this.#plan, pods.length === 0));
    }
    const { machines } = pods[0]?.app ?? expect.fail();
    // The last change has no fault, so it shows how a node continues after the others.
    const count = attempts.length + 1;
    await Promise.all(Array.from({ length: count }, (_, at) => machines.ledger.issue(`${at}`)));
    for (const pod of pods) this.#consume(pod, rebuilds ? count : undefined);
    const isBusy = () => this.#handledThrough < count || this.#running.size > 0;
    for (let passed = 0; passed < 90_000 && isBusy(); passed += POLL_MS) {
      await this.#hosts.pass(POLL_MS);
    }
    expect([...this.#violations]).toEqual([]);
    expect(this.#handledThrough, "the last change that was handled").toBe(count);
  }

  /** @param rebuildsThrough the last number in a scan, if the consumer begins with a rebuild */
  #consume(pod: Pod, rebuildsThrough: number | undefined): void {
    const complete = async (number: number, signal: AbortSignal) => {
      await this.#runCallback(pod, signal);
      this.#handledThrough = Math.max(this.#handledThrough, number);
    };
    const handle = ({ numbers }: Pick<Change, "numbers">, { signal }: { signal: AbortSignal }) => {
      const number = Number(numbers[0]?.start);
      if (number > this.#handledThrough + 1) this.#violations.add("a change was skipped");
      return complete(number, signal);
    };
    this.#pods.push(pod);
    pod.app.consume(
      "ledger",
      "copy",
      handle,
      rebuildsThrough === undefined
        ? { from: "start" }
        : { rebuild: (_, { signal }) => complete(rebuildsThrough, signal) },
    );
    pod.app.done
      .then(async () => this.#consume(await startPod(this.#hosts, this.#plan), rebuildsThrough))
      .catch((error) => this.#violations.add(String(error)));
  }

  async #runCallback(pod: Pod, signal: AbortSignal): Promise<void> {
    const leaseEndsAt = this.#hosts.timers.now() + pod.log.remainingLeaseMs();
    const callback = { pod, signal, epoch: pod.log.status().epoch, leaseEndsAt };
    this.#checkStart(callback);
    const attempt = this.#attempts.shift();
    if (attempt === undefined) return;
    this.#running.add(callback);
    this.#inject(pod, attempt);
    await this.#work(callback, attempt).finally(() => this.#running.delete(callback));
    if (signal.aborted && pod.log.status().epoch === callback.epoch) reached.outlastedStalls += 1;
    if (attempt.fails) throw new Error("the copy is unavailable");
  }

  #checkStart({ pod, epoch, leaseEndsAt }: Callback): void {
    const now = this.#hosts.timers.now();
    if (pod !== this.#pods[0]) reached.successors += 1;
    if (leaseEndsAt <= now) this.#violations.add("a callback began without a lease");
    for (const other of this.#running) {
      if (other.epoch === epoch) this.#violations.add("a leader overtook its own callback");
      if (other.pod !== pod && now < other.leaseEndsAt) {
        this.#violations.add("a successor began within the lease of a running callback");
      }
      if (!other.signal.aborted && now > other.pod.graceEndsAt) {
        this.#violations.add("a callback began before the previous one was aborted");
      }
    }
  }

  async #work(callback: Callback, { ms, atAbort }: Attempt): Promise<void> {
    const { pod, signal } = callback;
    const { timers } = pod.process;
    const endsAt = timers.now() + ms;
    do {
      await new Promise<void>((resolve) => timers.after(POLL_MS, resolve));
      const leaseMs = pod.log.remainingLeaseMs();
      if (leaseMs > 0) callback.leaseEndsAt = timers.now() + leaseMs;
      const abortedBy = Math.max(callback.leaseEndsAt, pod.graceEndsAt) + POLL_MS;
      if (!signal.aborted && timers.now() > abortedBy) {
        this.#violations.add("a callback was not aborted at the end of its lease");
      }
      if (atAbort === "throws") signal.throwIfAborted();
    } while (timers.now() < endsAt);
  }

  #inject(pod: Pod, { fault, timeouts }: Attempt): void {
    const { process } = pod;
    const ms = timeouts * this.#plan.electionTimeoutMs;
    if (fault === "stall") for (const each of this.#pods) each.process.cut(ms);
    if (fault === "cut") process.cut(ms);
    if (fault === "hold reads") process.holdReads(ms);
    if (fault === "close") pod.close();
    if (fault === "pause and cut") process.cut(ms + 2 * GRACE_MS);
    if (fault === "pause" || fault === "pause and cut") {
      process.pause(ms);
      pod.graceEndsAt = process.timers.now() + ms + GRACE_MS + POLL_MS;
    }
  }
}

async function startPod(hosts: Hosts, { electionTimeoutMs, deadlineMs }: Plan, init = false) {
  const process = new FaultyProcess(hosts);
  const options = { electionTimeoutMs, deadlineMs, init, backend: process };
  const { log, app } = await hosts.startEmbedded({ ledger }, options, process);
  // A call of `close()` from within a callback would not wait for that callback.
  const closing = Promise.withResolvers<void>();
  void closing.promise.then(() => app.close());
  return { log, app, process, close: closing.resolve, graceEndsAt: 0 };
}
