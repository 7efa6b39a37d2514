/**
 * A rolling restart as an operator makes it: SIGTERM to one node after the other, and the next one
 * when `tsoracle status` says ok. Callers notice nothing but a longer wait. It prints the worst;
 * more of it:
 *
 *     npm run build && ROUNDS=5 CALLERS=64 npx vitest run test/process/paxos/cluster/rolling-restart.test.ts
 */
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { CallLoad } from "../../../support/processes/call-load.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";

const ROUNDS = Number(process.env["ROUNDS"] ?? 1);
/** For each kind of call. */
const CALLERS = Number(process.env["CALLERS"] ?? 16);

let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
});

test(`every node is restarted, ${ROUNDS} time(s), under load: no call fails`, {
  timeout: 120_000 + ROUNDS * 180_000,
}, async () => {
  const nodes = await OracleCluster.start();
  cluster = nodes;
  await nodes.waitForCatchUp();
  client = OracleClient.connect(nodes.endpoints);
  const load = new CallLoad(client, CALLERS);
  let handedOver = 0;
  for (const node of Array.from({ length: ROUNDS }, () => NODES).flat()) {
    const { stderr } = await nodes.restartInTurn(node);
    handedOver += stderr.includes("leadership was handed over") ? 1 : 0;
  }
  const faults = await load.end();
  process.stdout.write(
    `${handedOver} of ${3 * ROUNDS} nodes that were restarted led; ${load.figures()}\n`,
  );
  expect(faults).toEqual([]);
  // who led at the beginning of a round is restarted in it
  expect(handedOver).toBeGreaterThanOrEqual(ROUNDS);
});
