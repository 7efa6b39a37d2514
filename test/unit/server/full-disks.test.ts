import { expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { runServing, settle, value } from "../../support/oracle/serving.ts";

test("while a take-over fails on a full disk, callers get that reason instead of a redirect", async () => {
  const driver = memoryDriver();
  let isFull = true;
  const { serving, pass } = runServing({
    on: {
      ...driver,
      submit: async (command) =>
        isFull ? { type: "not-applied", reason: "disk-low" } : driver.submit(command),
    },
  });
  await settle();
  expect(await serving.getTs(1)).toEqual({
    ok: false,
    failure: {
      code: Status.RESOURCE_EXHAUSTED,
      details: expect.stringMatching(/^overloaded: the disk is nearly full: /),
    },
  });
  isFull = false;
  await pass(1_000);
  expect(value(await serving.getTs(1)).grant).toBeDefined();
});
