/** Three real processes whose leader is killed. */
import { expect, test, vi } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

// The example starts five processes, which takes ten times as long at a load average of 20.
vi.setConfig({ testTimeout: 300_000 });

test("paxos-piggyback: invoices and their numbers survive a kill together", async () => {
  const text = await exampleOutput("paxos-piggyback");
  const [, killed] = /node ([123]) is killed/.exec(text) ?? [];
  const [, successor] = /node ([123]) is the new leader/.exec(text) ?? [];
  const [, before = "", after = ""] = /(\d+) < (\d+)/.exec(text) ?? [];
  expect(BigInt(after)).toBeGreaterThan(BigInt(before));
  expect(killed).toBeDefined();
  expect(successor).toBeDefined();
  expect(successor).not.toBe(killed);
  expect(text.split("\n")).toEqual([
    expect.stringMatching(
      /^the oracle and an invoice ledger share a log on three processes; node [123] is the leader$/,
    ),
    "100 invoices are written concurrently, each in one entry with its number",
    "an invoice for eve is refused: eve is not a customer",
    "the next invoice has number 100: the refused invoice consumed no number",
    `node ${killed} is killed with SIGKILL while it writes 100 more invoices`,
    expect.stringMatching(
      /^invoices without a response are retried: \d+ were already written and keep their numbers$/,
    ),
    `node ${successor} is the new leader, and the next invoice has number 201`,
    `timestamps increase across the failover: ${before} < ${after}`,
    expect.stringMatching(
      `^node ${killed} has restarted, with [1-9]\\d* invoices from a snapshot and the rest from the log$`,
    ),
    "the ledger has 202 invoices, with the numbers 0 to 201",
    "missing or duplicate numbers: 0; distinct ledger states: 1",
    "",
  ]);
});
