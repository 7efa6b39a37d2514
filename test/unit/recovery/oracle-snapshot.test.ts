import * as fc from "fast-check";
import { expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { encodeSnapshot, SnapshotReader } from "../../../src/lib/disk/snapshot-format.ts";
import type { StateMachine } from "../../../src/log.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { OracleTables } from "../../../src/oracle/rules/state.ts";
import { oracleSnapshot } from "../../../src/recovery/first-node.ts";
import { applyBytes, OracleLife, observe, snapshotOf } from "../../support/oracle/oracle-life.ts";
import { anyLife } from "../../support/oracle/oracle-steps.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";
import { property } from "../../support/property.ts";

/** Restores the state as a node of a cluster does, from chunks of `length` bytes. */
async function restore(tables: OracleTables, machine: StateMachine, length: number): Promise<void> {
  const encoded: Uint8Array[] = [];
  for await (const piece of encodeSnapshot(oracleSnapshot(tables).chunks())) encoded.push(piece);
  const bytes = Buffer.concat(encoded);
  const reader = new SnapshotReader();
  const sink = machine.stage();
  for (let at = 0; at < bytes.length; at += length) {
    for (const chunk of reader.push(bytes.subarray(at, at + length))) await sink.write(chunk);
  }
  reader.end();
  (await sink.finish()).install();
}

property(
  "a node of a cluster continues exactly where a single node ended",
  fc.property(anyLife, anyLife, fc.integer({ min: 1, max: 5_000 }), async (steps, later, n) => {
    const single = new OracleLife().live(steps);
    const machine = new OracleMachine();
    await restore(single.machine.state, envelope({ oracle: machine }), n);
    expect(observe(machine.state)).toEqual(observe(single.machine.state));
    for (const step of later) {
      const issued = single.issue(step);
      expect(applyBytes(machine, issued)).toEqual(single.apply(issued));
    }
    expect(snapshotOf(machine)).toEqual(snapshotOf(single.machine));
  }),
);

test("a program without an oracle refuses the state instead of skipping it", async () => {
  const { machine } = new OracleLife();
  await expect(restore(machine.state, envelope({ app: new ListMachine() }), 100)).rejects.toThrow(
    "it has the channel oracle, but this release has only app",
  );
});
