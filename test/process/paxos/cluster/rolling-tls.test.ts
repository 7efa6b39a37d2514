/**
 * A running cluster moves to TLS between its nodes, and back, by restarts of one node after the
 * other: first they accept both, then they demand it.
 */
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { CallLoad } from "../../../support/processes/call-load.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";

/** For each kind of call. */
const CALLERS = 16;
/** Calls of each kind that every mix of nodes answers. */
const PROGRESS = 200;

const PLAIN: readonly string[] = [];
const TLS = [
  ...["--peer-tls-cert", locatePem("nodes/node.pem")],
  ...["--peer-tls-key", locatePem("nodes/node.key")],
  ...["--peer-tls-ca", locatePem("nodes/authority.pem")],
];
const EITHER = [...TLS, "--peer-tls-optional"];

let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
});

test("a cluster moves to TLS between its nodes, and back, under load: no call fails", async () => {
  let args = PLAIN;
  const nodes = await OracleCluster.start({ startArgs: () => args });
  cluster = nodes;
  await nodes.waitForCatchUp();
  client = OracleClient.connect(nodes.endpoints);
  const load = new CallLoad(client, CALLERS);
  const restartAll = async (next: readonly string[]): Promise<void> => {
    args = next;
    for (const node of NODES) {
      await nodes.restartInTurn(node);
      await load.progress(PROGRESS);
    }
  };
  const logs = (): string => NODES.map((node) => nodes.process(node).stderr).join("");

  await restartAll(EITHER);
  expect(logs()).toContain("without TLS: it does not speak TLS");
  await restartAll(TLS);
  expect(logs(), "in the first round every node got its certificate").not.toMatch(/TLS/);
  await restartAll(EITHER);
  await restartAll(PLAIN);
  const faults = await load.end();
  process.stdout.write(`${load.figures()}\n`);
  expect(faults).toEqual([]);
});
