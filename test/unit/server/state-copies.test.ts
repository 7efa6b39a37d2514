/** Copies of a state that keeps changing. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { copyBytes, type ExportHead, ExportReader } from "../../../src/oracle/portable.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { KEPT_MS, StateCopies } from "../../../src/server/listing/state-copies.ts";
import { ok } from "../../../src/server/shared/answer.ts";
import { restored } from "../../support/oracle/oracle-life.ts";
import { ManualTimers } from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";

const KEYS = 2_500;

/** All sequences have the same next value, which each `step` increments. */
class World {
  readonly timers = new ManualTimers();
  readonly tables = new OracleTables();
  readonly copies: StateCopies;
  #next = 0n;

  constructor() {
    this.step();
    this.copies = new StateCopies(this.timers, async () =>
      ok({
        facts: {
          atMs: 5n,
          entry: this.#next,
          clusterId: "c",
          highWaterMs: 0n,
          sequences: this.tables.sequenceCount,
          leases: 0,
        },
        state: this.tables.capture(),
      }),
    );
  }

  step(): void {
    this.#next += 1n;
    for (let at = 0; at < KEYS; at++) {
      this.tables.change({ type: "sequence", key: `key ${at}`, first: 0n, next: this.#next });
    }
  }

  async part(copy: bigint, part: number) {
    const answer = await this.copies.read({ copy, part });
    if (!answer.ok) throw new Error(`${answer.failure.code} ${answer.failure.details}`);
    return answer.value;
  }

  refusal(copy: bigint, part: number) {
    return this.copies.read({ copy, part });
  }
}

const refused = (code: Status, details: RegExp) => ({
  ok: false,
  failure: { code, details: expect.stringMatching(details) },
});

test("a copy is a consistent snapshot despite concurrent changes, and forms a valid export file", async () => {
  const world = new World();
  world.step();
  async function* chunks(): AsyncIterable<Uint8Array> {
    for (let part = 0; ; part++) {
      const answer = await world.part(7n, part);
      world.step();
      // Repeat the request, as a client does after a lost response.
      expect(await world.part(7n, part)).toEqual(answer);
      expect(answer).toMatchObject({ entry: 2n, sequences: KEYS });
      yield* answer.chunks;
      if (answer.isLast) return;
    }
  }
  const head: ExportHead = {
    exportedAtMs: 5,
    highWater: 0,
    sequences: KEYS,
    leases: 0,
    running: { entry: 2, clusterId: "c" },
  };
  const reader = new ExportReader();
  for await (const piece of copyBytes(head, chunks())) reader.push(piece);
  const read = reader.finish();
  expect(read.head).toEqual(head);
  expect(new Set([...read.tables.sequences()].map(([, { next }]) => next))).toEqual(new Set([2n]));
  expect(read.tables.sequenceCount).toBe(KEYS);
});

const anyInterruption = fc.constantFrom("change", "lost answer", "other reader", "wait");

property(
  "a backup is the state at its first request, or fails, whatever happens between its parts",
  fc.property(
    fc.array(fc.array(anyInterruption, { maxLength: 3 }), { minLength: 3, maxLength: 3 }),
    async (interruptions) => {
      const world = new World();
      const chunks: Uint8Array[] = [];
      await world.part(7n, 0);
      let hasWaited = false;
      for (const [part, events] of interruptions.entries()) {
        for (const event of events) {
          if (event === "change") world.step();
          if (event === "lost answer") await world.copies.read({ copy: 7n, part });
          if (event === "other reader") await world.copies.read({ copy: 8n, part: 0 });
          if (event === "wait" && part > 0) await world.timers.pass(KEPT_MS / 2);
          hasWaited ||= event === "wait";
        }
        const answer = await world.copies.read({ copy: 7n, part });
        // A copy is discarded after a long wait, or for another reader once it is complete.
        if (!answer.ok) {
          expect(hasWaited || part === 2).toBe(true);
          return;
        }
        expect(answer.value.isLast).toBe(part === 2);
        chunks.push(...answer.value.chunks);
      }
      const values = Array.from(restored(chunks).state.sequences(), ([, { next }]) => next);
      expect(values).toHaveLength(KEYS);
      expect(new Set(values)).toEqual(new Set([1n]));
    },
  ),
  { runs: 15, quickRuns: 15 },
);

test("an export fails if the server's data does not match its header", async () => {
  const world = new World();
  async function* chunks(): AsyncIterable<Uint8Array> {
    for (let part = 0; ; part++) {
      const answer = await world.part(7n, part);
      yield* answer.chunks;
      if (answer.isLast) return;
    }
  }
  const head = { exportedAtMs: 5, highWater: 0, sequences: KEYS - 1, leases: 0, running: {} };
  const pieces = copyBytes(head, chunks());
  await expect(
    (async () => {
      for await (const _ of pieces);
    })(),
  ).rejects.toThrow("its contents do not match its header");
});

test("a copy is kept while a part of it is made, however long that takes", async () => {
  const world = new World();
  await world.part(1n, 0);
  const second = world.part(1n, 1);
  expect(world.timers.count).toBe(0);
  await world.timers.pass(KEPT_MS + 1);
  expect((await second).isLast).toBe(false);
  expect((await world.part(1n, 2)).isLast).toBe(true);
  expect(world.timers.count).toBe(1);
});

test("one copy is made at a time, in order, and is forgotten if it is not read", async () => {
  const world = new World();
  expect((await world.part(1n, 0)).isLast).toBe(false);
  expect(await world.refusal(2n, 0)).toMatchObject(
    refused(Status.RESOURCE_EXHAUSTED, /^overloaded: another copy/),
  );
  expect(await world.refusal(2n, 1)).toMatchObject(refused(Status.NOT_FOUND, /no copy 2/));
  expect(await world.refusal(1n, 2)).toMatchObject(
    refused(Status.INVALID_ARGUMENT, /part 2 cannot be read after part 0/),
  );
  await world.timers.pass(KEPT_MS - 1);
  await world.part(1n, 1);
  await world.timers.pass(KEPT_MS - 1);
  expect((await world.part(1n, 2)).isLast).toBe(true);
  expect(await world.refusal(1n, 3)).toMatchObject(
    refused(Status.INVALID_ARGUMENT, /after part 2, the last one/),
  );
  // The first copy is complete, so another one may begin.
  await world.part(2n, 0);
  await world.timers.pass(KEPT_MS);
  expect(await world.refusal(2n, 1)).toMatchObject(refused(Status.NOT_FOUND, /no copy 2/));
  await world.part(3n, 0);
  expect(world.timers.count).toBe(1);
});
