/** An operator ends the outage that a deleted consumer causes, without a new release. */
import { afterEach, expect, onTestFinished, test } from "vitest";
import { defineMachine, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

const shop = defineMachine({
  state: { carts: table<number, string>() },
  feed: { retentionBytes: 100_000 },
  commands: { put: ({ carts }) => void carts.set(0, "x".repeat(50_000)) },
});

const processes = new Processes();
afterEach(() => processes.end());

/** Returns a function that starts a release on three nodes, which keep their data. */
async function createCluster() {
  const addresses = (await reservePorts(6)).map((port) => `127.0.0.1:${port}`);
  const peers = addresses.slice(0, 3).map((address, at) => ({ id: at + 1, address }));
  const directories = peers.map(() => processes.directory());
  const common = { peers, logger: silentLogger, deadlineMs: 60_000, maxStateBytes: 8 << 20 };
  return async (release: { machines: object; retired?: string[]; init?: boolean }) => {
    const nodes = await Promise.all(
      peers.map(({ id }, at) =>
        startNode({
          ...common,
          ...release,
          machines: release.machines as { shop: typeof shop },
          id,
          directory: directories[at] ?? "",
          oracle: { listen: addresses[3 + at] },
        }),
      ),
    );
    const close = async () => void (await Promise.all(nodes.map((node) => node.close())));
    onTestFinished(close);
    const follower = await until("a follower", () =>
      nodes.find((node) => node.status().role === "follower" && node.status().leader),
    );
    const flags = ["--endpoints", `${addresses[3 + nodes.indexOf(follower)]}`, "--timeout", "60s"];
    const run = (line: string) => runInProcess([...line.split(" ").slice(1), ...flags]);
    return { node: follower, run, close };
  };
}

/** Stores the cursor of the consumer `email`, which no later release runs. */
async function startWithConsumer() {
  const deploy = await createCluster();
  const { node, run, close } = await deploy({ machines: { shop, other: shop }, init: true });
  const handled = Promise.withResolvers<void>();
  const consumer = node.consume("shop", "email", () => handled.resolve(), { from: "start" });
  await node.machines.shop.put(undefined);
  await handled.promise;
  expect(await run("tsoracle tables remove-consumer shop email")).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("TSO_LEASE_HELD"),
  });
  await consumer.close();
  return { deploy, node, run, close };
}

test("the refusal at the feed's limit names a command that ends it, also through a follower", async () => {
  const { node, run } = await startWithConsumer();
  let refusal: unknown;
  while (refusal === undefined) refusal = await node.machines.shop.put(undefined).catch(String);
  const [, line = ""] = /`(tsoracle .*?)`/.exec(`${refusal}`) ?? [];
  expect(await run(`${line}s`)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("emails"),
  });
  expect(await run(line.replace("shop", "shpo"))).toMatchObject({ code: 2 });
  expect(await run(line)).toMatchObject({ code: 0, stderr: "" });
  await node.machines.shop.put(undefined);
});

test("the cursor of a retired machine is removed, and stays so when the machine returns", async () => {
  const { deploy, close } = await startWithConsumer();
  await close();
  const retired = await deploy({ machines: { other: shop }, retired: ["shop"] });
  const line = "tsoracle tables remove-consumer shop email";
  expect(await retired.run(line)).toMatchObject({ code: 0, stderr: "" });
  expect(await retired.run(line)).toMatchObject({ code: 3 });
  await retired.close();
  const { node } = await deploy({ machines: { shop, other: shop } });
  expect(await node.removeConsumer("shop", "email")).toBe(false);
  await node.machines.shop.put(undefined);
});
