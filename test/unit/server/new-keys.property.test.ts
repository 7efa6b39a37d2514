/** The rule for new sequence keys, through every RPC that can create one. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { NodeServiceDefinition } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { TsoServiceDefinition } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { type MethodCodec, methodCodecs } from "../../../src/lib/grpc/method-codec.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { nodeMethods } from "../../../src/server/rpc/node-service.ts";
import { tsoMethods } from "../../../src/server/rpc/tso-service.ts";
import { ACCESS, bearer } from "../../support/access.ts";
import {
  type ServingWorldOptions,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";
import { callMethod } from "../../support/wire/fake-call.ts";

const tso = methodCodecs(TsoServiceDefinition);
const node = methodCodecs(NodeServiceDefinition);

const WAYS = ["GetSeq", "GetSeqBatch", "claim", "session", "CreateSeq"] as const;
type Way = (typeof WAYS)[number];
/** The key that precedes the tested one in every request that can have two. */
const PARTNER = "shop/partner";

/** No two of these look alike. */
const ORDINARY = [
  ["shop", "invoices"],
  ["shop", "Royal Hall", "2027"],
  ["shop", "RoyalHall", "2027"],
  ["shop", "請求書\u3000控え"],
  ["shop", "می\u200cخواهم"],
  ["shop", "👩\u200d🔧", "❤\ufe0f"],
  ["shop", "\u200fחשבונית\u200e"],
  ["shop", "undefined"],
];
const INVISIBLE = [..."\r\n\t\0\u007f\u0085\u200b\ufeff"];
const SPACES = [..." \u00a0\u2003\u3000\u2028"];

/** A spelling of an ordinary key, which is that key itself unless something was added. */
const spellings = fc
  .record({
    segments: fc.constantFrom(...ORDINARY),
    additions: fc.oneof(
      fc.constant([]),
      fc.array(
        fc.record({
          segment: fc.nat(),
          place: fc.constantFrom("start", "end", "inside"),
          invisible: fc.constantFrom(...INVISIBLE),
          padding: fc.constantFrom(...INVISIBLE, ...SPACES),
        }),
        { minLength: 1, maxLength: 3 },
      ),
    ),
  })
  .map(({ segments, additions }) => {
    const parts = segments.map((segment) => [...segment]);
    for (const { segment, place, invisible, padding } of additions) {
      const part = parts[segment % parts.length] ?? [];
      if (place === "start") part.unshift(padding);
      else if (place === "end") part.push(padding);
      else part.splice(1, 0, invisible);
    }
    return { intended: segments.join("/"), key: parts.map((part) => part.join("")).join("/") };
  });

const steps = fc.record({
  way: fc.constantFrom(...WAYS, "InitSeq" as const),
  spelling: spellings,
  /** Selects the spelling of an earlier step instead. */
  earlier: fc.option(fc.nat(), { nil: undefined, freq: 2 }),
});

const reached = new Set<string>();

