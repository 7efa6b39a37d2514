/** `connect` clients and application nodes of the previous release and of the present build. */
import { afterEach, expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/client/index.ts";
import {
  checkEffects,
  createExposingCluster,
  PRESENT,
  startCalls,
} from "../../support/processes/exposing-cluster.ts";
import {
  locateModule,
  PREVIOUS_RELEASE,
  unpackReleasedBuild,
} from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { RollingDeploy } from "./rolling-deploy.ts";

const processes = new Processes();
afterEach(() => processes.end());

test(`clients of both builds call every node during an upgrade from ${PREVIOUS_RELEASE} and its rollback`, async () => {
  const command = unpackReleasedBuild(processes.directory());
  const released = { ...PRESENT, library: locateModule(command, "app/index.js") };
  const releasedClient: { connect: typeof connect } = await import(
    locateModule(command, "client/index.js")
  );
  const connects = [releasedClient.connect, connect];
  const cluster = await createExposingCluster(
    processes,
    3,
    // Each build then starts from a snapshot that the other has written.
    { core: { snapshotEntries: 20 } },
  );
  const { endpoints, start, open, close } = cluster;
  onTestFinished(close);

  await Promise.all(endpoints.map((_, index) => start(index, released)));
  // These clients know all nodes, and keep calling during each restart.
  const steady = connects.map((each, index) => startCalls(open({}, each), `steady-${index}`));
  // Each of these knows one node, and keeps its session through all stages.
  const pinned = connects.flatMap((each) =>
    endpoints.map((endpoint) => open({ endpoints: endpoint }, each)),
  );
  const single = new Map<string, number>();

  const callEveryNode = async () => {
    for (const { machines, queries } of pinned) {
      const order = `single-${single.size}`;
      const number = await machines.ledger.issue(order, { claim: order });
      single.set(order, number);
      expect((await queries.ledger.list(number))[0]).toEqual([number, order]);
    }
    // The present leader knows the claims that the leaders of both builds have stored.
    const { issue } = open().machines.ledger;
    for (const [order, number] of single) expect(await issue(order, { claim: order })).toBe(number);
    await Promise.all(steady.map((calls) => calls.progress()));
  };
  const deploy = new RollingDeploy(cluster, released, callEveryNode);

  await callEveryNode();
  await deploy.replaceAll(released, PRESENT);
  await deploy.replaceAll(PRESENT, released);

  await Promise.all(steady.map((calls) => calls.stop()));
  expect(steady.flatMap(({ failed }) => [...failed])).toEqual([]);
  await checkEffects(open(), [...steady, { resolved: single, failed: new Map() }]);
}, 240_000); // six or more restarts under load
