/** A leader whose own disk is slow or stalls, while the disks of its followers decide entries. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { ProposalOutcome } from "../../../src/log.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

/** Small, so that the test is fast; with the defaults the same happens at 64 MiB. */
const CORE = { maxUnpersistedBytes: 1_000_000 };
const PAYLOAD = new Uint8Array(50_000).fill(120);

let world: NodeWorld;
/** Writes of this node's disk wait for `release`. */
let stalled: number | undefined;
let release: () => void;
beforeEach(() => {
  world = new NodeWorld();
  stalled = undefined;
  release = () => undefined;
  for (const id of world.ids) {
    world.setDisk(
      id,
      new FaultyDisk({
        before: ({ name }) => {
          if (id !== stalled || name !== "write") return;
          return new Promise<void>((resolve) => {
            release = () => {
              stalled = undefined;
              resolve();
            };
          });
        },
      }),
    );
  }
});
afterEach(() => world.end());

test("a leader whose disk stalls for 2.5 s refuses what it cannot store, and continues", async () => {
  for (const id of world.ids) await world.start(id, { core: CORE });
  await world.apply("before");
  const { node } = await world.leader();
  stalled = node.node;
  const outcomes: Promise<ProposalOutcome>[] = [];
  for (let time = 0; time < 2_500; time += 100) {
    for (let count = 0; count < 4; count++) outcomes.push(node.propose(PAYLOAD));
    await world.pass(100);
  }
  release();
  const ended = await Promise.all(outcomes);
  const refused = ended.filter(({ type }) => type !== "applied");
  for (const outcome of refused) {
    expect(outcome).toEqual({ type: "not-applied", reason: "overloaded", leader: node.node });
  }
  // the write in flight, and what then reaches the limit
  expect(ended.length - refused.length).toBe(20);
  expect(node.status()).toMatchObject({ role: "leader", lastFault: undefined });
  await world.apply("after");
});
