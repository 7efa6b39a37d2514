/** Frameworks call the lifecycle hooks that an injected object has. */
import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { TestCluster } from "../../../../src/testing/index.ts";

const NEST_HOOKS = [
  "onModuleInit",
  "onApplicationBootstrap",
  "onModuleDestroy",
  "beforeApplicationShutdown",
  "onApplicationShutdown",
];
const shop = defineMachine({ state: {}, commands: { buy: () => 1 }, queries: { count: () => 2 } });

test("no machine of a node or of a client has a lifecycle hook of NestJS", async () => {
  const expose = { shop: ["buy", "count"] };
  await using cluster = await TestCluster.start({ machines: { shop }, expose, nodes: 1 });
  for (const { machines, queries } of [cluster.node(1), cluster.connect()]) {
    for (const provider of [machines, machines.shop, queries, queries.shop]) {
      expect(NEST_HOOKS.filter((hook) => Reflect.get(provider, hook) !== undefined)).toEqual([]);
    }
    await expect(Reflect.get(machines.shop, "onSale")()).rejects.toThrow("buy");
  }
});
