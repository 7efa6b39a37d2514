/** Reads the nodes' states from their disks after a run, and compares them at the same slot. */

import { envelope } from "../../../src/envelope/envelope.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { epochOf } from "../../../src/paxos/core/model/ballot.ts";
import { SnapshotStore } from "../../../src/paxos/node/snapshots/snapshot-store.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { printView } from "../oracle/oracle-runs.ts";
import { until } from "../until.ts";
import { NODES, type OracleCluster } from "./oracle-cluster.ts";

/** The maximum size of one read from the log, in bytes. */
const READ_BYTES = 1024 * 1024;

/**
 * Waits until all nodes have applied the same slot, and compares their reported states. Then stops
 * them, and compares their disks. The cluster must have no active clients.
 * @returns the differences
 */
export async function compareStates(cluster: OracleCluster): Promise<readonly string[]> {
  const { through, told } = await until("all nodes have applied as much", async () => {
    const statuses = await Promise.all(NODES.map((node) => cluster.node(node).status()));
    const [through, ...others] = statuses.map((status) => status?.log?.appliedThrough);
    if (through === undefined || !others.every((each) => each === through)) return undefined;
    return {
      through,
      told: statuses.map(
        (status) =>
          `${status?.highWaterMs}, ${status?.sequences} sequences, ${status?.leases} leases`,
      ),
    };
  });
  for (const node of NODES) cluster.signal(node, "SIGKILL");
  await Promise.all(NODES.map((node) => cluster.ended(node)));
  const kept = await Promise.all(
    NODES.map((node) => stateOf(cluster.directory(node), node, Number(through))),
  );
  return [
    ...differences(`said after entry ${through}`, told),
    ...differences(`kept of the state after entry ${through}`, kept),
  ];
}

/** Returns excerpts of the strings that start shortly before their first difference. */
function differences(what: string, texts: readonly string[]): readonly string[] {
  const [first = ""] = texts;
  const at = Math.min(
    ...texts
      .map((text) =>
        [...`${text}.`].findIndex((character, index) => character !== `${first}.`[index]),
      )
      .filter((at) => at >= 0),
  );
  if (at === Number.POSITIVE_INFINITY) return [];
  return texts.map(
    (text, index) =>
      `node ${NODES[index]} ${what}: ${at > 40 ? "..." : ""}${text.slice(Math.max(0, at - 40), at + 160)}`,
  );
}

/** Returns the oracle's state after slot `through`. */
async function stateOf(directory: string, node: number, through: number): Promise<string> {
  const oracle = new OracleMachine();
  const machine = envelope({ oracle });
  const storage = await openWal({ directory, node });
  try {
    const snapshots = new SnapshotStore({
      timers: realTimers,
      storage,
      machine,
      diskRoom: { lowBytes: 0, noneBytes: 0 },
      logger: silentLogger,
    });
    let after = (await snapshots.restoreNewest(storage.recovered().image))?.slot ?? 0;
    if (after > through) return `a snapshot through entry ${after}`;
    while (after < through) {
      const entries = await storage.read({
        after: slot(after),
        through: slot(through),
        maxBytes: READ_BYTES,
      });
      for (const { slot: at, origin, kind, payload } of entries) {
        if (kind === "app") {
          machine.apply(payload, { slot: at, epoch: epochOf(origin), earlier: [] });
        }
      }
      const last = entries.at(-1);
      if (last === undefined) return `nothing after entry ${after}`;
      after = last.slot;
    }
    return printView(oracle.state);
  } finally {
    await storage.close();
  }
}
