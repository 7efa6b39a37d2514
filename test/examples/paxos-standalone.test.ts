import { expect, test, vi } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

// The example starts five processes, which takes ten times as long at a load average of 20.
vi.setConfig({ testTimeout: 300_000 });

test("paxos-standalone: callers continue while a leader is killed, and while the next one is stopped", async () => {
  const text = await exampleOutput("paxos-standalone");
  const [first, second, third] = [
    ...text.matchAll(
      /^ {2}node ([123]) is the leader; the longest wait for a timestamp was \d+ ms$/gm,
    ),
  ].map(([, id]) => id);
  expect(second).not.toBe(first);
  expect(third).not.toBe(second);
  const lines = text.split("\n").filter((line) => !line.startsWith("  "));
  expect(lines).toEqual([
    "three processes of `tsoracle serve paxos`, and 20 callers:",
    `node ${first} is killed with SIGKILL:`,
    `node ${first} has restarted. Node ${second} receives SIGTERM, transfers its leadership and exits with code 0:`,
    expect.stringMatching(/^\d{4,} timestamps: strictly increasing for each caller$/),
    expect.stringMatching(
      /^order numbers 0 to \d{4,}: 0 duplicates, \d+ missing; \d+ requests had an unknown outcome$/,
    ),
    "",
  ]);
});
