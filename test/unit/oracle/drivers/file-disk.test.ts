/** What the file driver knows of its disk, for metrics. */
import { expect, test } from "vitest";
import { fileDriver } from "../../../../src/oracle/drivers/file.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { runServing, settle } from "../../../support/oracle/serving.ts";

test("flushes are counted, a write that hangs is seen, and no reading touches the disk", async () => {
  const disk = new FaultyDisk();
  const driver = await fileDriver({ directory: "/data", create: true, disk, segmentBytes: 4096 });
  expect(driver.disk?.()).toMatchObject({ writingForMs: 0, freeBytes: undefined });
  const { serving } = runServing({ driver });
  for await (const { type } of serving.states()) if (type === "serving") break;
  await settle();
  const { flushes, freeBytes } = driver.disk?.() ?? expect.unreachable();
  expect(flushes.count).toBeGreaterThan(0);
  expect(freeBytes).toBeGreaterThan(0);

  let answer: () => void = () => undefined;
  const hangs = new Promise<void>((resolve) => {
    answer = resolve;
  });
  disk.before = () => hangs;
  const { count } = flushes;
  const granted = serving.getBlocks([{ key: "a", count: 1 }]);
  await settle();
  const operations = disk.operations;
  expect(driver.disk?.()?.writingForMs).toBeGreaterThan(0);
  expect(disk.operations).toBe(operations);
  answer();
  expect((await granted).ok).toBe(true);
  expect(driver.disk?.()?.writingForMs).toBe(0);
  expect(flushes.count).toBeGreaterThan(count);
  serving.stop();
  await driver.close();
});
