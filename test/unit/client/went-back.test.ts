/** The client's check for sequences that go backwards. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type ClientOptions, OracleClient } from "../../../src/client/index.ts";
import { KNOWN_KEYS_MAX } from "../../../src/client/sequences/known-sequences.ts";
import type { OracleError } from "../../../src/lib/base/errors.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { type Behaviour, ScriptedWorld } from "../../support/client/client-world.ts";
import { property } from "../../support/property.ts";

const NODES = ["a:1", "b:1"];
const KEY = "invoices";
const WENT_BACK = "TSO_SEQUENCE_WENT_BACK";

/** Each way to request two values of `KEY`. */
const PATHS = {
  shared: (client) => client.getSeq(KEY, 2),
  alone: (client) => client.getSeq(KEY, 2, { deadlineMs: 700 }),
  claimed: (client, claim) => client.getSeq(KEY, 2, { claim }),
  batch: (client) => client.getSeqBatch(["orders", KEY].map((key) => ({ key, count: 2 }))),
  claimedBatch: (client, claim) =>
    client.getSeqBatch(
      ["orders", KEY].map((key) => ({ key, count: 2 })),
      { claim: `batch ${claim}` },
    ),
} satisfies Record<string, (client: OracleClient, claim: string) => Promise<unknown>>;

function start({ sessions = true, seed = 1, ...options }: Setup = {}) {
  const prng = createPrng(seed);
  const world = new ScriptedWorld({
    nodes: NODES,
    script: [],
    random: () => prng.next(),
    sessions,
  });
  world.lead("a:1");
  const client = OracleClient.inWorld(NODES, options, world);
  /** Returns the value or the error of each call. */
  const settle = async (...calls: readonly Promise<unknown>[]): Promise<unknown[]> => {
    const ended = Promise.all(calls.map((call) => call.catch((error: unknown) => error)));
    await world.run(world.now + 20_000);
    return ended;
  };
  return { world, client, settle };
}

interface Setup extends ClientOptions {
  readonly sessions?: boolean;
  readonly seed?: number;
}

const ms = fc.constantFrom(0, 1, 5, 40, 600);
const behaviour: fc.Arbitrary<Behaviour> = fc.record({
  workMs: ms,
  replyMs: ms,
  what: fc.oneof(
    { weight: 4, arbitrary: fc.constant({ type: "honest" as const }) },
    fc.record({ type: fc.constantFrom("silent" as const, "dropped" as const), done: fc.boolean() }),
  ),
  hint: fc.constant("right" as const),
});
const path = fc.constantFrom(...Object.values(PATHS));
const atMs = fc.oneof(fc.nat({ max: 60 }), fc.nat({ max: 4_000 }));

property(
  "no order of calls, retries and responses raises an alarm, and any step back does",
  fc.property(
    fc.record({
      sessions: fc.boolean(),
      seed: fc.nat(),
      script: fc.array(behaviour, { minLength: 1, maxLength: 12 }),
      calls: fc.array(fc.record({ atMs, path, claim: fc.constantFrom("x", "y", "z") }), {
        minLength: 4,
        maxLength: 30,
      }),
      changes: fc.array(fc.record({ atMs, leader: fc.constantFrom(...NODES) }), { maxLength: 3 }),
      back: fc.bigInt({ min: 0n, max: 3n }),
      before: path,
      after: path,
    }),
    async ({ sessions, seed, script, calls, changes, back, before, after }) => {
      const { world, client, settle } = start({ sessions, seed });
      await settle(client.getSeq(KEY), PATHS.claimed(client, "first"));
      world.replaceScript(script);
      const errors: OracleError[] = [];
      for (const { atMs, leader } of changes) world.at(world.now + atMs, () => world.lead(leader));
      for (const { atMs, path, claim } of calls) {
        world.at(world.now + atMs, () => void path(client, claim).catch((e) => errors.push(e)));
      }
      await settle();
      world.heal();
      const [last] = await settle(client.getSeq(KEY));
      const lost = errors.flatMap(({ claim }) => claim ?? []);
      const resumed = await settle(...lost.map((claim) => client.getSeq(KEY, 2, { claim })));
      for (const each of [...errors, last, ...resumed]) {
        expect(each).not.toMatchObject({ code: WENT_BACK });
      }

      await settle(before(client, "last"));
      // The older block of a repeated claim must not lower what the client expects.
      await settle(PATHS.claimed(client, "first"));
      const next = world.rewind(KEY, back);
      const [result] = await settle(after(client, "new"));
      if (back === 0n) {
        expect(result).not.toBeInstanceOf(Error);
        return;
      }
      expect(result).toMatchObject({ code: WENT_BACK, outcome: "unknown" });
      expect((result as OracleError).blocks?.at(-1)).toMatchObject({
        key: KEY,
        start: next,
        count: 2,
      });

      world.asked.clear();
      const later = Object.values(PATHS).map((path) => path(client, "new"));
      for (const error of await settle(...later, client.getSeq(KEY, 1, { first: 1n }))) {
        expect(error).toMatchObject({ code: WENT_BACK });
        expect(error).not.toHaveProperty("blocks");
      }
      expect([...world.asked]).toEqual([]);
      expect(await settle(client.getSeq("orders"))).toMatchObject([{ key: "orders" }]);
    },
  ),
  { quickRuns: 60 },
);

test("each caller of a shared block finds its own values in the error", async () => {
  const { world, client, settle } = start();
  await settle(client.getSeq(KEY));
  const next = world.rewind(KEY, 1n);
  expect(await settle(client.getSeq(KEY, 2), client.getSeq(KEY, 3))).toMatchObject([
    { code: WENT_BACK, blocks: [{ start: next, count: 2 }] },
    { code: WENT_BACK, blocks: [{ start: next + 2n, count: 3 }] },
  ]);
});

test("a repeated claim that is in flight does not deliver the refused values", async () => {
  const { world, client, settle } = start();
  await settle(client.getSeq(KEY));
  const refused = { code: WENT_BACK, blocks: [{ start: world.rewind(KEY, 1n) }] };
  const calls = [PATHS.claimed(client, "x"), PATHS.claimed(client, "x")];
  expect(await settle(...calls)).toMatchObject([refused, refused]);
});

test("checkSequences: false delivers the values", async () => {
  const { world, client, settle } = start({ checkSequences: false });
  await settle(client.getSeq(KEY));
  const next = world.rewind(KEY, 1n);
  expect(await settle(client.getSeq(KEY))).toMatchObject([{ start: next }]);
  expect(() => start({ checkSequences: "false" as never })).toThrow(/checkSequences "false"/);
});

test("beyond the limit, unused keys are forgotten, but not busy or stopped ones", async () => {
  const { world, client, settle } = start();
  const take = (keys: readonly string[]): Promise<unknown[]> =>
    settle(...keys.map((key) => client.getSeq(key)));
  await take(["idle", "busy", "stopped"]);
  world.rewind("stopped", 1n);
  await take(["stopped"]);
  const others = Array.from({ length: KNOWN_KEYS_MAX }, (_, index) => `other ${index}`);
  for (let at = 0; at < others.length; at += 1_000) {
    await take(["busy"]);
    await settle(
      client.getSeqBatch(others.slice(at, at + 1_000).map((key) => ({ key, count: 1 }))),
    );
  }
  for (const key of ["idle", "busy"]) world.rewind(key, 1n);
  expect(await take(["idle", "busy", "stopped"])).toMatchObject([
    { key: "idle" },
    { code: WENT_BACK },
    { code: WENT_BACK },
  ]);
});
