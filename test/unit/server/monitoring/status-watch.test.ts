import { afterEach, expect, test, vi } from "vitest";
import { StatusWatch } from "../../../../src/server/monitoring/status-watch.ts";
import { readingsOf } from "../../../../src/server/rpc/readings.ts";
import { runServing, settle } from "../../../support/oracle/serving.ts";

afterEach(() => void vi.useRealTimers());

test("a logStatus of the host that throws for a moment costs only the samples of that time", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "performance"] });
  let isBroken = true;
  const logStatus = (): undefined => {
    if (isBroken) throw new Error("logStatus: not available now");
  };
  const { serving, driver } = runServing({ logStatus });
  const watch = new StatusWatch({
    server: {
      readings: () => readingsOf({ serving, version: "1.0.0", startedAtMs: 0 }),
      states: ({ signal }) => serving.states(signal),
    },
  });
  await settle();
  vi.advanceTimersByTime(4_000);
  driver.loseLeader();
  await settle();
  isBroken = false;
  driver.lead();
  await settle();
  expect(watch.status().leaderships).toMatchObject([{ name: "this server" }]);
  vi.advanceTimersByTime(4_000);
  expect(watch.status().rates).toMatchObject({ calls: 0 });
  watch.close();
});
