import { expect, test } from "vitest";
import { type FuzzTarget, fuzz, mutate } from "../../../fuzz/harness.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { toHex } from "../../support/decoding.ts";

/** One input is a Buffer, whose `slice` returns a view instead of a copy. */
const corpus = [Uint8Array.of(1, 2, 3, 4), Buffer.of(9)];

test("fuzzing begins with the corpus as it is, then changes it", async () => {
  const inputs: string[] = [];
  const target: FuzzTarget = {
    name: "watched",
    corpus,
    run: (bytes) => void inputs.push(toHex(bytes)),
  };
  expect(await fuzz(target, { seed: 1, shouldContinue: (executions) => executions < 500 })).toEqual(
    {
      executions: 500,
    },
  );
  expect(inputs.slice(0, 2)).toEqual(["01020304", "09"]);
  expect(new Set(inputs).size, "inputs differ").toBeGreaterThan(250);
});

test("fuzzing stops at the first error, and the same seed finds it again", async () => {
  const target: FuzzTarget = {
    name: "planted",
    corpus,
    run: (bytes) => {
      if (bytes[2] === 0xff) throw new Error("planted");
      bytes.fill(0); // must not change the corpus or the reported input
    },
  };
  const find = () =>
    fuzz(target, { seed: 3, shouldContinue: (executions) => executions < 100_000 });
  const found = await find();
  expect(found.failure?.error).toEqual(new Error("planted"));
  expect(found.failure?.input[2]).toBe(0xff);
  expect(await find()).toEqual(found);
});

test("a target whose promise rejects has failed", async () => {
  const target: FuzzTarget = {
    name: "rejecting",
    corpus,
    run: () => Promise.reject(new Error("late")),
  };
  expect(await fuzz(target, { seed: 1, shouldContinue: () => true })).toEqual({
    executions: 1,
    failure: { input: corpus[0], error: new Error("late") },
  });
});

test("an input that takes too much time or memory has failed", async () => {
  let sum = 0;
  const errorOf = async (run: () => void, limits: { ms: number; mb: number }): Promise<unknown> => {
    const options = { seed: 1, shouldContinue: (count: number) => count < 1 };
    return (await fuzz({ name: "wasteful", corpus, run }, { ...options, limits })).failure?.error;
  };
  const count = (): void => {
    for (let i = 0; i < 10_000_000; i++) sum += i;
  };
  const fill = (): void => {
    sum += new Uint8Array(100 * 2 ** 20).length;
  };
  expect(String(await errorOf(count, { ms: 1, mb: 50 }))).toMatch(/takes \d+ ms, and may take 1$/);
  expect(String(await errorOf(fill, { ms: 60_000, mb: 50 }))).toMatch(
    /takes 100 MB, and may take 50$/,
  );
  expect(await errorOf(fill, { ms: 60_000, mb: 200 })).toBeUndefined();
  expect(sum, "nothing was optimized away").toBeGreaterThan(0);
});

test("mutations do not change the corpus, and accept the empty input", () => {
  const random = createPrng(1);
  for (let i = 0; i < 2_000; i++) {
    mutate(random, { corpus: [...corpus, new Uint8Array()], words: corpus });
  }
  expect(corpus.map(toHex)).toEqual(["01020304", "09"]);
});
