/**
 * A link drops everything for a while. Once it works again, connections from before stay silent
 * until TCP sends again, after a pause that has grown with the time of the interruption.
 */

import { afterEach, expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import type { PeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { defineTransport } from "../../../src/paxos/transport/transport.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

/** @returns the time from the end of the interruption to the first entry that is applied, ms */
async function interrupt(
  lostMs: number,
  silentMs: number,
  options: PeerTransportOptions = {},
): Promise<number> {
  world = new NodeWorld(3, 2);
  for (const id of world.ids) {
    const open = world.network.transport(`node-${id}:7000`);
    await world.start(id, {
      transport: defineTransport((identity, receiver) => open(identity, receiver, options)),
    });
  }
  await world.apply("before");
  await world.pass(2_000);
  const { node } = await world.leader();
  const [other = 0, dead = 0] = world.ids.filter((id) => id !== node.node);
  world.crash(dead); // so that the two others need their link
  await world.pass(1_000);
  const link = [`node-${node.node}:7000`, `node-${other}:7000`] as const;
  world.network.hold(...link, true);
  await world.pass(lostMs);
  world.network.restore(...link, silentMs);
  const restoredAt = world.timers.now();
  let appliedAt: number | undefined;
  while (appliedAt === undefined) {
    for (const id of [other, node.node]) {
      void world
        .running(id)
        .node.propose(encodeUtf8("after"))
        .then(({ type }) => {
          if (type === "applied") appliedAt ??= world.timers.now();
        });
    }
    await world.pass(50);
  }
  return appliedAt - restoredAt;
}

test.each([
  [5_000, 0],
  [5_000, 1_200],
  [12_000, 8_000],
  [12_000, 60_000],
])(
  "entries flow soon after %d ms without a link, though old connections are silent for %d ms more",
  async (lostMs, silentMs) => {
    expect(await interrupt(lostMs, silentMs)).toBeLessThan(2_500);
  },
);

test("a silent control lane reconnects the other lanes before they count as stalled", async () => {
  expect(await interrupt(12_000, 8_000, { stallMs: 60_000 })).toBeLessThan(2_500);
});
