/** The checks of the members that a user's log or driver implements. */
import { expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";
import type { ReplicatedLog } from "../../../../src/log.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { whyNoClaims } from "../../../../src/server/leader/take-over.ts";
import { Measures, measuredDriver } from "../../../../src/server/shared/measures.ts";

/** A user's object, whose methods need their `this`. */
const owner = { behind: [3 as NodeId] };
function listBehind(this: typeof owner): readonly NodeId[] {
  return this.behind;
}

const bareLog: ReplicatedLog = {
  propose: () => Promise.reject(new Error("an entry was proposed")),
  barrier: () => Promise.resolve(),
  confirm: () => Promise.resolve(true),
  leadership: async function* () {},
};

const checks = { ...owner, membersWithoutFormat: listBehind };
const log = { ...bareLog, ...checks };

test.each([
  ["a log", log],
  ["a channel", channel(log, "oracle")],
])("%s takes no command that a member cannot read", async (_, on) => {
  const driver = logDriver({ log: on, machine: new OracleMachine() });
  expect(driver.membersWithoutFormat?.(2)).toEqual([3]);
  expect(
    await driver.submit({ type: "raise-limits", epoch: epoch(1n), limits: DEFAULT_LIMITS }),
  ).toMatchObject({ type: "not-applied", detail: expect.stringMatching(/format 2: 3$/) });
});

test("a server stores no claim while the driver lists a member", () => {
  const driver = measuredDriver({ ...memoryDriver(), ...checks }, new Measures(), realTimers);
  expect(whyNoClaims(driver)).toMatch(/node 3$/);
});
