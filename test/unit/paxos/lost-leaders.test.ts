/** Leaders that die: the others notice it, and do not wait for an election timeout (rule E6). */

import { afterEach, expect, test } from "vitest";
import { createPrng, prngFrom } from "../../../src/lib/base/prng.ts";
import { defineTransport } from "../../../src/paxos/transport/transport.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

/** Much less than an election timeout, and much more than three rounds of messages. */
const SOON_MS = 200;

let world: NodeWorld;
afterEach(() => world.end());

/** Starts a cluster of five that has worked for a while. */
async function five(seed: number): Promise<void> {
  world = new NodeWorld(5, 1);
  for (const id of world.ids) await world.start(id, { random: createPrng(seed * 100 + id) });
  await world.apply("one");
  await world.pass(1_000);
}

/** @returns the time until another node leads, ms */
async function loseLeader(): Promise<number> {
  const { node } = await world.leader();
  const lostAt = world.timers.now();
  world.crash(node.node);
  await world.leader();
  return world.timers.now() - lostAt;
}

// with these seeds three of the four that are left campaign at the same time
test.each([3, 5])("the highest of several candidates wins, seed %i", async (seed) => {
  await five(seed);
  expect(await loseLeader()).toBeLessThan(SOON_MS);
});

test.each([0, 20, 100, 400])(
  "a leader that dies %i ms after it took over is replaced quickly",
  async (afterMs) => {
    await five(1);
    expect(await loseLeader()).toBeLessThan(SOON_MS);
    await world.pass(afterMs);
    expect(await loseLeader()).toBeLessThan(SOON_MS);
  },
);

test("a restarted node that is still applying a long log lets another one lead (E4)", async () => {
  world = new NodeWorld(3, 1);
  let reads: PromiseWithResolvers<void> | undefined;
  const before = ({ name }: { readonly name: string }) =>
    name === "readPart" ? reads?.promise : undefined;
  world.setDisk(3, new FaultyDisk({ before }));
  await world.start(1);
  // Node 2 is not told of the leader's death and draws long delays, so node 3 would be first.
  await world.start(2, {
    random: prngFrom(() => 0.99),
    transport: defineTransport((identity, receiver) =>
      world.network.transport("node-2:7000")(identity, {
        ...receiver,
        onConnectionLost: () => undefined,
      }),
    ),
  });
  await world.start(3);
  await world.apply("one");
  await (await world.leader()).node.transferLeadership({ to: world.ids[0] });
  await world.apply("two");
  const { node } = await world.leader();
  await Promise.all(Array.from({ length: 10_500 }, () => node.propose(Uint8Array.of(120))));
  await world.pass(500);
  await world.running(3).node.close();
  await world.start(3, {
    random: prngFrom(() => 0),
    transport: defineTransport((identity, receiver) => {
      reads = Promise.withResolvers(); // the log is open by now, and its entries are read again to be applied
      return world.network.transport("node-3:7000")(identity, receiver);
    }),
  });
  await world.pass(1_000);
  world.lines.length = 0;
  world.crash(node.node);
  await world.pass(2_900);
  const roles = world.lines.filter(({ event }) => event === "role-changed");
  expect(world.running(3).machine.commands.length).toBeLessThan(500);
  reads?.resolve();
  expect(roles).toMatchObject([
    { node: 2, role: "candidate" },
    { node: 2, role: "leader" },
  ]);
});
