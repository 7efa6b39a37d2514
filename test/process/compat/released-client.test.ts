/**
 * The client of the previous release, on nodes of the present build. It waits for an election, and
 * does not mistake the refusal of a node that knows no leader for a lost lease.
 */
import { status } from "@grpc/grpc-js";
import { afterAll, expect, test } from "vitest";
import type { OracleClient } from "../../../src/client/index.ts";
import { LEADER_HINT_TRAILER } from "../../../src/lib/base/leader-hint.ts";
import { NODES, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { Stubs } from "../../support/processes/stubs.ts";
import { until } from "../../support/until.ts";

const processes = new Processes();
let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
  await processes.end();
});

test("its timestamps, leases and new sequences wait for the next leader", async () => {
  const command = unpackReleasedBuild(processes.directory());
  const released: { readonly OracleClient: typeof OracleClient } = await import(
    locateModule(command, "client/index.js")
  );
  const nodes = await OracleCluster.start();
  cluster = nodes;
  await nodes.waitForCatchUp();
  const user = released.OracleClient.connect(nodes.endpoints, { deadlineMs: 60_000 });
  client = user;
  const lease = await user.acquireLease("holder", { ttlMs: 120_000 });

  let isOver = false;
  const again = async (call: () => Promise<unknown>): Promise<number> => {
    let answers = 0;
    for (; !isOver; answers++) await call();
    return answers;
  };
  let last = await user.getTs();
  const calls = Promise.all([
    again(async () => {
      const next = await user.getTs();
      expect(next).toBeGreaterThan(last);
      last = next;
    }),
    again(() => user.renewLease(lease.id)),
  ]);
  calls.catch(() => undefined); // awaited below

  for (const node of NODES) nodes.signal(node, "SIGKILL");
  await Promise.all(NODES.map((node) => nodes.ended(node)));
  const [first, ...others] = NODES;
  nodes.restart(first); // without a majority, it knows of no leader for as long as this takes
  const stubs = new Stubs(nodes.endpoints[first - 1] ?? "");
  const refusal = await until("a node refuses without the trailer", async () => {
    const answer = await stubs.ask(stubs.tso, stubs.tso.getTs, { count: 1 });
    if (answer.ok) throw new Error("a node without a majority has answered");
    const { code, metadata } = answer.error;
    const isRefusal = code !== status.UNAVAILABLE && metadata.get(LEADER_HINT_TRAILER).length === 0;
    return isRefusal ? answer.error : undefined;
  });
  expect(refusal).toMatchObject({ code: status.FAILED_PRECONDITION, details: "not leader" });
  const block = user.getSeq("orders");
  expect(await stubs.ask(stubs.tso, stubs.tso.getSeq, { key: "orders", count: 1 })).toMatchObject({
    ok: false,
    error: { details: "not leader" },
  });
  for (const node of others) nodes.restart(node);
  expect(await block).toMatchObject({ start: 0n });
  stubs.close();
  await user.getTs();
  isOver = true;
  for (const answers of await calls) expect(answers).toBeGreaterThan(0);

  await user.releaseLease(lease.id);
  await expect(user.renewLease(lease.id)).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
});
