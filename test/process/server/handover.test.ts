/** The stop of a former leader, as a client without sessions sees it. */
import { expect, onTestFinished, test, vi } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { failureOf, nextOf, serve, waitUntilNotServing } from "../../support/oracle/served.ts";

test("it names its successor for a second before it closes its port", async () => {
  const { server, driver, client, connect, close } = await serve();
  onTestFinished(close);
  await nextOf(client, "a");
  driver.follow({ epoch: epoch(2n), endpoint: "successor:1" });
  await waitUntilNotServing(server);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const closing = server.close();
  expect(failureOf(await connect().call("GetSeq", { key: "a", count: 1 }))).toMatchObject({
    code: Status.FAILED_PRECONDITION,
    hint: { endpoint: "successor:1" },
  });
  vi.advanceTimersByTime(1_000);
  vi.useRealTimers();
  await closing;
});
