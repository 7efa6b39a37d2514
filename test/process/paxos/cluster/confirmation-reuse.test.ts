/** `--reuse-confirmation` is rolled in and out, while callers ask every node for timestamps. */
import { expect, onTestFinished, test } from "vitest";
import { checkTimestampOrder } from "../../../../src/testing/checkers/oracle.ts";
import { DirectCallers } from "../../../support/processes/direct-callers.ts";
import {
  NODES,
  type NodeNumber,
  OracleCluster,
} from "../../../support/processes/oracle-cluster.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { until } from "../../../support/until.ts";

/** The maximum, so that a confirmation outlasts an election even on a busy machine. */
const REUSE_MS = 1_000;

test.each(["a reset", ...nightlyOnly("a handover")])(
  "timestamps stay in order, also when %s replaces the last leader with the option",
  async (lastFailover) => {
    const reusing = new Set<NodeNumber>();
    const cluster = await OracleCluster.start({
      startArgs: (node) => (reusing.has(node) ? ["--reuse-confirmation", `${REUSE_MS}ms`] : []),
    });
    onTestFinished(() => cluster.end());
    await cluster.waitForCatchUp();
    const callers = new DirectCallers(cluster.endpoints);
    onTestFinished(async () => void (await callers.stop()));

    const ask = (node: NodeNumber) => callers.ask(cluster.node(node).endpoint);
    const findLeader = () =>
      until("a leader with its own option in effect grants a timestamp", async () => {
        const leader = await cluster.leader();
        if (leader === undefined) return undefined;
        const status = await cluster.node(leader).status();
        const expected = reusing.has(leader) ? REUSE_MS : undefined;
        if (status?.reuseConfirmationMs !== expected) return undefined;
        return (await ask(leader)) ? leader : undefined;
      });
    /** Cuts the leader off, and asks it as soon as its successor has granted a timestamp. */
    const resetLeader = async () => {
      const leader = await findLeader();
      // Only refused connections cause an election before the last confirmation has expired (E6).
      const proxy = cluster.links.proxies.get(leader);
      proxy?.close();
      for (const peer of listPeers(leader)) {
        cluster.links.hold({ from: leader, to: peer });
        cluster.links.cut({ from: leader, to: peer });
      }
      await until("a successor grants a timestamp", async () =>
        (await Promise.all(listPeers(leader).map(ask))).find(Boolean),
      );
      await ask(leader);
      proxy?.open();
      cluster.links.heal();
      await cluster.waitForCatchUp();
    };

    const first = await findLeader();
    for (const node of [...listPeers(first), first]) {
      reusing.add(node);
      await cluster.restartInTurn(node);
    }
    await resetLeader();

    const stopReusing = async (node: NodeNumber) => {
      reusing.delete(node);
      await cluster.restartInTurn(node);
    };
    await stopReusing(await findLeader());
    const last = await findLeader();
    for (const node of listPeers(last)) if (reusing.has(node)) await stopReusing(node);
    if (lastFailover === "a reset") await resetLeader();
    await stopReusing(last);
    await findLeader();

    const { timestamps } = await callers.stop();
    expect(checkTimestampOrder(timestamps).slice(0, 3)).toEqual([]);
    expect(new Set(timestamps.map(({ epoch }) => epoch)).size).toBeGreaterThanOrEqual(5);
  },
  240_000, // six restarts, each of which waits until all nodes have caught up
);

function listPeers(node: NodeNumber): readonly NodeNumber[] {
  return NODES.filter((each) => each !== node);
}
