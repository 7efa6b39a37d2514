import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { countTo, ledger, Pods } from "./pods.ts";

const SLOW_APPEND_MS = 200;

/** Counts the answers of calls, and their errors by code. */
class Outcomes {
  readonly counts: Record<string, number> = {};
  readonly #calls: Promise<void>[] = [];

  add(call: Promise<unknown>): void {
    const outcome = call.then(
      () => "answered",
      ({ code }) => String(code),
    );
    this.#calls.push(
      outcome.then((name) => {
        this.counts[name] = (this.counts[name] ?? 0) + 1;
      }),
    );
  }

  async settle(): Promise<Record<string, number>> {
    await Promise.all(this.#calls);
    return this.counts;
  }
}

test("a burst of 2,000 small calls succeeds on a slow log", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { machines } = await pods.start({ ledger });
  pods.appendMs = SLOW_APPEND_MS;
  const results = countTo(2_000).map(() => machines.ledger.issue("x".repeat(1_000)));
  expect(await Promise.all(results)).toEqual(countTo(2_000));
});

test("under sustained overload, answers continue, and no number goes to an expired call", async () => {
  using pods = new Pods();
  const leader = await pods.start({ ledger });
  const { machines } = await pods.start({ ledger });
  pods.appendMs = SLOW_APPEND_MS;
  const input = "x".repeat(16_000);
  const numbers: number[] = [];
  const codes = new Set<string>();
  const calls = [];
  for (let period = 0; period < 10; period++) {
    const before = numbers.length;
    // The node receives 4 MB of inputs a second, and can append about half of that.
    for (let step = 0; step < 20; step++) {
      for (const _ of countTo(25)) {
        const call = machines.ledger.issue(input);
        calls.push(
          call.then(
            (number) => numbers.push(number),
            ({ code }) => codes.add(code),
          ),
        );
      }
      await pods.pass(100);
    }
    expect(numbers.length - before, `answers in period ${period}`).toBeGreaterThan(50);
  }
  await Promise.all(calls);
  expect([...codes]).toEqual(["TSO_OVERLOADED"]);
  expect(numbers).toEqual(countTo(await leader.read((views) => views.ledger.invoices.size)));
});

test("answers continue when short calls of several nodes have large effects", async () => {
  using pods = new Pods();
  const large = defineMachine({
    state: {},
    commands: { issue: (_, length: number, tx) => `${tx.nextNumber("invoices")}`.padEnd(length) },
  });
  const leader = await pods.start({ large });
  const nodes = [leader, await pods.start({ large })];
  pods.appendMs = 500;
  // The nodes receive 400 calls a second, and the log takes the results of about 100.
  const runFor = async (ms: number) => {
    const outcomes = new Outcomes();
    for (const _ of countTo(ms / 200)) {
      for (const { machines } of nodes) {
        for (const _ of countTo(40)) outcomes.add(machines.large.issue(8_000));
      }
      await pods.pass(200);
    }
    return outcomes;
  };
  await runFor(20_000);
  const sustained = await (await runFor(40_000)).settle();
  expect(Object.keys(sustained).sort()).toEqual(["TSO_OVERLOADED", "answered"]);
  expect(sustained["answered"]).toBeGreaterThan(3_000);

  // Once the queue has emptied, a burst is admitted again.
  const burst = new Outcomes();
  for (const _ of countTo(1_000)) burst.add(leader.machines.large.issue(1));
  expect(await burst.settle()).toEqual({ answered: 1_000 });
});

test("a busy service has no call refused once it has recovered from an outage", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { machines } = await pods.start({ ledger });
  await machines.ledger.issue("first");
  const during = new Outcomes();
  const after = new Outcomes();
  // The calls overlap, so that about 200 are always waiting.
  for (let ms = 0; ms < 9_000; ms += 50) {
    pods.appendMs = Math.max(SLOW_APPEND_MS, 2_500 - ms);
    const outcomes = ms < 6_000 ? during : after;
    for (const _ of countTo(20)) outcomes.add(machines.ledger.issue("a", { deadlineMs: 2_500 }));
    await pods.pass(50);
  }
  expect(await during.settle()).toHaveProperty("TSO_OUTCOME_UNKNOWN");
  expect(await after.settle()).toEqual({ answered: 1_200 });
});

test("a caller whose short deadline expires gets no other caller refused", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { machines } = await pods.start({ ledger });
  pods.appendMs = SLOW_APPEND_MS;
  const patient = new Outcomes();
  const impatient = new Outcomes();
  for (const step of countTo(60)) {
    const count = step === 40 ? 1_000 : 5;
    for (const _ of countTo(count)) patient.add(machines.ledger.issue("a"));
    impatient.add(machines.ledger.issue("a", { deadlineMs: 500 }));
    await pods.pass(50);
  }
  expect(await patient.settle()).toEqual({ answered: 1_295 });
  expect(await impatient.settle()).toHaveProperty("TSO_OUTCOME_UNKNOWN");
});

test.each([
  ["slow appends take over half the deadline", { appendMs: 200, deadlineMs: 750, stallMs: 0 }],
  ["the log stalls for 6 seconds", { appendMs: 50, deadlineMs: 10_000, stallMs: 6_000 }],
])("no call is refused while all can be answered in time: %s", async (_, load) => {
  const { appendMs, deadlineMs, stallMs } = load;
  using pods = new Pods();
  await pods.start({ ledger });
  const { machines } = await pods.start({ ledger });
  await machines.ledger.issue("first");
  const callsPerStep = stallMs === 0 ? 35 : 10;
  const steps = (stallMs + 3_000) / 50;
  const outcomes = new Outcomes();
  for (let step = 0; step < steps; step++) {
    pods.appendMs = Math.max(appendMs, stallMs - 50 * step);
    for (const _ of countTo(callsPerStep)) outcomes.add(machines.ledger.issue("a", { deadlineMs }));
    await pods.pass(50);
  }
  expect(await outcomes.settle()).toEqual({ answered: steps * callsPerStep });
});

test("a consumer begins while commands are being refused", async () => {
  using pods = new Pods();
  const { machines, consume } = await pods.start({ ledger });
  await machines.ledger.issue("first");
  pods.appendMs = SLOW_APPEND_MS;
  let isLoaded = true;
  const callers = countTo(2_048).map(async () => {
    // The consumer's calls count towards the bound, so a caller can be refused too.
    while (isLoaded) await machines.ledger.issue("a").catch(() => pods.pass(1));
  });
  await expect(machines.ledger.issue("refused")).rejects.toThrow(/TSO_OVERLOADED.*2048/);
  let published = 0;
  consume("ledger", "publisher", () => published++, { from: "start" });
  await pods.pass(2_000);
  expect(published).toBeGreaterThan(0);
  isLoaded = false;
  await Promise.all(callers);
});

test("only one record of messages waits for a slow log", async () => {
  using pods = new Pods();
  await pods.start({ ledger });
  const { log } = await pods.start({ ledger }, { maxEntryBytes: 4 * 1024 * 1024 });
  pods.appendMs = 900;
  const fill = () => countTo(20).filter(() => log.relay.send(new Uint8Array(100_000))).length;
  const accepted = [];
  for (const _ of countTo(3)) {
    accepted.push(fill());
    await pods.pass(100);
  }
  // One record is in flight, and one waits.
  expect(accepted).toEqual([5, 5, 0]);
  await pods.pass(3_000);
  expect(pods.records.filter(({ body }) => body.type === "messages")).toHaveLength(2);
});
