/** The two examples that kill the leader of three processes. */
import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

test("paxos-standalone: callers go on while a leader is killed, and while the next one is stopped", async () => {
  const text = await exampleOutput("paxos-standalone");
  const [first, second, third] = [
    ...text.matchAll(/^ {2}node ([123]) leads; the longest wait for a timestamp was \d+ ms$/gm),
  ].map(([, id]) => id);
  expect(second).not.toBe(first);
  expect(third).not.toBe(second);
  const lines = text.split("\n").filter((line) => !line.startsWith("  "));
  expect(lines).toEqual([
    "three processes of `tsoracle serve paxos`, and 20 callers:",
    `node ${first} is killed with SIGKILL:`,
    `node ${first} is back. Node ${second} gets SIGTERM, hands over to another node and exits with 0:`,
    expect.stringMatching(/^\d{4,} timestamps: each caller saw them rise$/),
    expect.stringMatching(
      /^order numbers 0 to \d{4,}: 0 duplicates, \d+ missing; \d+ requests had an unknown outcome$/,
    ),
    "",
  ]);
});

test("paxos-piggyback: invoices and their numbers survive a kill together", async () => {
  const text = await exampleOutput("paxos-piggyback");
  const [, killed] = /node ([123]) is killed/.exec(text) ?? [];
  const [, successor] = /node ([123]) leads now/.exec(text) ?? [];
  expect(killed).toBeDefined();
  expect(successor).toBeDefined();
  expect(successor).not.toBe(killed);
  expect(text.split("\n")).toEqual([
    expect.stringMatching(
      /^three processes share a log, and node [123] leads. The oracle and a ledger of invoices use the log$/,
    ),
    "100 invoices are written at the same time, each in one entry with its number",
    "an invoice for eve is refused: eve is not a customer",
    "the next invoice has number 100: the refused one used no number",
    `node ${killed} is killed with SIGKILL while it writes 100 more invoices`,
    expect.stringMatching(
      /^invoices without an answer are sent again: \d+ were written already and keep their numbers$/,
    ),
    `node ${successor} leads now, and the next invoice has number 201`,
    expect.stringMatching(
      `^node ${killed} is back, with [1-9]\\d* invoices from a snapshot and the rest from the log$`,
    ),
    "the ledger has 202 invoices, with the numbers 0 to 201",
    "missing or duplicate numbers: 0; versions of the ledger: 1",
    "",
  ]);
});
