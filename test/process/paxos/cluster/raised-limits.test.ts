/**
 * An operator raises a limit of a running cluster: one node after the other is started again with
 * the higher flag, while one still runs the first 0.1.0.
 */

import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import {
  NODES,
  type NodeNumber,
  OracleCluster,
} from "../../../support/processes/oracle-cluster.ts";
import { unpackReleasedBuild } from "../../../support/processes/released-build.ts";
import { logLines, Processes } from "../../../support/processes/server-process.ts";
import { until } from "../../../support/until.ts";

/** Has the last turn: while it runs the old build, no limit can be raised. */
const LAST: NodeNumber = 3;

const processes = new Processes();
let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
  await processes.end();
});

test("a limit is raised once every node reads the command; until then the missing one is named", async () => {
  const released = unpackReleasedBuild(processes.directory(), "oracle-1");
  const updated = new Set<NodeNumber>();
  let flags = ["--max-seq-keys", "2"];
  const nodes = await OracleCluster.start({
    command: (node) => (updated.has(node) ? undefined : released),
    startArgs: () => flags,
  });
  cluster = nodes;
  await nodes.waitForCatchUp();
  client = OracleClient.connect(nodes.endpoints, { deadlineMs: 30_000 });
  const caller = client;
  const getSeq = (key: string) => caller.getSeq(key);
  for (const key of ["a", "b"]) await getSeq(key);
  await expect(getSeq("c")).rejects.toThrow("cap 2 reached");

  for (const node of NODES) {
    if (node === LAST) continue;
    updated.add(node);
    flags = ["--max-seq-keys", "3"];
    await nodes.restartInTurn(node);
  }
  flags = ["--max-seq-keys", "2"];
  await nodes.restartInTurn(LAST); // so that an updated node leads
  const leader = (await nodes.leader()) ?? expect.fail("a node leads");
  expect(updated).toContain(leader);
  // the limit that waits, the one in force, and only the node that holds it back
  const named = new RegExp(`^--max-seq-keys\\D+3\\D+2\\D+${LAST}\\D*$`);
  const leading = nodes.process(leader);
  const { msg: waiting } = await leading.until("it logged that the limit waits", () =>
    logLines(leading.stderr).find(
      ({ event, msg }) => event === "limits-wait" && named.test(`${msg}`),
    ),
  );
  expect((await nodes.node(leader).status())?.waitingLimits).toBe(waiting);
  expect((await nodes.report()).mayFail, "the update can continue").toBe(1);
  await expect(getSeq("c")).rejects.toThrow("cap 2 reached");

  updated.add(LAST);
  flags = [];
  await nodes.restartInTurn(LAST);
  // An earlier call could open a session, whose command would stop the old build first.
  await until("the limit is raised", async () => {
    const status = await nodes.node(leader).status();
    return (status !== undefined && !status.waitingLimits) || undefined;
  });
  await getSeq("c");
  await expect(getSeq("d")).rejects.toThrow("cap 3 reached");

  updated.delete(LAST);
  nodes.node(LAST).mayEnd = true;
  nodes.signal(LAST, "SIGTERM");
  await nodes.ended(LAST);
  nodes.restart(LAST);
  nodes.node(LAST).mayEnd = true;
  const { code, stderr } = await nodes.ended(LAST);
  expect(code).toBe(1);
  expect(stderr, "the old build stops at the command, and says why").toContain(
    "an oracle command has format 2, and this release reads up to 1",
  );
  expect(await getSeq("a")).toMatchObject({ start: 1n });
});
