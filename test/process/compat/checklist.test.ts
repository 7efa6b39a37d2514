/** A deployment with the previous release's production options upgrades without any other step. */
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { NODES, type NodeNumber, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { runInstead, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());
const command = unpackReleasedBuild(processes.directory());
const PREVIOUS = { wrapper: runInstead(command) };

async function take(endpoints: string | readonly string[]): Promise<bigint> {
  await using client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  return (await client.getSeq("invoices")).start;
}

test("a single server with --require-data upgrades, and rolls back after an import", async () => {
  const directory = join(processes.directory(), "data");
  const serve = async (path: string, options = {}): Promise<bigint> => {
    const server = await processes.serve(path, ["--require-data"], options);
    return take(server.address).finally(() => server.stop());
  };
  await processes.run(["init", "--state-dir", directory], PREVIOUS);
  expect([await serve(directory, PREVIOUS), await serve(directory)]).toEqual([0n, 1n]);

  const file = join(processes.directory(), "export");
  const imported = join(processes.directory(), "imported");
  await processes.run(["export", file, "--data-dir", directory]);
  await processes.run(["import", file, "--nothing-is-missing", "--data-dir", imported]);
  expect(await serve(imported, PREVIOUS)).toBe(2n);
});

test("a cluster with --require-data and --join upgrades one node at a time", async () => {
  const upgraded = new Set<NodeNumber>();
  let checklist: readonly string[] = [];
  const cluster = await OracleCluster.start({
    command: (node) => (upgraded.has(node) ? undefined : command),
    startArgs: () => checklist,
  });
  onTestFinished(() => cluster.end());
  const numbers = [await take(cluster.endpoints)];
  await cluster.waitForCatchUp();
  checklist = ["--require-data", "--join", NODES.map((node) => cluster.links.address(node)).join()];
  for (const node of NODES) await cluster.restartInTurn(node);
  for (const node of NODES) {
    upgraded.add(node);
    await cluster.restartInTurn(node);
    numbers.push(await take(cluster.endpoints));
  }
  expect(numbers).toEqual([0n, 1n, 2n, 3n]);
}, 240_000); // six restarts, each of which waits until all nodes have caught up
