/** A backup while the leader changes. */

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { writeOutput } from "../../../src/cli/io/output-files.ts";
import { ExportReader } from "../../../src/oracle/portable.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { type Backup, backUpState, type CopyState } from "../../../src/recovery/backup.ts";
import { KEPT_MS, StateCopies } from "../../../src/server/listing/state-copies.ts";
import { ok } from "../../../src/server/shared/answer.ts";
import { ManualTimers } from "../../support/oracle/serving.ts";

const KEYS = 2_500;

function leader(next: bigint): StateCopies {
  const tables = new OracleTables();
  for (let at = 0; at < KEYS; at++) {
    tables.change({ type: "sequence", key: `key ${at}`, first: 0n, next });
  }
  const facts = {
    atMs: 5n,
    entry: next,
    clusterId: "c",
    highWaterMs: 0n,
    sequences: KEYS,
    leases: 0,
  };
  return new StateCopies(new ManualTimers(), async () => ok({ facts, state: tables.capture() }));
}

/** Calls that go to the node which leads at this moment: `leaderAt` gets the number of the call. */
function callsTo(leaderAt: (call: number) => StateCopies): CopyState {
  let count = 0;
  return async (request) => {
    const copies = leaderAt(count);
    count += 1;
    const answer = await copies.read(request);
    return answer.ok
      ? { type: "answer", value: answer.value }
      : { type: "status", ...answer.failure };
  };
}

function backUp(copyState: CopyState, file: string): Promise<Backup> {
  return backUpState(copyState, (chunks) => writeOutput(file, chunks));
}

function directory(): string {
  const path = mkdtempSync(join(tmpdir(), "live-state-"));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

test("a copy restarts at a new leader, and never combines parts from two leaders", async () => {
  const file = join(directory(), "backup");
  const first = leader(1n);
  const second = leader(9n);
  // a copy has three parts
  const { head } = await backUp(
    callsTo((call) => (call < 2 ? first : second)),
    file,
  );
  expect(head.running?.entry).toBe(9);
  const reader = new ExportReader();
  reader.push(readFileSync(file));
  const { tables } = reader.finish();
  expect(new Set([...tables.sequences()].map(([, { next }]) => next))).toEqual(new Set([9n]));
});

test("without a stable leader, the backup fails with the reason and leaves no files", async () => {
  const path = directory();
  const calls = callsTo((call) => leader(BigInt(call)));
  await expect(backUp(calls, join(path, "backup"))).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringContaining("the leader changed during the backup"),
  });
  expect(readdirSync(path)).toEqual([]);
});

test("a copy whose last part took so long that the server may have released it is begun again", async () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const first = leader(1n);
  const second = leader(9n);
  const calls = callsTo((call) => {
    if (call === 2) vi.advanceTimersByTime(KEPT_MS);
    return call < 3 ? first : second;
  });
  const { head } = await backUp(calls, join(directory(), "backup"));
  expect(head.running?.entry).toBe(9);
});
