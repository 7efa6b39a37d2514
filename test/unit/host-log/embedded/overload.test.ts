import { expect, test } from "vitest";
import { countTo, ledger, Pods } from "./pods.ts";

const SLOW_APPEND_MS = 200;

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
