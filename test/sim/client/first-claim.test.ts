/** The first entry of an application that takes a number with a claim. */
import { expect, test } from "vitest";
import { blockStarts, describeRefusal, takeBlocks } from "../../../src/oracle/blocks.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { seedsUpTo } from "../../support/seeds.ts";

const EMPTY = new Uint8Array();
const machines = () => ({
  ledger: {
    check: () => undefined,
    apply: () => EMPTY,
    capture: () => ({ chunks: () => [], release: () => undefined }),
    stage: () => expect.unreachable("no snapshot is restored here"),
  },
});

async function takeFirst(cluster: FailoverCluster<ReturnType<typeof machines>>) {
  const command = takeBlocks({ key: "invoices", count: 1, claim: "order-1" });
  const log = cluster.node(await cluster.serves()).channel("ledger");
  const outcome = await log.proposeTogether([{ channel: "oracle", command }], EMPTY);
  if (outcome.type === "applied") return blockStarts(outcome.earlier[0]);
  return outcome.type === "refused" ? describeRefusal(outcome.result) : outcome.type;
}

test.each([1, 3, 5])("a new cluster of %d takes it as soon as it serves", async (nodes) => {
  for (const seed of [0, ...seedsUpTo(9)]) {
    const cluster = await FailoverCluster.start({ seed, nodes, machines });
    try {
      expect(await takeFirst(cluster)).toEqual([0n]);
    } finally {
      await cluster.end();
    }
  }
});

test("with sessions off, claims stay off until an entry needs them", async () => {
  const cluster = await FailoverCluster.start({ machines, server: { claims: { maxSessions: 0 } } });
  try {
    await cluster.pass(5_000);
    expect(await takeFirst(cluster)).toBe("claims-off");
    await cluster.pass(1_000);
    expect(await takeFirst(cluster)).toEqual([0n]);
  } finally {
    await cluster.end();
  }
});

test("a take-over of an existing state does not enable claims", async () => {
  const claims = { maxSessions: 0 };
  const cluster = await FailoverCluster.start({ machines, server: { claims } });
  try {
    claims.maxSessions = 100;
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.heal();
    await cluster.pass(120_000);
    expect(cluster.node(1).oracle?.state.claims.settings).toBeUndefined();
  } finally {
    await cluster.end();
  }
});