property(
  "no series that looks like another starts by its first use, and all other keys work",
  fc.property(fc.array(steps, { maxLength: 30, size: "max" }), async (drawn) => {
    const { serving, use } = await start();
    /** The stored keys, each with the key that it looks like, and its next number. */
    const model = new Map<string, { readonly intended: string; next: bigint }>();
    let partnerNext = 0n;
    for (const [index, { way, spelling, earlier }] of drawn.entries()) {
      const { key, intended } = drawn[(earlier ?? index) % (index + 1)]?.spelling ?? spelling;
      if (way === "InitSeq") {
        if (model.has(key)) continue;
        value(await serving.initSequence(key, 100n));
        model.set(key, { intended, next: 100n });
        continue;
      }
      const hasTwin = [...model].some(([other, it]) => other !== key && it.intended === intended);
      const isRefused = !model.has(key) && (key !== intended || hasTwin);
      reached.add(`${model.has(key)} ${key === intended} ${hasTwin}`);
      const answer = await use(way, key);
      if (isRefused) {
        assert.equal(answer.code, Status.INVALID_ARGUMENT);
        assert.match(answer.message, /^the new key "[^\p{Cc}\u200b\ufeff\u00a0]+ initSeq/u);
      } else {
        const state = model.get(key) ?? { intended, next: 0n };
        model.set(key, state);
        assert.deepEqual(answer, { code: Status.OK, message: `${state.next}` });
        if (way !== "CreateSeq") state.next += 1n;
        if (way !== "CreateSeq" && way !== "GetSeq") partnerNext += 1n;
      }
      const stored = new Map(
        Array.from(serving.view.sequences(), ([key, { next }]) => [key, next]),
      );
      assert.equal(stored.get(PARTNER) ?? 0n, partnerNext);
      stored.delete(PARTNER);
      assert.deepEqual(stored, new Map(Array.from(model, ([key, { next }]) => [key, next])));
    }
    // A snapshot has only the keys, from which its reader must know the same look-alikes.
    const restored = new OracleMachine();
    for (const change of serving.view.capture?.() ?? []) restored.state.change(change);
    for (const [key, { intended }] of model) {
      if (key !== intended) assert.notEqual(restored.state.findLookAlike(intended), undefined);
    }
    serving.stop();
  }),
  { runs: 200, afterRuns: () => expect(reached.size).toBe(8) },
);

test.each(WAYS)("%s waits for a creation that is in flight", async (way) => {
  const driver = memoryDriver();
  const released = Promise.withResolvers<void>();
  const submit: typeof driver.submit = async (command) => {
    if (command.type === "sequence-init") await released.promise;
    return driver.submit(command);
  };
  const { serving, use } = await start({ on: { ...driver, submit } });
  const initialised = serving.initSequence("a\r", 7n);
  const used = use(way, "a\r");
  await settle();
  released.resolve();
  value(await initialised);
  expect(await used).toEqual({ code: Status.OK, message: "7" });
});

test("a key that a waiting request creates is not refused because of a later look-alike", async () => {
  const { serving } = await start();
  const first = serving.getBlocks([{ key: "a", count: 1 }]);
  value(await serving.initSequence("a\r", 7n));
  const second = serving.getBlocks([{ key: "a", count: 1 }]);
  expect([value(await first).starts, value(await second).starts]).toEqual([[0n], [1n]]);
});

test("a delayed copy of a refused request takes no number after the key has been created", async () => {
  const { serving, use } = await start();
  expect(await use("session", "a\r", 1n)).toMatchObject({ code: Status.INVALID_ARGUMENT });
  value(await serving.initSequence("a\r", 7n));
  expect(await use("session", "a\r", 1n)).toMatchObject({ code: Status.INVALID_ARGUMENT });
  expect(serving.view.sequence("a\r")?.next).toBe(7n);
});

test.each(WAYS)("%s names a look-alike only to a user who may read it", async (way) => {
  const { serving, use } = await start({ access: ACCESS });
  value(await serving.initSequence("shop/a\u200b", 1n));
  value(await serving.initSequence("\ufeffshop/b", 1n));
  expect((await use(way, "shop/a")).message).toContain('differs from "shop/a\\u200b"');
  const { code, message } = await use(way, "shop/b");
  expect(code).toBe(Status.INVALID_ARGUMENT);
  expect(message).not.toMatch(/feff|\ufeff/);
});

async function start(options: ServingWorldOptions = {}) {
  const { serving } = await startServing(options);
  const info = { version: "0", startedAtMs: 0 };
  const methods = [...tsoMethods(serving), ...nodeMethods(serving, info)];
  async function call<Request, Response>(
    { path, encodeRequest, decodeResponse }: MethodCodec<Request, Response>,
    request: NoInfer<Request>,
    read: (response: Response) => bigint | { code: number; message: string } | undefined,
  ): Promise<{ code: number; message: string }> {
    const caller = { authorization: bearer("shop"), isPrivate: true };
    const name = path.split("/").at(-1) ?? "";
    const { code, details, message } = await callMethod(
      methods,
      name,
      encodeRequest(request),
      caller,
    );
    if (message === undefined) return { code, message: details };
    const found = read(decodeResponse(message));
    return typeof found === "object" ? found : { code, message: `${found}` };
  }
  const id = BigInt((await call(node.openSession, {}, ({ id }) => id)).message);
  let serials = 0n;
  /** Returns the status, and either its message or the key's number. */
  function use(way: Way, key: string, serial = ++serials) {
    const blocks = [PARTNER, key].map((key) => ({ key, count: 1 }));
    if (way === "GetSeq") return call(tso.getSeq, { key, count: 1 }, ({ start }) => start);
    if (way === "GetSeqBatch") {
      return call(tso.getSeqBatch, { entries: blocks }, ({ grants }) => grants[1]?.start);
    }
    if (way === "CreateSeq") {
      return call(node.createSeq, { key, first: 0n }, ({ sequence }) => sequence?.next);
    }
    const request =
      way === "claim"
        ? { blocks, claim: `order-${serial}`, session: undefined }
        : { blocks, claim: "", session: { id, serial, done: 0n } };
    return call(
      node.claimSeq,
      { requests: [request] },
      ({ answers: [answer] }) => answer?.refusal ?? answer?.starts[1],
    );
  }
  return { serving, use };
}
