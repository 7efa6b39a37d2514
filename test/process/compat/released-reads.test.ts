/** The first 0.1.0 opens a directory that the present build has compacted. */
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import { resolveLimits } from "../../../src/oracle/rules/limits.ts";
import { range } from "../../support/disk/journals.ts";
import { runInstead, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const KEYS = 3_000;

test("the first 0.1.0 opens a directory that this build has compacted", async () => {
  const directory = join(processes.directory(), "data");
  const driver = await fileDriver({ directory, segmentBytes: 8_192 });
  const { value } = await driver.leadership()[Symbol.asyncIterator]().next();
  if (value?.role !== "leader") throw new Error("a file driver leads immediately");
  await driver.submit({
    type: "take-over",
    epoch: value.epoch,
    now: Date.now(),
    failoverAdvanceMs: 100,
    maxClockJumpMs: 86_400_000,
    limits: resolveLimits(),
  });
  const grant = (keys: readonly number[]) =>
    driver.submit({
      type: "sequence",
      groups: keys.map((key) => [{ key: `key ${key}`, count: 1 }]),
    });
  for (const from of [0, 1_000, 2_000]) await grant(range(from + 1, from + KEYS / 3));
  // the segment with the whole state is longer than all others
  const isCompacted = async (): Promise<boolean> => {
    const names = (await nodeDisk.list(directory)).filter((name) => name.endsWith(".seg"));
    const first = await nodeDisk.read(join(directory, names[0] ?? ""));
    return first.length > 8_192 && names.length > 1;
  };
  let grants = 1;
  while (!(await isCompacted())) {
    await grant([1]);
    grants += 1;
  }
  await driver.close();

  const released = unpackReleasedBuild(processes.directory(), "oracle-1");
  const server = await processes.serve(directory, [], {
    wrapper: runInstead(released),
  });
  const seq = (...args: readonly string[]) =>
    processes.run(["seq", ...args, "--endpoints", server.address]);
  expect(await seq("next", "key 1")).toMatchObject({ code: 0, stdout: `${grants}\n` });
  const { stdout } = await seq("list");
  expect(stdout.trimEnd().split("\n")).toHaveLength(KEYS);
  await server.stop();
});
