/** How long `close()` of an application's node waits for a witness. */
import { afterEach, expect, test } from "vitest";
import { CLOSE_MS_MAX } from "../../../src/app/node/life-cycle.ts";
import { deriveTimeouts } from "../../../src/paxos/node/timeouts.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { encodeCents, HandWrittenVouchers } from "../../support/hand-written-vouchers.ts";

const release = () => ({ vouchers: new HandWrittenVouchers() });

let cluster: TestCluster<ReturnType<typeof release>>;
afterEach(() => cluster.end());

test("its snapshot stops waiting once the leader is gone", async () => {
  cluster = await TestCluster.start({ seed: 1, machines: release, core: { snapshotEntries: 100 } });
  const leader = await cluster.serves();
  await Promise.all(Array.from({ length: 70 }, () => spend(leader)));
  await cluster.pass(20);
  await spend(leader);
  await cluster.pass(60);
  cluster.silence(leader, 60_000);
  const [other = 0, last = 0] = cluster.ids.filter((id) => id !== leader);
  cluster.kill(other);
  expect(cluster.node(last).log.isSnapshotWorthTaking).toBe(true);
  const { log } = cluster.node(last);
  expect(await measureClose(last)).toBeLessThan(2_000);
  expect(log.status().snapshot).toBeUndefined();
});

test("it keeps its bound with a long election timeout, under a leader without witnesses", async () => {
  // Like 0.11.0, this release has no verdict on a command without a number.
  const older = () => {
    const apply = () => new Uint8Array();
    return { vouchers: Object.assign(new HandWrittenVouchers(), { check: undefined, apply }) };
  };
  const { core } = deriveTimeouts(15_000);
  cluster = await TestCluster.start({ seed: 1, machines: older as typeof release, core });
  const leader = await cluster.serves();
  const follower = cluster.ids.find((id) => id !== leader) ?? 0;
  await cluster.deploy(follower, release);
  await spend(leader);
  await cluster.node(follower).read(() => undefined);
  const ms = await measureClose(follower);
  expect(ms).toBeGreaterThan(20_000);
  expect(ms).toBeLessThanOrEqual(CLOSE_MS_MAX);
});

async function spend(id: number): Promise<void> {
  const outcome = await cluster.node(id).machines.vouchers.propose(encodeCents(1));
  expect(outcome.type).toBe("applied");
}

async function measureClose(id: number): Promise<number> {
  const since = cluster.now;
  await cluster.node(id).close();
  return cluster.now - since;
}
