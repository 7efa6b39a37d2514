import { expect, test } from "vitest";
import { splitIntoBatches } from "../../../src/oracle/rules/batches.ts";

test("a claim counts once for each of its keys, as a store writes it", () => {
  const blocks = Array.from({ length: 128 }, (_, at) => ({ key: `${100 + at}`, count: 1 }));
  const requests = Array.from({ length: 64 }, () => ({ blocks, name: "c".repeat(253) }));
  const batches = splitIntoBatches(requests, (request) => [request]);
  expect(batches.map(({ length }) => length)).toEqual(Array(8).fill(8));
});
