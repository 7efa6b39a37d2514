/**
 * A standalone cluster is upgraded from the previous release and rolled back, while clients of both
 * builds call it. It has the default options, so sessions are on. `remote-calls.test.ts` does the
 * same with an application.
 */
import { afterAll, expect, onTestFinished, test } from "vitest";
import * as present from "../../../src/client/index.ts";
import { CallLoad } from "../../support/processes/call-load.ts";
import { NODES, type NodeNumber, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import {
  locateModule,
  PREVIOUS_RELEASE,
  unpackReleasedBuild,
} from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

type Build = "previous" | "present";

/** The concurrent calls of each kind, per client. */
const CALLERS = 8;
/** The calls of each kind that each client completes at every stage. */
const PROGRESS = 200;

const processes = new Processes();
afterAll(() => processes.end());

test(`no call fails during an upgrade from ${PREVIOUS_RELEASE} and its rollback`, async () => {
  const command = unpackReleasedBuild(processes.directory());
  const previous: typeof present = await import(locateModule(command, "client/index.js"));
  const builds: Record<NodeNumber, Build> = { 1: "previous", 2: "previous", 3: "previous" };
  const cluster = await OracleCluster.start({
    command: (node) => (builds[node] === "previous" ? command : undefined),
  });
  onTestFinished(() => cluster.end());
  await cluster.waitForCatchUp();
  expect(await cluster.node(1).status()).toMatchObject({ version: PREVIOUS_RELEASE });
  const calls = startCalls(previous, cluster.endpoints);

  const findLeader = () => until("a node leads", () => cluster.leader());
  /** A busy machine can cause an election at any time, so the leader is checked after the calls. */
  const callUnderLeader = async (build: Build): Promise<NodeNumber> => {
    for (let attempts = 0; attempts < 10; attempts++) {
      const leader = await findLeader();
      if (builds[leader] !== build) {
        await cluster.restartInTurn(leader);
        continue;
      }
      await calls.progress();
      if ((await findLeader()) === leader) return leader;
    }
    return expect.fail(`no node of the ${build} build kept the leadership`);
  };
  const replaceAll = async (from: Build, to: Build) => {
    const follower = (await findLeader()) === 1 ? 2 : 1;
    builds[follower] = to;
    await cluster.restartInTurn(follower);
    const leader = await callUnderLeader(from);

    // Only their sessions let the clients retry the sequence requests that this crash interrupts.
    cluster.signal(leader, "SIGKILL");
    await cluster.ended(leader);
    // The majority now needs one node of each build.
    await calls.progress();
    builds[leader] = to;
    cluster.restart(leader);
    await cluster.waitForCatchUp();
    await callUnderLeader(to);

    for (const node of NODES.filter((each) => builds[each] === from)) {
      builds[node] = to;
      await cluster.restartInTurn(node);
    }
    await calls.progress();
  };

  await calls.progress();
  await replaceAll("previous", "present");
  await replaceAll("present", "previous");
  expect(await calls.end()).toEqual([]);
}, 240_000); // six or more restarts under load, each of which waits until all nodes have caught up

/** Starts a load with a client of each build. `end` returns the failed calls and the violations. */
function startCalls(previous: typeof present, endpoints: readonly string[]) {
  const clients = [previous, present].map(({ OracleClient }) => OracleClient.connect(endpoints));
  for (const client of clients) onTestFinished(() => client.close());
  const loads = clients.map((client, index) => new CallLoad(client, CALLERS, `orders-${index}`));
  let claims = 0n;
  let lastToken = 0n;
  return {
    /** Waits for more calls, and checks that claims and fencing tokens outlive earlier stages. */
    async progress() {
      for (const client of clients) {
        claims++;
        for (let number = 0n; number < claims; number++) {
          const { start } = await client.getSeq("invoices", 1, { claim: `order-${number}` });
          expect(start).toBe(number);
        }
        const token = await client.withLease("worker", { ifHeld: "wait" }, (lease) => lease.token);
        expect(token).toBeGreaterThan(lastToken);
        lastToken = token;
      }
      await Promise.all(loads.map((load) => load.progress(PROGRESS)));
    },
    async end() {
      return (await Promise.all(loads.map((load) => load.end()))).flat();
    },
  };
}
