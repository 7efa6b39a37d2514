/** The data of a single node, in a cluster that grows from the node which took it over. */
import { afterEach, expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { importIntoFileDirectory } from "../../../src/oracle/drivers/file.ts";
import { resolveLimits } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import type { MemberChange } from "../../../src/paxos/core/model/configuration.ts";
import { moveFrom } from "../../../src/recovery/move-from.ts";
import { observe } from "../../support/oracle/oracle-life.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

const world = new NodeWorld(1);
afterEach(() => world.end());

function singleState(): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "limits", limits: resolveLimits({ maxKeys: 20_000 }) });
  tables.change({ type: "clock", clock: 1_000 });
  tables.change({ type: "high-water", highWater: 5_000 });
  for (const key of ["a", "b"]) tables.change({ type: "sequence", key, first: 0n, next: 7n });
  const lease = { id: 3_000, holder: Uint8Array.of(1), holderEpoch: 1n, ttlMs: 9_000 };
  tables.change({ type: "lease", lease: { ...lease, bound: 4_000, expiresAtMs: 10_000 } });
  return tables;
}

test("each machine that joins receives the whole state, and keeps it when the first node has left", async () => {
  const tables = singleState();
  const disk = world.disk(1);
  const address = "node-1:7000";
  await importIntoFileDirectory({ directory: "/old", disk }, tables);
  const node = 1 as NodeId;
  await moveFrom({
    from: "/old",
    membership: {
      node,
      address,
      peers: [{ id: node, address }],
      join: undefined,
      dataDir: "/data",
    },
    engine: "wal",
    logger: silentLogger,
    disk,
  });

  const machines = [1, 2, 3].map(() => new OracleMachine());
  for (const [index, oracle] of machines.entries()) {
    const id = (index + 1) as NodeId;
    const machine = envelope({ oracle });
    if (id === 1) {
      await world.start(id, { machine });
    } else {
      await world.join(id, { machine, join: { through: [address], address: `node-${id}:7000` } });
      await world.until("it has the data", () => oracle.state.sequenceCount === 2);
      await change({ type: "promote", id });
    }
  }
  await (await world.leader()).node.transferLeadership();
  await change({ type: "remove", id: node });
  for (const { state } of machines) expect(observe(state)).toEqual(observe(tables));
});

/** Makes a change, as soon as the leader allows it. */
async function change(wanted: MemberChange): Promise<void> {
  const reasons: string[] = [];
  for (let attempt = 0; attempt < 100; attempt++) {
    const outcome = await (await world.leader()).node.changeMembers(wanted);
    if (outcome.type === "changed") return;
    reasons.push(outcome.type === "unknown" ? "unknown" : outcome.reason);
    await world.pass(10);
  }
  expect.fail(`${wanted.type} was refused: ${reasons.join(", ")}`);
}
