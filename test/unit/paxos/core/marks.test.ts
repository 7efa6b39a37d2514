import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import {
  countMarks,
  MARKS,
  type Mark,
  mark,
  marksCounted,
} from "../../../../src/paxos/core/marks.ts";

describe("marks", () => {
  test("are counted only between countMarks and stop", () => {
    mark("rebid");
    expect(marksCounted()).toBe(false);
    const counting = countMarks();
    try {
      expect(marksCounted()).toBe(true);
      expect(() => countMarks()).toThrow(/by one caller at a time/);
      mark("rebid");
      mark("rebid");
      mark("busy-nack");
    } finally {
      counting.stop();
    }
    mark("rebid");
    expect([...counting.counts]).toEqual([
      ["rebid", 2],
      ["busy-nack", 1],
    ]);
  });

  const paxos = new URL("../../../../src/paxos/", import.meta.url);
  const sources = readdirSync(paxos, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => readFileSync(new URL(name, paxos), "utf8"))
    .join("\n");

  test.each(Object.keys(MARKS) as Mark[])("%s is used in the code", (name) => {
    expect(sources).toContain(`"${name}"`);
  });
});
