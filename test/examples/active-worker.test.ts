import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";
import { isMissing } from "../support/tools.ts";

test.skipIf(isMissing("postgres"))(
  "active-worker: the workers take turns, and the write of a paused holder is rejected",
  async () => {
    const output = await exampleOutput("active-worker");
    const [, second, third] = output.match(/\w(?= is active)/g) ?? [];
    const [low = 0n, middle = 0n, high = 0n] = (output.match(/(?<=token )\d+/g) ?? []).map(BigInt);
    expect(output.split("\n").filter((line) => !line.endsWith("has started"))).toEqual([
      "three workers start:",
      `  A is active with token ${low}`,
      "A is paused between assertHeld() and its write, until its lease has expired:",
      `  ${second} is active with token ${middle}`,
      "A resumes:",
      "  A is rejected by the database",
      "  A has lost the lease, and waits for it again",
      "A and the active worker shut down, which releases the lease:",
      `  ${third} is active with token ${high}`,
      `the rows were written by A, then ${second}, then ${third}`,
      "",
    ]);
    expect([second, third].toSorted()).toEqual(["B", "C"]);
    expect(middle).toBeGreaterThan(low);
    expect(high).toBeGreaterThan(middle);
  },
);
