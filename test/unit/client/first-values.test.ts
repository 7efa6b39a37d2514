/** The option `first`, on nodes whose answers a test controls. */
import { expect, test } from "vitest";
import type { Reply } from "../../../src/client/connection/transport.ts";
import { type ClientOptions, OracleClient } from "../../../src/client/index.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { type Behaviour, ScriptedWorld } from "../../support/client/client-world.ts";

const SLOW: Behaviour = { workMs: 100, replyMs: 1, what: { type: "honest" }, hint: "right" };
const FIRST = { first: 1n };

/** @param refuse Returns the status with which a node answers a method, if it does not serve it. */
function start(
  options: ClientOptions = {},
  refuse: (endpoint: string, method: string) => number | undefined = () => undefined,
) {
  const nodes = ["a:1", "b:1"];
  const world = new ScriptedWorld({ nodes, script: [], random: () => 0, sessions: true });
  world.lead("b:1");
  const sent: string[] = [];
  const { send } = world.transport;
  world.transport.send = (endpoint, method, request, done) => {
    if (endpoint === "b:1") sent.push(method);
    const code = refuse(endpoint, method);
    if (code === undefined) return send(endpoint, method, request, done);
    const reply: Reply<never> = { type: "status", code, details: "refused", hint: undefined };
    return world.at(world.now + 1, () => done(reply));
  };
  /** Returns the first value or the error of each call. */
  const settle = async (...calls: readonly Promise<{ start: bigint }>[]): Promise<unknown[]> => {
    const starts = calls.map((call) => call.then(({ start }) => start).catch((error) => error));
    await world.run(world.now + 20_000);
    return Promise.all(starts);
  };
  const count = (method: string): number => sent.filter((each) => each === method).length;
  return { world, client: OracleClient.inWorld(nodes, options, world), settle, count };
}

test.each([true, false])(
  "callers of a key share one creation and keep their order (checkSequences: %s)",
  async (checkSequences) => {
    const { client, settle, count } = start({ checkSequences });
    const calls = [FIRST, undefined, { first: 0n }, FIRST].map((options) =>
      client.getSeq("k", 1, options),
    );
    expect(await settle(...calls)).toEqual([1n, 2n, 3n, 4n]);
    expect(await settle(client.getSeq("k", 1, FIRST), client.getSeq("k"))).toEqual([5n, 6n]);
    expect(count("createSeq")).toBe(1);
  },
);

test("each caller waits within its own limits, and the next one replaces a creator that left", async () => {
  const { world, client, settle } = start();
  world.replaceScript([SLOW]);
  const abort = new AbortController();
  world.at(20, () => abort.abort("enough"));
  const late = { code: "TSO_DEADLINE", detail: expect.stringContaining("no values were") };
  expect(
    await settle(
      client.getSeq("k", 1, { ...FIRST, deadlineMs: 50 }),
      client.getSeq("k", 1, { ...FIRST, signal: abort.signal }),
      client.getSeq("k", 1, { ...FIRST, deadlineMs: 10 }),
      client.getSeq("k", 1, FIRST),
      client.getSeq("k"),
    ),
  ).toMatchObject([late, "enough", late, 1n, 2n]);
});

test("the creation counts towards the deadline", async () => {
  const { world, client, settle } = start();
  await settle(client.getSeq("other"));
  world.replaceScript([SLOW]);
  expect(await settle(client.getSeq("k", 1, { ...FIRST, deadlineMs: 150 }))).toMatchObject([
    { code: "TSO_OUTCOME_UNKNOWN" },
  ]);
});

test("a creation whose response is lost is retried", async () => {
  const { world, client, settle } = start();
  await settle(client.getSeq("other"));
  world.replaceScript([{ ...SLOW, what: { type: "dropped", done: true } }, SLOW, SLOW, SLOW]);
  expect(await settle(client.getSeq("k", 1, FIRST))).toEqual([1n]);
});

test("after a failed call, a key that has returned no values is created again", async () => {
  let isDown = true;
  const { client, settle, count } = start({}, (_, method) =>
    isDown && method === "openSession" ? Status.UNAVAILABLE : undefined,
  );
  expect(await settle(client.getSeq("k", 1, FIRST))).toMatchObject([{ outcome: "not-applied" }]);
  isDown = false;
  expect(await settle(client.getSeq("k", 1, FIRST))).toEqual([1n]);
  expect(count("createSeq")).toBe(2);
});

test("a server without CreateSeq allocates nothing, and all callers learn why", async () => {
  const { client, settle, count } = start({}, (_, method) =>
    method === "createSeq" ? Status.UNIMPLEMENTED : undefined,
  );
  const calls = Array.from({ length: 20 }, () => client.getSeq("k", 1, FIRST));
  for (const error of await settle(...calls)) {
    expect(error).toMatchObject({
      code: "TSO_SERVER_ERROR",
      detail: expect.stringMatching(/^no values were allocated.*"k".*the option first/),
    });
  }
  expect([count("createSeq"), count("claimSeq"), count("getSeq")]).toEqual([1, 0, 0]);
});

test("a follower without CreateSeq does not hide a leader that has it", async () => {
  const { client, settle } = start({}, (endpoint, method) =>
    endpoint === "a:1" && method === "createSeq" ? Status.UNIMPLEMENTED : undefined,
  );
  expect(await settle(client.getSeq("k", 1, FIRST))).toEqual([1n]);
});

test.each<[string, (client: OracleClient) => Promise<unknown>]>([
  ["write 1n", (client) => client.getSeq("k", 1, { first: 1 as never })],
  ["getSeq(key, 1, options)", (client) => client.getSeq("k", FIRST as never)],
  ["first -1", (client) => client.getSeq("k", 1, { first: -1n })],
  ["2^64-1", (client) => client.getSeqBatch([{ key: "k", count: 1, first: 2n ** 64n }])],
  ["each request", (client) => client.getSeqBatch([{ key: "k", count: 1 }], FIRST as never)],
  ["claim is 0 bytes", (client) => client.getSeq("k", 1, { ...FIRST, claim: "" })],
  ["write 7n", (client) => client.initSeq("k", 7 as never)],
  ["0 bytes", (client) => client.peekSeq("")],
])("invalid arguments send nothing: %s", async (named, call) => {
  const { world, client } = start();
  await expect(call(client)).rejects.toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
    detail: expect.stringContaining(named),
  });
  await world.run(100);
  expect([...world.asked]).toEqual([]);
});
