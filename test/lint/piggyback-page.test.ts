import { expect, test } from "vitest";
import { findSamples, readFile } from "../support/manual.ts";

const page = readFile("docs/guides/piggybacking.md");

test.each(["startNode(", "proposeTogether("])(
  "the guide to piggybacking shows %s in a program whose output is checked",
  (call) => {
    const samples = findSamples(page).filter(({ source }) => source.includes(call));
    expect(samples).toMatchObject([{ isRunnable: true, output: expect.any(String) }]);
    expect(page).not.toContain("<!-- not run");
  },
);
