/**
 * An application that takes numbers and stores orders in one entry loses a majority of its disks.
 * Only its own machines can read such entries, and `tsoracle recover` has them only with `--machines`.
 */
import { afterEach, expect, test } from "vitest";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { loneVoter } from "../../../src/paxos/storage/offline/lone-voter.ts";
import {
  prepareReplacement,
  replaceDirectory,
} from "../../../src/paxos/storage/offline/replaced-directory.ts";
import { withStoppedWal } from "../../../src/paxos/storage/offline/stopped-wal.ts";
import { planRestore } from "../../../src/recovery/plan.ts";
import { RecoveryCommands } from "../../../src/recovery/quorum-loss/commands.ts";
import { buildSuccessorReport } from "../../../src/recovery/quorum-loss/report.ts";
import { readSurvivor } from "../../../src/recovery/quorum-loss/survivor.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { ListMachine, NodeWorld } from "../../support/paxos/node-world.ts";

const NOW_MS = 90_000;

let world: NodeWorld;
afterEach(() => world.end());

/** Stores orders, but for those that say "no". */
class Orders extends ListMachine {
  check(order: Uint8Array): Uint8Array | undefined {
    return decodeUtf8Strict(order) === "no" ? order : undefined;
  }
}

async function start(id: number, snapshotEntries: number) {
  const oracle = new OracleMachine();
  const orders = new Orders();
  const core = { snapshotEntries, snapshotBytes: 2 ** 30 };
  await world.start(id, { machine: envelope({ oracle, orders }), core });
  return { oracle, orders };
}

const SKIPPED = grantedSince({ skip: 1_000 });
const PARTLY_LISTED = grantedSince({ list: { alone: 50n }, skip: 10 });
const LISTED = grantedSince({ list: { alone: 50n, mixed: 50n, together: 50n } });

/** Leaves `alone` at 5, `mixed` at 6 and `together` at 2, and crashes every node. */
async function loseCluster(snapshotEntries: number): Promise<void> {
  world = new NodeWorld();
  const { orders: first } = await start(1, snapshotEntries);
  for (const id of [2, 3]) await start(id, snapshotEntries);
  const { node } = await world.leader();
  const { epoch } = node.status();
  if (epoch === undefined) throw new Error("it leads no more");
  const timing = { now: 1_000, failoverAdvanceMs: 1_000, maxClockJumpMs: 1_000 };
  const takeOver = { type: "take-over", epoch, ...timing, limits: DEFAULT_LIMITS } as const;
  const numbers = channel(node, "oracle");
  const orders = channel(node, "orders");
  await numbers.propose(commandCodec.encode(takeOver));
  const settings = { maxClaims: 10, retentionMs: 0, maxSessions: 10 };
  await numbers.propose(
    commandCodec.encode({ type: "claim-settings", epoch, now: 1_000, settings }),
  );
  await numbers.propose(takeBlocks({ key: "alone", count: 5 }));
  await numbers.propose(takeBlocks({ key: "mixed", count: 2 }));
  for (const [block, order] of [
    [{ key: "mixed", count: 4 }, "yes"],
    [{ key: "mixed", count: 100 }, "no"],
    [{ key: "together", count: 2, claim: "an order" }, "yes"],
  ] as const) {
    const command = takeBlocks(block);
    await orders.proposeTogether([{ channel: "oracle", command }], encodeUtf8(order));
  }
  await world.until("node 1 has both", () => first.commands.length === 2);
  for (const id of world.ids) world.crash(id);
}

test("without the machines, a sequence of a compound entry is not raised to a given value", async () => {
  await loseCluster(100_000);
  const survivor = await withStoppedWal({ directory: "/data", disk: world.disk(1) }, readSurvivor);
  const state = { ...survivor, original: survivor.sequences };
  for (const since of [LISTED, { ...LISTED, skip: 10 }]) {
    expect(() => planRestore(state, since, NOW_MS)).toThrow(
      /for "mixed", "together",.* --machines .* --skip N/,
    );
  }
  const planWithArchive = (key: string, next: bigint) => () => {
    const issued = { sequences: new Map([[key, { first: 0n, next }]]), highWater: 0, damage: [] };
    return planRestore({ ...state, issued }, SKIPPED, NOW_MS);
  };
  expect(planWithArchive("mixed", 6n)).toThrow(/for "mixed",.* --machines .* --archive/);
  expect(planWithArchive("mixed", 2n)).not.toThrow();
  expect(planWithArchive("alone", 50n)).not.toThrow();
});

