/** The simulated clusters with compound entries: faulty ledgers, and nodes that close. */
import { describe, expect, onTestFinished, test } from "vitest";
import type { Channel } from "../../../src/envelope/channel.ts";
import type { StateMachine } from "../../../src/log.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { TestCluster } from "../../../src/testing/app/test-cluster.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import type { SimulatedCluster } from "../../../src/testing/failover/simulated-cluster.ts";
import { FAULTY_LEDGERS, OrderLedger } from "../../support/faulty-ledgers.ts";

interface Kit {
  readonly cluster: Omit<SimulatedCluster<unknown>, "node"> & { node(id: number): unknown };
  channelOf(id: number): Channel;
  close(id: number): Promise<void> | undefined;
}

const KITS: Record<
  string,
  (create: () => StateMachine, core?: { snapshotEntries: number }) => Promise<Kit>
> = {
  async FailoverCluster(create, core) {
    const cluster = await FailoverCluster.start({ machines: () => ({ ledger: create() }), core });
    return {
      cluster,
      channelOf: (id) => cluster.node(id).channel("ledger"),
      close: (id) => cluster.node(id).log?.close(),
    };
  },
  async TestCluster(create, core) {
    const cluster = await TestCluster.start({ machines: () => ({ ledger: create() }), core });
    return {
      cluster,
      channelOf: (id) => cluster.node(id).machines.ledger,
      close: (id) => cluster.node(id).close(),
    };
  },
};

const BLAME =
  /^a bug in your state machine.* Look for .*\nnode \d ended at \d+ ms: TSO_WRONG_FORMAT: ledger (accepts|refuses) entry \d+/;

function propose(ledger: Channel, order: number) {
  const number = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };
  return ledger.proposeTogether([number], Buffer.from(`Order-${order}`));
}

/** Sends the same orders before and after a restart of each node, as a user's test would. */
async function orderAndRestart({ cluster, channelOf }: Kit): Promise<void> {
  for (const id of cluster.ids) {
    for (let order = 0; order < 3 + 3 * id; order++) {
      await cluster.until("an order is answered", async () => {
        return "result" in (await propose(channelOf(await cluster.serves()), order));
      });
    }
    await cluster.pass(500);
    cluster.kill(id);
    await cluster.heal();
    await cluster.states();
  }
}

/** A server exits if its log is closed first, which is the only way in a `FailoverCluster`. */
async function expectOnlyClosed(cluster: Kit["cluster"]): Promise<void> {
  await cluster.pass(100);
  for (const fault of cluster.faults.splice(0)) expect(fault).toContain("TSO_CLOSED");
}

describe.each(Object.entries(KITS))("%s", (kitName, start) => {
  async function startHealthy(): Promise<Kit & { readonly leader: number }> {
    const kit = await start(() => new OrderLedger(), { snapshotEntries: 5 });
    onTestFinished(() => kit.cluster.end());
    const leader = await kit.cluster.serves();
    // The first verdict is witnessed immediately, and the second after an interval.
    for (const order of [0, 1]) await propose(kit.channelOf(leader), order);
    return { ...kit, leader };
  }

  test.each(Object.entries(FAULTY_LEDGERS))("blames a ledger that %s", async (name, prepare) => {
    // A snapshot replaces the state of a reused instance, which is then harmless.
    const kit = await start(prepare(), { snapshotEntries: name.includes("snapshot") ? 5 : 200 });
    const failure = await orderAndRestart(kit).catch((error: Error) => error.message);
    if (kitName === "TestCluster" && name.includes("reused")) {
      // An application's node refuses such an instance before it can differ.
      await expect(kit.cluster.end()).rejects.toThrow("TSO_INVALID_OPTION: machine ledger");
      return;
    }
    if (failure !== undefined) expect(failure).toMatch(BLAME);
    await expect(kit.cluster.end()).rejects.toThrow(BLAME);
    expect(kit.cluster.now).toBeLessThan(30_000);
  });

  test("does not blame a correct ledger", async () => {
    await orderAndRestart(await startHealthy());
  });

  test("lets a test expect that stop, and correct the ledger", async () => {
    let isEdited = false;
    const { cluster, channelOf } = await start(() => new OrderLedger({ refuses: () => isEdited }));
    onTestFinished(() => cluster.end());
    const leader = await cluster.serves();
    const follower = leader === 1 ? 2 : 1;
    await propose(channelOf(leader), 0);
    await cluster.pass(500);
    isEdited = true;
    cluster.kill(follower);
    cluster.restart(follower);
    await cluster.pass(1_000);
    expect(() => cluster.node(follower)).toThrow(/is not running: a bug in your state machine/);
    await expect(cluster.until("nothing", () => false)).rejects.toThrow(BLAME);
    isEdited = false;
    await cluster.heal();
    expect(cluster.faults.splice(0)).toHaveLength(1);
  });

  test.each<[string, (kit: Kit, leader: number) => unknown]>([
    ["the leader", ({ close }, leader) => close(leader)],
    ["a follower", ({ close }, leader) => close(leader === 1 ? 2 : 1)],
    ["all nodes together", ({ cluster, close }) => Promise.all(cluster.ids.map(close))],
    [
      "all nodes in turn",
      async ({ cluster, close }) => {
        for (const id of cluster.ids) await close(id);
      },
    ],
    [
      "a leader without a quorum",
      ({ cluster, close }, leader) => {
        for (const id of cluster.ids) if (id !== leader) cluster.kill(id);
        return close(leader);
      },
    ],
  ])("closes %s while a witness is due", async (_, act) => {
    const kit = await startHealthy();
    const began = kit.cluster.now;
    await act(kit, kit.leader);
    expect(kit.cluster.now - began).toBeLessThan(10_000);
    await expectOnlyClosed(kit.cluster);
  });

  test("settles the proposals of a leader that is killed", async () => {
    const { cluster, channelOf, leader } = await startHealthy();
    const outcome = propose(channelOf(leader), 2);
    await cluster.pass(1);
    cluster.kill(leader);
    expect(await Promise.race([outcome, cluster.pass(5_000)])).toMatchObject({ type: "unknown" });
  });
});

test.each(["kill", "end"] as const)(
  "a log that waits for its witness closes at %s",
  async (how) => {
    const cluster = await FailoverCluster.start({
      machines: () => ({ ledger: new OrderLedger() }),
    });
    onTestFinished(() => cluster.end());
    const node = cluster.node(await cluster.serves());
    for (const order of [0, 1]) await propose(node.channel("ledger"), order);
    // The result is an error, because the disk has crashed.
    const closed = Promise.allSettled([node.log?.close()]).then(() => "closed");
    await (how === "kill" ? cluster.kill(node.id) : cluster.end());
    expect(await Promise.race([closed, cluster.pass(5_000)])).toBe("closed");
    await expectOnlyClosed(cluster);
  },
);

test.each(["kill", "end"] as const)("an application's node closes after %s", async (how) => {
  const cluster = await TestCluster.start({ machines: () => ({ ledger: new OrderLedger() }) });
  onTestFinished(() => cluster.end());
  const leader = await cluster.serves();
  const node = cluster.node(leader);
  for (const order of [0, 1]) await propose(node.machines.ledger, order);
  await (how === "kill" ? cluster.kill(leader) : cluster.end());
  const closed = node.close().then(() => "closed");
  expect(await Promise.race([closed, cluster.pass(5_000)])).toBe("closed");
});
