/** Callers with claims that share requests. */
import { expect, test } from "vitest";
import type { Transport } from "../../../src/client/connection/transport.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import type { SequenceOptions } from "../../../src/client/sequences/options.ts";
import { ClaimSeqRequest } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

/** What a log takes in one entry: see `ChannelOptions.maxCommandBytes`. */
const ENTRY_BYTES = 1_048_576;

/** A node that grants every claim, and the requests that it got. */
function createWorld(options = {}) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0.5 });
  world.lead("a:1");
  const requests: ClaimSeqRequest[] = [];
  const send: Transport["send"] = (_, __, request, done) => {
    const asked = request as ClaimSeqRequest;
    requests.push(asked);
    const answers = asked.requests.map(({ blocks }) => ({
      starts: blocks.map(() => 7n),
      wasKnown: false,
      refusal: undefined,
    }));
    const value = { answers, epoch: { hi: 0n, lo: 1n } } as never;
    return world.at(world.now + 1, () => done({ type: "answer", value }));
  };
  world.transport.send = send;
  // Every block of this node starts at 7.
  const client = OracleClient.inWorld(["a:1"], { checkSequences: false, ...options }, world);
  return { world, requests, client };
}

test("calls of one turn share as few requests as a log can take", async () => {
  const { world, requests, client } = createWorld();
  const keys = Array.from({ length: 20 }, (_, index) => `${index}`.padEnd(100, "x"));
  const calls = Array.from({ length: 1_000 }, (_, index) =>
    client.getSeqBatch(
      keys.map((key) => ({ key, count: 1 })),
      { claim: `order ${index}` },
    ),
  );
  await world.run(100);
  expect((await Promise.all(calls)).length).toBe(1_000);
  const sizes = requests.map((request) => ClaimSeqRequest.encode(request).finish().length);
  expect(Math.max(...sizes)).toBeLessThan(ENTRY_BYTES);
  expect(requests.length).toBeLessThan(12);
  expect(requests.flatMap(({ requests }) => requests.map(({ claim }) => claim))).toEqual(
    calls.map((_, index) => `order ${index}`),
  );
});

test("each call ends by its own deadline, whatever the nodes do", async () => {
  const { world, client } = createWorld();
  world.transport.send = () => () => undefined; // no answer ever comes
  const ended: unknown[] = [];
  const ask = (name: string, options: SequenceOptions = {}): void =>
    void client
      .getSeq("a", 1, { claim: "x", ...options })
      .catch(({ code }) => ended.push([name, code, world.now]));
  const abort = new AbortController();
  ask("usual");
  ask("short", { deadlineMs: 40 });
  ask("aborted", { signal: abort.signal });
  await world.run(100);
  abort.abort();
  await world.run(20_000);
  ask("closed");
  await client.close();
  await world.run(20_000);
  expect(ended).toEqual([
    ["short", "TSO_OUTCOME_UNKNOWN", 40],
    ["aborted", "TSO_OUTCOME_UNKNOWN", 100],
    ["usual", "TSO_OUTCOME_UNKNOWN", 10_000],
    ["closed", "TSO_CLOSED", 20_000],
  ]);
});

test("calls with separate deadlines and signals share a request, and end independently", async () => {
  const { world, requests, client } = createWorld();
  const first = client.getSeq("a", 1, { claim: "finds the leader" });
  await world.run(100);
  await first;
  const early = new AbortController();
  const late = new AbortController();
  const limits = [
    { deadlineMs: 50 },
    { signal: early.signal },
    { signal: late.signal },
    { deadlineMs: 60_000 },
  ];
  const ended = Promise.allSettled(
    limits.map((own, index) => client.getSeq("a", 1, { claim: `${index}`, ...own })),
  );
  early.abort("before it was sent");
  await world.run(100);
  late.abort("after it was sent");
  await world.run(200);
  expect(requests.at(-1)?.requests.map(({ claim }) => claim)).toEqual(["0", "2", "3"]);
  expect(await ended).toMatchObject([
    { value: { start: 7n } },
    { reason: "before it was sent" },
    { reason: { code: "TSO_OUTCOME_UNKNOWN", cause: "after it was sent" } },
    { value: { start: 7n } },
  ]);
});

test("a shared request that is lost leaves each outcome unknown, and room for further calls", async () => {
  const { world, client } = createWorld({ callsMax: 2 });
  const ask = (claim: string) => client.getSeq("a", 1, { claim, deadlineMs: 500 });
  for (let round = 0; round < 3; round++) {
    const answered = Promise.all([ask("a"), ask("b")]);
    await world.run(world.now + 100);
    await answered;
  }
  let sent = false;
  world.transport.send = (_, __, ___, done) => {
    const lost = { type: "lost", sent: !sent, reason: "transport", details: "reset" } as const;
    sent = true; // only the shared one reaches the node
    return world.at(world.now + 1, () => done(lost));
  };
  const ended = Promise.allSettled([ask("c"), ask("d")]);
  await world.run(world.now + 1_000);
  const unknown = { reason: { code: "TSO_OUTCOME_UNKNOWN" } };
  expect(await ended).toMatchObject([unknown, unknown]);
});

/** A client whose node answers every request with these blocks. */
function answeredWith(starts: readonly bigint[]) {
  const { world, client } = createWorld();
  const answers = starts.map((start) => ({ starts: [start] }));
  const value = { answers, epoch: { hi: 0n, lo: 1n } } as never;
  world.transport.send = (_, __, ___, done) =>
    world.at(world.now + 1, () => done({ type: "answer", value }));
  return { world, client };
}

test("each caller gets its own fresh block, alone or in a list", async () => {
  const { world, client } = answeredWith([7n, 8n, 9n]);
  const calls = Promise.all([
    client.getSeq("k", 1, { claim: "a" }),
    client.getSeqBatch([{ key: "k", count: 1 }], { claim: "b" }),
    client.getSeq("k", 1, { claim: "c" }),
  ]);
  await world.run(100);
  expect(await calls).toMatchObject([{ start: 7n }, [{ start: 8n }], { start: 9n }]);
});

test.each([
  ["too few", ["k"], []],
  ["too many", ["k"], [7n, 8n]],
  ["one for a request of two", ["k", "l"], [7n]],
])("no caller receives fresh blocks that are %s", async (_, keys, starts) => {
  const { world, client } = answeredWith(starts);
  const blocks = keys.map((key) => ({ key, count: 1 }));
  const failure = client.getSeqBatch(blocks, { claim: "a" }).catch((error) => error);
  await world.run(120_000);
  expect((await failure).message).toContain("returned results that do not match the requests");
});
