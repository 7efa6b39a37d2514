/** Which of a process's calls share a batch. */
import { expect, test } from "vitest";
import { PendingCalls } from "../../../src/app/calls/calls.ts";
import { defineMachine } from "../../../src/app/index.ts";
import { instantiate } from "../../../src/app/node/open.ts";
import type { DefinedMachine } from "../../../src/app/replica/defined-machine.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";

const idle = defineMachine({ state: {}, commands: { pass: () => undefined } });

test("a single call is sent immediately, and later calls from separate callbacks share a batch", async () => {
  const timers = new IdleTimers();
  const batches: number[][] = [];
  const calls = new PendingCalls({
    machine: instantiate({ idle }).machines["idle"] as DefinedMachine,
    timers,
    session: { disk: "d", boot: 1, nonce: 1 },
    send: ({ batch }) => batches.push(batch.calls.map(({ serial }) => serial)) > 0,
    isMember: () => true,
    toError: () => expect.unreachable(),
    onFault: () => expect.unreachable(),
  });
  const call = { command: "pass", input: encodeValue("input", undefined) };
  const results: Promise<unknown>[] = [];
  // Node runs pending ticks between these callbacks, as it does between the reads of two sockets.
  for (let request = 0; request < 5; request++) {
    timers.soon(() => results.push(calls.call(call, { deadlineMs: 10_000, signal: undefined })));
  }
  await new Promise<void>((resolve) => timers.after(1, resolve));

  expect(batches).toEqual([[1], [2, 3, 4, 5]]);
  calls.fail(new OracleError("TSO_CLOSED", "the test has ended"));
  await Promise.allSettled(results);
});
