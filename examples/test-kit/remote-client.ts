/**
 * A remote client calls a `TestCluster` through a failover, as a user of its access rules.
 *
 *     npx tsx examples/test-kit/remote-client.ts
 */
import { defineMachine } from "tsoracle/app";
import { TestCluster } from "tsoracle/testing";

const desk = defineMachine({
  state: {},
  commands: { open: (_tables, _input, tx) => `${tx.user}/${tx.nextNumber("desk", { first: 1n })}` },
});

const cluster = await TestCluster.start({
  machines: { desk },
  expose: { desk: ["open"] },
  access: { web: { call: { desk: true } } },
});
try {
  const app = cluster.connect({ user: "web" });
  console.log(await app.machines.desk.open());
  cluster.arm("leader", "app/before-propose=kill");
  console.log(await app.machines.desk.open());
} finally {
  await cluster.end();
}
