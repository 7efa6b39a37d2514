/** New keys that were built from a missing value, on nodes whose answers a test controls. */
import { expect, test } from "vitest";
import type { Reply } from "../../../src/client/connection/transport.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

const KEY = "tickets/null/2027";
/** The scripted nodes start a sequence at 1000 plus the length of its key. */
const firstOf = (key: string): bigint => BigInt(1_000 + key.length);
const FIRST = firstOf(KEY);

/** @param peekStatus The status of `PeekSeq`. By default, every key exists. */
function start(peekStatus?: number) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const sent: string[] = [];
  const { send } = world.transport;
  let code = peekStatus;
  world.transport.send = (endpoint, method, request, done) => {
    sent.push(method);
    if (method === "initSeq") {
      return world.at(world.now + 50, () => {
        code = undefined;
        send(endpoint, "createSeq", request as never, done as never);
      });
    }
    if (method !== "peekSeq" || code === undefined) return send(endpoint, method, request, done);
    const reply: Reply<never> = { type: "status", code, details: "refused", hint: undefined };
    return world.at(world.now + 1, () => done(reply));
  };
  /** Returns the first value or the error's code of each call. */
  const settle = async (...calls: readonly Promise<{ start: bigint }>[]): Promise<unknown[]> => {
    const starts = calls.map((call) => call.then(({ start }) => start).catch(({ code }) => code));
    await world.run(world.now + 20_000);
    return Promise.all(starts);
  };
  return { world, client: OracleClient.inWorld(["a:1"], {}, world), settle, sent };
}

test.each([
  "undefined",
  "invoices/undefined",
  "invoices-undefined",
  "undefined-invoices",
  "INVundefined",
  "invoices_null_2027",
  "invoices-null-2027",
  "null-2027",
  "invoices:null",
  "invoices.NaN",
  "invoices/NaNNaN",
  "invoices NaN",
  "invoices/Invalid Date",
  "invoices[object Object]",
  "invoices/[object Promise]/2027",
])("the new key %j is refused after one look-up, which its callers share", async (key) => {
  const { client, settle, sent } = start(Status.NOT_FOUND);
  const batch = client.getSeqBatch(["other", key].map((key) => ({ key, count: 1 })));
  const codes = await settle(
    client.getSeq(key),
    client.getSeq(key, 1, { first: 1n }),
    client.getSeq(key, 1, { claim: "order" }),
    batch.then(() => ({ start: 0n })),
  );
  expect(new Set(codes)).toEqual(new Set(["TSO_INVALID_ARGUMENT"]));
  expect(sent).toEqual(["peekSeq"]);
});

test.each([
  "null-rated/2027",
  "vat/null-rated",
  "annulled/2027",
  "tickets/NaNo/2027",
  "nullité/2027",
  "the null set",
  "Null Island",
  "x7NaN3",
])("the ordinary key %j needs no look-up", async (key) => {
  const { client, settle, sent } = start(Status.NOT_FOUND);
  expect(await settle(client.getSeq(key))).toEqual([firstOf(key)]);
  expect(sent).not.toContain("peekSeq");
});

test.each([
  ["it exists", undefined],
  ["the server cannot tell, as Rust tsoracle", Status.UNIMPLEMENTED],
  ["a proxy denies the look-up", Status.PERMISSION_DENIED],
])("such a key works, in call order, if %s", async (_, status) => {
  const { client, settle, sent } = start(status);
  const take = () => client.getSeq(KEY);
  expect(await settle(take(), take(), take())).toEqual([FIRST, FIRST + 1n, FIRST + 2n]);
  expect(await settle(take())).toEqual([FIRST + 3n]);
  expect(sent.filter((method) => method === "peekSeq")).toHaveLength(1);
});

test("a call waits for an earlier initSeq of its key", async () => {
  const { client, settle } = start(Status.NOT_FOUND);
  const initialised = client.initSeq(KEY, 5n);
  expect(await settle(client.getSeq(KEY))).toEqual([5n]);
  await initialised;
});

test("the look-up counts towards the deadline", async () => {
  const { world, client, settle } = start();
  await settle(client.getSeq("other"));
  world.replaceScript([{ workMs: 100, replyMs: 1, what: { type: "honest" }, hint: "right" }]);
  const calls = [50, 150, 1_000].map((deadlineMs) => client.getSeq(KEY, 1, { deadlineMs }));
  expect(await settle(...calls)).toEqual(["TSO_DEADLINE", "TSO_DEADLINE", FIRST]);
});
