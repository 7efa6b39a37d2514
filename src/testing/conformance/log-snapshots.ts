/** The log tests in which a node must restore a snapshot. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { LogFixture, LogTest } from "./log-fixture.ts";

/** The longest wait for an entry during a snapshot. A correct log may apply none until it ends. */
const OVERLAP_MS = 1_000;

export const SNAPSHOT_TESTS: readonly LogTest[] = [
  ["restores a snapshot on a node that has missed compacted entries", laggingNode, "compact"],
  ["restores a snapshot after a restart, and continues exactly after it", restartedNode, "compact"],
];

async function laggingNode(fixture: LogFixture): Promise<void> {
  const { node } = await fixture.leader();
  const [isolated = node] = fixture.others(node);
  await fixture.applied();
  await fixture.isolate(isolated);
  const { installs } = fixture.machine(isolated);
  await compactUnderLoad(fixture, fixture.others(isolated));
  await fixture.rejoin(isolated);
  await assertRestored(fixture, isolated, installs);
}

async function restartedNode(fixture: LogFixture): Promise<void> {
  const all = [...Array(fixture.size).keys()];
  await compactUnderLoad(fixture, all);
  await fixture.restart(all);
  for (const node of all) await assertRestored(fixture, node, 0);
}

/**
 * Compacts twice, because a log may keep the entries since its previous snapshot. A new entry is
 * applied while the chunks of each snapshot are read.
 */
async function compactUnderLoad(fixture: LogFixture, nodes: readonly number[]): Promise<void> {
  for (let round = 0; round < 2; round++) {
    for (let count = 0; count < 30; count++) await fixture.applied();
    for (const node of nodes) {
      const machine = fixture.machine(node);
      await fixture.barrier(node);
      machine.duringSnapshot = () => applyAnother(fixture, node);
      await fixture.compact(node);
      machine.duringSnapshot = undefined;
    }
  }
  await fixture.applied();
}

async function applyAnother(fixture: LogFixture, node: number): Promise<void> {
  const ended = new AbortController();
  const applying = fixture
    .applied()
    .then(({ slot }) =>
      fixture.until(
        `node ${node} applies entry ${slot}`,
        () => fixture.machine(node).through >= slot,
      ),
    );
  // The test itself reports a fault, which the log would take for a failure of the machine.
  await Promise.race([applying, sleep(OVERLAP_MS, undefined, { signal: ended.signal })]).catch(
    () => undefined,
  );
  ended.abort();
}

async function assertRestored(fixture: LogFixture, node: number, before: number): Promise<void> {
  await fixture.barrier(node);
  assert.ok(
    fixture.machine(node).installs > before,
    `node ${node} needs entries that compact() has deleted, so it must restore a snapshot, but install() was not called. Check that it notices missing entries, and that it cannot receive them from a buffer`,
  );
}