test("the report shows the next value of a sequence only if it is known", async () => {
  await loseCluster(100_000);
  const report = (instances?: Parameters<typeof readSurvivor>[2]) =>
    withStoppedWal({ directory: "/data", disk: world.disk(1) }, async (log) => {
      const survivor = await readSurvivor(log, undefined, instances);
      const plan = planRestore(
        { ...survivor, original: survivor.sequences },
        PARTLY_LISTED,
        NOW_MS,
      );
      const successor = { clusterId: "new", node: 1, isSkipRepeated: false };
      const { lines } = buildSuccessorReport(survivor, { ...plan, hold: undefined }, successor);
      return lines.filter((line) => line.includes(': "'));
    });
  expect(await report()).toEqual([
    expect.stringMatching(/"mixed"\D+--machines$/),
    expect.stringMatching(/"together"\D+--machines$/),
    '- raised: "alone" from 5 to 50',
    expect.stringMatching(/"mixed" by 10\D+--machines$/),
    expect.stringMatching(/"together" by 10\D+--machines$/),
  ]);
  expect(await report({ oracle: new OracleMachine(), machines: { orders: new Orders() } })).toEqual(
    [
      '- not in the list: "mixed" continues at 16',
      '- not in the list: "together" continues at 12',
      '- raised: "alone" from 5 to 50',
      '- raised: "mixed" from 6 to 16',
      '- raised: "together" from 2 to 12',
    ],
  );
});

test.each([
  ["each sequence resumes after the skipped values", 100_000, SKIPPED, [1_005, 1_006, 1_002]],
  ["the same after a snapshot", 5, SKIPPED, [1_005, 1_006, 1_002]],
  ["no sequence moves if nothing is missing", 100_000, grantedSince({}), [5, 6, 2]],
  ["a list of the other keys needs no machines", 100_000, PARTLY_LISTED, [50, 16, 12]],
  ["with the machines, each sequence resumes at its listed value", 100_000, LISTED, [50, 50, 50]],
] as const)("%s", async (_, snapshotEntries, missing, expected) => {
  await loseCluster(snapshotEntries);
  const instances = { oracle: new OracleMachine(), machines: { orders: new Orders() } };
  const disk = world.disk(1);
  await withStoppedWal({ directory: "/data", disk }, async (log) => {
    const survivor = await readSurvivor(log, undefined, missing === LISTED ? instances : undefined);
    const plan = planRestore({ ...survivor, original: survivor.sequences }, missing, NOW_MS);
    const commandsOf = new RecoveryCommands(survivor.tables, plan).execute;
    const content = await loneVoter(log, { address: "node-1:7000", nowMs: NOW_MS, commandsOf });
    await prepareReplacement(disk, "/data", { ...content, command: "recover" });
    await replaceDirectory(disk, "/data");
  });
  const { beforeRecovery } = await withStoppedWal({ directory: "/data", disk }, readSurvivor);
  expect(beforeRecovery?.get("alone")?.next).toBe(5n);
  const { oracle, orders: stored } = await start(1, snapshotEntries);
  await world.until("it has applied all", () => oracle.state.highWater > NOW_MS + 300_000);
  await world.pass(1_000);
  expect(stored.commands).toEqual(["yes", "yes"]);
  const next = ["alone", "mixed", "together"].map((key) =>
    Number(oracle.state.sequence(key)?.next),
  );
  expect(next).toEqual(expected);

  // a snapshot after the recovery hides the values before it
  world.crash(1);
  const later = await withStoppedWal({ directory: "/data", disk: world.disk(1) }, readSurvivor);
  expect(later.beforeRecovery).toEqual(snapshotEntries === 5 ? undefined : beforeRecovery);
});
