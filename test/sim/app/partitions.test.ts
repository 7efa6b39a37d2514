/** Commands travel to the leader on the transfer lane, which can stall on its own (rule F7). */
import { expect, test } from "vitest";
import { TestCluster } from "../../../src/testing/index.ts";
import { v1 } from "../../support/ledger-releases.ts";

/** The lanes open in a random order, so some seeds catch only the control lane while it dials. */
test.each([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])(
  "seed %i: a follower's commands succeed after a partition that began while it was connecting",
  async (seed) => {
    await using cluster = await TestCluster.start({ machines: { ledger: v1 }, seed });
    const id = cluster.ids.find((each) => each !== cluster.leader) ?? 0;
    for (const connectingMs of [1, 2, 3, 4, 5, 6, 7, 8]) {
      cluster.kill(id);
      cluster.restart(id);
      await cluster.pass(connectingMs);
      cluster.partition(id, 300);
      await cluster.pass(5_000);

      const call = cluster.node(id).machines.ledger.issue({ id: connectingMs, fails: false });
      await expect(call).resolves.toBe(BigInt(connectingMs));
    }
  },
);

test("a follower's command does not wait for the leader's next tick", async () => {
  const tickMs = 50;
  await using cluster = await TestCluster.start({ machines: { ledger: v1 }, core: { tickMs } });
  const { ledger } = cluster.node(cluster.ids.find((id) => id !== cluster.leader) ?? 0).machines;
  await ledger.issue({ id: 0, fails: false });
  const commands = 20;
  const before = cluster.now;
  for (let id = 1; id <= commands; id++) await ledger.issue({ id, fails: false });
  expect((cluster.now - before) / commands).toBeLessThan(tickMs / 2);
});
