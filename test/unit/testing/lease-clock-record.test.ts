import { expect, onTestFinished, test } from "vitest";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { LeaseClockRecord } from "../../../src/testing/stack/lease-clock.ts";

test("a clock that stands still is late only while the simulation runs the timers that store it", async () => {
  let nowMs = 0;
  const record = new LeaseClockRecord(() => nowMs);
  const driver = record.watch(memoryDriver());
  onTestFinished(() => driver.close());
  const state = new OracleTables();
  const epoch = state.fence;
  const applyLater = async (command: OracleCommand): Promise<void> => {
    nowMs += 60_000;
    await driver.submit(command);
    const entry = frameCodec.encode([{ channel: "oracle", command: commandCodec.encode(command) }]);
    record.applied({ entry, epoch, hadLeases: true }, state);
  };
  await applyLater({ type: "expire", epoch, now: 0 });
  await applyLater({ type: "sequence-init", epoch, key: "a", first: 1n });
  expect(record.violations()).toMatchObject([{ type: "late" }]);
  record.stopPeriodicWork();
  await applyLater({ type: "sequence-init", epoch, key: "b", first: 1n });
  expect(record.violations()).toHaveLength(1);
});
