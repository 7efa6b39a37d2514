/**
 * A rolling update as an operator makes it: SIGTERM to one node after the other, the next build on
 * the same directory with the same flags, and the next node when `tsoracle status` says ok. The
 * operator goes back to the first 0.1.0, which is possible until a new format is in use, and
 * updates again permanently. Callers notice nothing but a longer wait.
 */
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { FIRST_FORMAT, FORMATS } from "../../../src/lib/base/member-formats.ts";
import { CallLoad } from "../../support/processes/call-load.ts";
import { NODES, type NodeNumber, OracleCluster } from "../../support/processes/oracle-cluster.ts";
import { unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { until } from "../../support/until.ts";
import { ADMIN_ANYWHERE, AdminClient, adminAddress } from "../../support/wire/admin-client.ts";

/** For each kind of call. */
const CALLERS = 16;
/** Calls of each kind that every mix of the two builds answers. */
const PROGRESS = 200;
const NEWEST_FORMAT = Math.max(...FORMATS);
/** A limit above the default. To raise it is a command in a format that came later. */
const RAISED = 20_000;

const processes = new Processes();
let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
  await processes.end();
});

// In `verify`, `previous-release.test.ts` and `raised-limits.test.ts` make rolling updates.
test.runIf(isNightly)(
  "every node is updated from the first 0.1.0, back, and again, under load: no call fails",
  async () => {
    const released = unpackReleasedBuild(processes.directory(), "oracle-1");
    const updated = new Set<NodeNumber>();
    // a client's session is stored in a format of its own
    let flags: readonly string[] = ["--sessions-max", "0"];
    const nodes = await OracleCluster.start({
      command: (node) => (updated.has(node) ? undefined : released),
      startArgs: (node) => {
        if (!updated.has(node)) return [];
        // as the Helm chart has it: without effect for a disk that belongs to a cluster
        const members = NODES.map((each) => nodes.links.address(each));
        return [...ADMIN_ANYWHERE, "--join", members.join(","), ...flags];
      },
    });
    cluster = nodes;
    await nodes.waitForCatchUp();
    client = OracleClient.connect(nodes.endpoints);
    const load = new CallLoad(client, CALLERS);
    const restart = async (node: NodeNumber): Promise<void> => {
      await nodes.restartInTurn(node);
      for (const each of updated) await expectFormats(nodes, each, updated);
      await load.progress(PROGRESS);
    };
    const update = async (): Promise<void> => {
      for (const node of NODES) {
        updated.add(node);
        await restart(node);
      }
    };

    await load.progress(PROGRESS);
    await update();
    for (const node of NODES) {
      updated.delete(node);
      await restart(node);
    }
    flags = ["--max-seq-keys", String(RAISED)];
    await update();
    await until("a new format is in use", async () => {
      const leader = await nodes.leader();
      const status = leader && (await nodes.node(leader).status());
      return status?.maxSequences === RAISED || undefined;
    });
    await load.progress(PROGRESS);
    const faults = await load.end();
    process.stdout.write(`${load.figures()}\n`);
    expect(faults).toEqual([]);
  },
  240_000, // nine restarts, each of which waits until all nodes are in step
);

/** Waits until `asked`, an updated node, knows which formats each node reads. */
async function expectFormats(
  nodes: OracleCluster,
  asked: NodeNumber,
  updated: ReadonlySet<NodeNumber>,
): Promise<void> {
  const admin = new AdminClient(await adminAddress(nodes.process(asked)));
  try {
    await expect
      .poll(() => admin.call("ReportCapabilities"), { message: `according to node ${asked}` })
      .toMatchObject({
        members: NODES.map((node) => ({
          reachable: true,
          max_readable_version: updated.has(node) ? NEWEST_FORMAT : FIRST_FORMAT,
          active_write_version: updated.size === NODES.length ? NEWEST_FORMAT : FIRST_FORMAT,
        })),
      });
  } finally {
    admin.close();
  }
}
