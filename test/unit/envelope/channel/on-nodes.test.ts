/**
 * Two machines on one log of three real nodes: what they share and what they do not, also after a
 * snapshot.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { type Channel, channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { takeBlocks } from "../../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";
import { TALLY_MAX, TallyMachine } from "../../../support/paxos/tally-machine.ts";

/** A snapshot every ten entries, in small chunks, and no cached entries for peers that lag. */
const SMALL = {
  snapshotEntries: 10,
  snapshotBytes: 100_000,
  snapshotChunkBytes: 64,
  snapshotWindowBytes: 256,
  cacheBytes: 0,
} as const;

let world: NodeWorld;
const machines = new Map<number, { readonly oracle: OracleMachine; readonly app: TallyMachine }>();
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

async function start(id: number): Promise<void> {
  const halves = { oracle: new OracleMachine(), app: new TallyMachine() };
  machines.set(id, halves);
  await world.start(id, { machine: envelope(halves), core: SMALL });
}

function stateOf(id: number): string {
  const { oracle, app } = machines.get(id) ?? {
    oracle: new OracleMachine(),
    app: new TallyMachine(),
  };
  return JSON.stringify([
    [...app.tallies],
    [...oracle.state.sequences()].map(([key, { next }]) => [key, `${next}`]),
    oracle.state.highWater,
  ]);
}

async function lead(): Promise<Channel> {
  const { node } = await world.leader();
  const { epoch } = node.status();
  if (epoch === undefined) return lead();
  const takeOver = {
    type: "take-over",
    epoch,
    now: 1_000,
    failoverAdvanceMs: 1_000,
    maxClockJumpMs: 0,
    limits: DEFAULT_LIMITS,
  } as const;
  expect(
    await channel(node, "oracle").propose(commandCodec.encode(takeOver), { epoch }),
  ).toMatchObject({ type: "applied" });
  return channel(node, "app");
}

test("a number is taken if and only if the record with it exists, also on a node that missed both", async () => {
  for (const id of world.ids) await start(id);
  const app = await lead();
  const away = world.ids.find((id) => id !== leaderId()) ?? 0;
  world.crash(away);
  let records = 0;
  for (let attempt = 0; attempt < 200; attempt++) {
    const key = String.fromCharCode(97 + (attempt % 10));
    const outcome = await app.proposeTogether(
      [{ channel: "oracle", command: takeBlocks({ key: "record", count: 1 }) }],
      encodeUtf8(`${key}1`),
    );
    if (outcome.type === "applied") {
      expect(decodeUtf8Strict(outcome.result)).toMatch(
        `${key}${Math.floor(records / 10) + 1} after `,
      );
      records += 1;
    } else {
      expect(outcome).toEqual({
        type: "refused",
        channel: "app",
        result: encodeUtf8(`${key} is full`),
      });
    }
  }
  expect(records).toBe(10 * TALLY_MAX);
  expect(machines.get(leaderId())?.oracle.state.sequence("record")?.next).toBe(BigInt(records));

  // A follower finishes a snapshot only after the witness of its entries.
  await world.until("the others have compacted their logs", () =>
    world.ids.every((id) => id === away || world.running(id).node.status().compactedThrough),
  );
  await start(away);
  await world.until("all are alike", () =>
    world.ids.every((id) => stateOf(id) === stateOf(leaderId())),
  );
  expect(world.lines.filter(({ node }) => node === away).map(({ text }) => text)).toContain(
    "a snapshot was installed",
  );
});

test("an error in a machine stops the node, and the error names channel and entry", async () => {
  for (const id of world.ids) await start(id);
  const { node } = await world.leader();
  void (await lead()).propose(encodeUtf8("throw"));
  await expect(world.expectFailure(node)).rejects.toThrow(
    /a machine applies every entry \{"channel":"app","slot":\d+,"error":"this machine has a bug"\}/,
  );
});

test("a mistyped channel name is refused without effect", async () => {
  for (const id of world.ids) await start(id);
  const app = await lead();
  const { node } = await world.leader();
  const unknown = { type: "not-applied", reason: "channel-unknown" };
  expect(await channel(node, "apps").propose(encodeUtf8("a1"))).toMatchObject({
    ...unknown,
    detail: expect.stringMatching(/^members without a channel apps: [123]/),
  });
  expect(
    await app.proposeTogether(
      [{ channel: "orcale", command: takeBlocks({ key: "record", count: 1 }) }],
      encodeUtf8("a1"),
    ),
  ).toMatchObject(unknown);
  expect(await app.propose(encodeUtf8("a1"))).toMatchObject({ type: "applied" });
});

test("a member whose machine has no check stops at the witness of the entry that it has skipped", async () => {
  for (const id of world.ids) await start(id);
  const app = await lead();
  const older = world.ids.find((id) => id !== leaderId()) ?? 0;
  world.crash(older);
  const unchecked = Object.assign(new TallyMachine(), { check: undefined });
  await world.start(older, { machine: envelope({ oracle: new OracleMachine(), app: unchecked }) });
  const number = { channel: "oracle", command: takeBlocks({ key: "record", count: 1 }) };
  expect(await app.proposeTogether([number], encodeUtf8("a1"))).toMatchObject({ type: "applied" });
  await expect(world.expectFailure(world.running(older).node)).rejects.toThrow(
    /^TSO_WRONG_FORMAT: this node skips entry \d+ \(app has no check/,
  );
  for (const id of world.ids.filter((each) => each !== older)) {
    const { node } = world.running(id);
    await node.barrier();
    expect(node.status().problems).toEqual([]);
  }
});

test.each(["draft", "check"])(
  "a compound entry whose machine has no %s is not appended, so no later release applies it",
  async (method) => {
    const createMachine = () => Object.assign(new TallyMachine(), { [method]: undefined });
    for (const id of world.ids) {
      await world.start(id, {
        machine: envelope({ stock: createMachine(), app: createMachine() }),
      });
    }
    const { node } = await world.leader();
    const app = channel(node, "app");
    const command = encodeUtf8("a1");
    expect(await app.proposeTogether([], command)).toMatchObject({ type: "applied" });
    const { last } = node.status();
    await expect(app.proposeTogether([{ channel: "stock", command }], command)).rejects.toThrow(
      `TSO_INVALID_ARGUMENT: invalid entry: ${method === "draft" ? "stock" : "app"} has no ${method}`,
    );
    expect(node.status()).toMatchObject({ last, problems: [] });
  },
);

function leaderId(): number {
  return (
    world.ids.find(
      (id) => world.isRunning(id) && world.running(id).node.status().epoch !== undefined,
    ) ?? 0
  );
}

test("a command proposed on the node instead of a channel is refused before it is in the log", async () => {
  for (const id of world.ids) await start(id);
  const { node } = await world.leader();
  await expect(node.propose(encodeUtf8("a1"))).rejects.toThrow(
    'TSO_INVALID_ARGUMENT: this log is shared by several machines (oracle, app): propose on a channel of it, such as channel(log, "oracle")',
  );
  const before = node.status().last;
  await (await lead()).propose(encodeUtf8("a1"));
  expect(before).toBeLessThan(node.status().last ?? 0);
});
