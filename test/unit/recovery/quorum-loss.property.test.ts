/** Real nodes grant numbers and lose their quorum, and `recover` continues from one disk. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { Listener } from "../../../src/paxos/transport/transport.ts";
import type { GrantedSince } from "../../../src/recovery/plan.ts";
import { recover } from "../../../src/recovery/quorum-loss/recover.ts";
import { silentReporter } from "../../../src/recovery/reporter.ts";
import { crashingDisk, isCrash } from "../../support/disk/crashes.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { addressOf, NodeWorld } from "../../support/paxos/node-world.ts";
import { property } from "../../support/property.ts";

const NOW_MS = Date.UTC(2026, 0, 1);
const KEYS = ["a", "b"];
const MAX_COUNT = 5;

const anyBlocks = fc.array(
  fc.record({ key: fc.constantFrom(...KEYS), count: fc.integer({ min: 1, max: MAX_COUNT }) }),
  { maxLength: 5 },
);
const anyCase = fc.record({
  snapshotEntries: fc.constantFrom(3, 100_000),
  /** The blocks on the surviving disk, which does not know that the last of them is decided. */
  kept: anyBlocks,
  lost: anyBlocks,
  /** Whether the first run wrongly states that nothing is missing. */
  isCorrected: fc.boolean(),
  method: fc.constantFrom("list", "skip"),
  /** What a premature run finds at the address of another member. */
  listener: fc.constantFrom<Listener>(
    { type: "same" },
    { type: "another", who: "node 4" },
    { type: "unknown", reason: "no reply" },
  ),
  /** The disk operation before which the first run loses power, if it has that many. */
  crashAt: fc.integer({ min: 1, max: 120 }),
  cut: fc.constantFrom("drops", "keeps"),
});
type Case = typeof anyCase extends fc.Arbitrary<infer T> ? T : never;

property(
  "an interrupted and repeated recovery continues after every grant, and retires the old nodes",
  fc.property(fc.noBias(anyCase), async (drawn) => {
    const world = new NodeWorld();
    await checkRecovery(world, drawn).finally(() => world.timers.freeze());
    world.checkNodes();
  }),
  { runs: 6, quickRuns: 6 },
);

async function checkRecovery(world: NodeWorld, drawn: Case): Promise<void> {
  const { survivor, epoch } = await loseQuorum(world, drawn);
  const total = (blocks: Case["kept"], key: string): number =>
    blocks.reduce((sum, block) => sum + (block.key === key ? block.count : 0), 0);
  const skip = Math.max(...KEYS.map((key) => total(drawn.lost, key)));
  const isListed = drawn.method === "list";
  const nextOf = (key: string): bigint =>
    BigInt(1 + total(drawn.kept, key) + (isListed ? total(drawn.lost, key) : skip));
  const list = Object.fromEntries(KEYS.map((key) => [key, nextOf(key)]));
  const since = grantedSince(isListed ? { list } : { skip });

  await expect(runRecover(world, survivor, since, drawn.listener)).rejects.toThrow(
    "Nothing was changed",
  );
  const disk = world.disk(survivor);
  crashingDisk(disk, { operation: disk.operations + drawn.crashAt, when: "before" });
  await runRecover(world, survivor, drawn.isCorrected ? grantedSince({}) : since).catch((error) => {
    if (!isCrash(error)) throw error;
  });
  world.setDisk(survivor, disk.powerCut(drawn.cut));
  await runRecover(world, survivor, since);
  world.setDisk(survivor, world.disk(survivor).powerCut("drops"));

  const oracle = await start(world, survivor, drawn);
  expect((await world.leader()).node.status().epoch).toBeGreaterThan(epoch);
  const { state } = oracle;
  expect(KEYS.map((key) => state.sequence(key)?.next)).toEqual(KEYS.map(nextOf));
  expect(state.highWater).toBeGreaterThanOrEqual(
    NOW_MS + since.leaseTtlCeiling + since.windowAhead,
  );

  for (const id of world.ids.filter((each) => each !== survivor)) {
    await start(world, id, drawn);
    const { node } = world.running(id);
    await world.pass(100);
    expect(node.status().role, "an old node stops").toBe("stopped");
    await expect(world.expectFailure(node)).rejects.toThrow("SUPERSEDED");
    world.crash(id);
    await expect(world.start(id)).rejects.toThrow("SUPERSEDED");
  }
}

/** @returns the surviving node, and the epoch of a leader that it has never heard of */
async function loseQuorum(world: NodeWorld, drawn: Case) {
  for (const id of world.ids) await start(world, id, drawn);
  const serve = async (blocks: Case["kept"]) => {
    const { node } = await world.leader();
    const epoch = node.status().epoch ?? expect.unreachable();
    const timing = { now: NOW_MS - 60_000, failoverAdvanceMs: 1_000, maxClockJumpMs: 1_000 };
    const limits = { ...DEFAULT_LIMITS, maxCount: MAX_COUNT };
    const takeOver = commandCodec.encode({ type: "take-over", epoch, ...timing, limits });
    for (const command of [takeOver, ...blocks.map((block) => takeBlocks(block))]) {
      expect(await channel(node, "oracle").propose(command)).toMatchObject({ type: "applied" });
    }
    world.crash(node.node);
    return { id: node.node, epoch };
  };
  await world.until("every node is a member", () =>
    world.ids.every((id) => world.running(id).node.status().leader !== undefined),
  );
  const { id: survivor } = await serve([...KEYS.map((key) => ({ key, count: 1 })), ...drawn.kept]);
  const { epoch } = await serve(drawn.lost);
  for (const id of world.ids) if (world.isRunning(id)) world.crash(id);
  return { survivor, epoch };
}

async function start(world: NodeWorld, id: number, { snapshotEntries }: Case) {
  const oracle = new OracleMachine();
  const machine = envelope({ oracle });
  await world.start(id, { machine, electionTimeoutMs: 100, core: { snapshotEntries } });
  return oracle;
}

function runRecover(world: NodeWorld, id: number, since: GrantedSince, listener?: Listener) {
  const whoListens = async (address: string): Promise<Listener> =>
    listener !== undefined && address === addressOf((id % 3) + 1) ? listener : { type: "nobody" };
  return recover({
    dataDir: "/data",
    since,
    onDisk: async () => undefined,
    reporter: silentReporter,
    readTls: async () => undefined,
    // This option must not hide a node that has identified itself.
    oldMachinesAreOff: listener?.type !== "unknown",
    simulated: { disk: world.disk(id), nowMs: NOW_MS, whoListens },
  });
}
