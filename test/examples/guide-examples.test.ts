/** Runs the short examples to which the guides on commands and on testing refer. */
import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

const OUTPUTS = {
  "import-invoices": ["the next invoice is 44"],
  "test-kit/find-a-bug": ["The invariant failed after command 1: the total is 1"],
  "test-kit/rule-about-a-call": [],
  "test-kit/upgrade": [
    "after a failover: 2n",
    "kills: 1",
    "node 1: TSO_NOT_ACTIVE",
    "node 2: TSO_NOT_ACTIVE",
    "node 3: true",
  ],
  "test-kit/dates": ["2030/1", "2031/1"],
  "test-kit/remote-client": ["web/1", "web/2"],
  "test-kit/lost-response": ["before: 0n", "with a lost response: 1n", "failures: 1"],
};

test.each(Object.entries(OUTPUTS))("%s prints the expected output", async (name, lines) => {
  expect((await exampleOutput(name)).split("\n")).toEqual([...lines, ""]);
});
