/**
 * A `TestCluster` loses its leader during a call, and is then upgraded node by node.
 *
 *     npx tsx examples/test-kit/upgrade.ts
 */
import { defineMachine, table } from "tsoracle/app";
import { TestCluster } from "tsoracle/testing";

const v1 = defineMachine({
  state: { tickets: table<bigint, string>() },
  commands: {
    open({ tickets }, title: string, tx) {
      const number = tx.nextNumber("tickets", { first: 1n });
      tickets.set(number, title);
      return number;
    },
  },
});
const v2 = defineMachine({
  state: v1.state,
  commands: { ...v1.commands, close: ({ tickets }, number: bigint) => tickets.delete(number) },
});

const cluster = await TestCluster.start({ machines: { desk: v1 }, seed: 1 });
try {
  const follower = cluster.node(cluster.leader === 1 ? 2 : 1);
  await follower.machines.desk.open("first");
  const armed = cluster.arm("leader", "app/before-propose=kill");
  console.log("after a failover:", await follower.machines.desk.open("second"));
  console.log("kills:", armed.happened.get("app/before-propose"));
  await cluster.heal();

  for (const id of cluster.ids) {
    const node = await cluster.deploy(id, { desk: v2 });
    console.log(`node ${id}:`, await node.machines.desk.close(1n).catch((error) => error.code));
  }
} finally {
  await cluster.end();
}
