/** Limits that are given to a server, and the stored limits with which it serves. */
import { describe, expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { MemoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { DEFAULT_LIMITS, type GivenLimits, LIMIT_NAMES } from "../../../src/oracle/rules/limits.ts";
import { START_MS } from "../../support/oracle/served.ts";
import {
  applied,
  runServing,
  type ServingWorld,
  settle,
  startServing,
} from "../../support/oracle/serving.ts";

/** The driver of a server that was started with these limits first. */
async function recorded(limits: GivenLimits): Promise<MemoryDriver> {
  const { serving, driver, ended } = await startServing({ limits });
  serving.stop();
  await ended;
  return driver;
}

/** The answer to a request for a new sequence: its status, 0 where it was granted. */
async function statusOfNew({ serving }: ServingWorld, key: string): Promise<Status> {
  const answer = await serving.getBlocks([{ key, count: 1 }]);
  return answer.ok ? Status.OK : answer.failure.code;
}

const NEARLY_FULL = /sequences exist/;

/** The warnings about the options. */
function warnings({ log }: ServingWorld): readonly string[] {
  return log
    .filter(({ level, message }) => level === "warn" && !NEARLY_FULL.test(message))
    .map(({ message }) => message);
}

describe("a server applies the stored limits", () => {
  test("if it was given none: its defaults raise nothing", async () => {
    const world = await startServing({ on: await recorded({ maxCount: 5, maxHolderBytes: 1 }) });
    const block = (count: number) => world.serving.getBlocks([{ key: "a", count }]);
    expect(await block(5)).toMatchObject({ ok: true });
    expect(await block(6)).toMatchObject({
      failure: {
        code: Status.INVALID_ARGUMENT,
        details:
          "count must be between 1 and the maximum, 5; raise it with --max-seq-count (limits.maxCount)",
      },
    });
    const lease = { holder: new Uint8Array(2), holderEpoch: 1n, ttlMs: 5_000n };
    expect(await world.serving.acquireLease(lease)).toMatchObject({
      failure: { code: Status.INVALID_ARGUMENT },
    });
    await world.pass(5_000);
    expect(world.commandsOf("raise-limits")).toEqual([]);
    expect(warnings(world)).toEqual([]);
  });

  test("if it was given a lower one, which is ignored with a warning of both values", async () => {
    const driver = await recorded({ maxKeys: 2 });
    const world = await startServing({ on: driver, limits: { maxKeys: 1, maxCount: 65_536 } });
    expect(await statusOfNew(world, "a")).toBe(Status.OK);
    expect(await statusOfNew(world, "b")).toBe(Status.OK);
    await world.pass(5_000);
    expect(driver.view().limits?.maxKeys).toBe(2);
    expect(warnings(world)).toEqual([
      "--max-seq-keys (limits.maxKeys) 1 is ignored: the stored limit is 2, and a limit can only be raised",
    ]);
    expect(world.serving.waitingLimits).toBeUndefined();
  });

  test("even if the record changes between reading it and taking over", async () => {
    const world = runServing();
    const refusal = { reason: "limits-differ", name: "maxLeases", kept: 12_000, asked: 0 } as const;
    let refusals = 0;
    world.driver.answer = ({ type }) =>
      type === "take-over" && refusals++ === 0 ? applied({ type: "refused", refusal }) : undefined;
    await settle();
    expect(world.serving.state.type).toBe("serving");
    expect(world.commandsOf("take-over").map(({ limits }) => limits)).toEqual([
      DEFAULT_LIMITS,
      { ...DEFAULT_LIMITS, maxLeases: 12_000 },
    ]);
  });

  test("even if several have changed, and the driver's view is older", async () => {
    const world = runServing({ on: await recorded({}) });
    const kept = { ...DEFAULT_LIMITS, maxKeys: 20_000, maxLeases: 12_000 };
    world.driver.answer = (command) => {
      if (command.type !== "take-over") return undefined;
      const name = LIMIT_NAMES.find((each) => command.limits[each] !== kept[each]);
      if (name === undefined) {
        return applied({ type: "taken-over", floor: START_MS, highWater: START_MS + 5_000 });
      }
      const asked = command.limits[name];
      const was = kept[name];
      const refusal = { reason: "limits-differ", name, kept: was, asked } as const;
      return applied({ type: "refused", refusal });
    };
    await settle();
    expect(world.serving.state.type).toBe("serving");
    expect(world.commandsOf("take-over").at(-1)?.limits).toEqual(kept);
  });
});

describe("a higher limit that was given", () => {
  test("is raised after the take-over, by a separate command", async () => {
    const driver = await recorded({ maxKeys: 1 });
    const world = await startServing({ on: driver, limits: { maxKeys: 2, maxLeases: 5 } });
    const kept = { ...DEFAULT_LIMITS, maxKeys: 1 };
    expect(world.commands.slice(0, 2)).toMatchObject([
      { type: "take-over", limits: kept },
      { type: "raise-limits", limits: { ...kept, maxKeys: 2 } },
    ]);
    expect(driver.view().limits).toEqual({ ...DEFAULT_LIMITS, maxKeys: 2 });
    for (const key of ["a", "b"]) expect(await statusOfNew(world, key)).toBe(Status.OK);
    expect(await world.serving.getBlocks([{ key: "c", count: 1 }])).toMatchObject({
      failure: {
        code: Status.RESOURCE_EXHAUSTED,
        details:
          "dense key cardinality cap 2 reached; raise it with --max-seq-keys (limits.maxKeys)",
      },
    });
    await world.pass(5_000);
    expect(world.commandsOf("raise-limits")).toHaveLength(1);
  });

  test("waits until every member can execute the command, and names those that cannot", async () => {
    const driver = await recorded({ maxKeys: 1 });
    const missing = [3 as NodeId, 2 as NodeId];
    const world = await startServing({
      on: Object.assign(driver, { membersWithoutFormat: () => missing }),
      limits: { maxKeys: 2 },
    });
    const waiting =
      "--max-seq-keys (limits.maxKeys) 2 waits, and 1 is in force: " +
      "node 3 cannot be reached, or runs a release that cannot raise limits";
    expect(world.serving.waitingLimits).toBe(
      "--max-seq-keys (limits.maxKeys) 2 waits, and 1 is in force: " +
        "nodes 3, 2 cannot be reached, or run a release that cannot raise limits",
    );
    missing.pop();
    expect(world.serving.waitingLimits).toBe(waiting);
    expect(warnings(world), "it may not have been heard yet").toEqual([]);
    await world.pass(10_000);
    expect(warnings(world)).toEqual([waiting]);
    expect(world.commandsOf("raise-limits")).toEqual([]);
    expect(await statusOfNew(world, "a")).toBe(Status.OK);
    expect(await statusOfNew(world, "b")).toBe(Status.RESOURCE_EXHAUSTED);

    missing.pop();
    await world.pass(1_000);
    expect(await statusOfNew(world, "b")).toBe(Status.OK);
    expect(world.serving.waitingLimits).toBeUndefined();
  });

  test("is never asked of a driver that takes the commands of the first release only", async () => {
    const driver = await recorded({ maxKeys: 1 });
    const world = await startServing({
      on: Object.assign(driver, { membersWithoutFormat: undefined }),
      limits: { maxKeys: 2 },
    });
    await world.pass(10_000);
    expect(world.commandsOf("raise-limits")).toEqual([]);
    expect(world.serving.waitingLimits).toMatch(/1 is in force: this driver cannot raise limits$/);
  });

  test("waits while the driver fails to tell which members can execute the command", async () => {
    const driver = await recorded({ maxKeys: 1 });
    let fails = true;
    const membersWithoutFormat = (): readonly NodeId[] => {
      if (fails) throw new Error("no members yet");
      return [];
    };
    const world = await startServing({
      on: Object.assign(driver, { membersWithoutFormat }),
      limits: { maxKeys: 2 },
    });
    await world.pass(10_000);
    expect(warnings(world)).toEqual([
      "--max-seq-keys (limits.maxKeys) 2 waits, and 1 is in force: the driver failed: no members yet",
    ]);
    fails = false;
    await world.pass(1_000);
    expect(driver.view().limits?.maxKeys).toBe(2);
  });

  test("waits on a follower for its turn to lead", async () => {
    const driver = await recorded({ maxKeys: 1 });
    driver.follow();
    const world = runServing({ on: driver, limits: { maxKeys: 2 } });
    await world.pass(5_000);
    expect(world.commands).toEqual([]);
    expect(world.serving.waitingLimits).toMatch(/1 is in force: this node does not lead$/);
    driver.lead();
    await settle();
    expect(driver.view().limits?.maxKeys).toBe(2);
  });

  test("that the log keeps refusing is reported, with the reason", async () => {
    const driver = await recorded({ maxKeys: 1 });
    driver.answer = ({ type }) =>
      type === "raise-limits" ? { type: "not-applied", reason: "disk-low" } : undefined;
    const world = await startServing({ on: driver, limits: { maxKeys: 2 } });
    await world.pass(10_000);
    expect(warnings(world)).toEqual([
      "--max-seq-keys (limits.maxKeys) 2 waits, and 1 is in force: disk-low",
    ]);
  });

  test("is tried again if the command was not applied, and ends a leadership that was fenced", async () => {
    const driver = await recorded({ maxKeys: 1 });
    const answers = [{ type: "not-applied", reason: "overloaded" }, { type: "fenced" }] as const;
    let tries = 0;
    driver.answer = ({ type }) => (type === "raise-limits" ? answers[tries++] : undefined);
    const world = await startServing({ on: driver, limits: { maxKeys: 2 } });
    expect(world.serving.waitingLimits).toMatch(/1 is in force: overloaded$/);
    await world.pass(1_000);
    expect(world.serving.state.type).toBe("not-serving");
    driver.lead();
    await settle();
    expect(driver.view().limits?.maxKeys).toBe(2);
  });
});

test("a server without options warns once, at 80% of the stored limit on sequences", async () => {
  const world = await startServing({ on: await recorded({ maxKeys: 5 }) });
  const found = () => world.log.filter(({ message }) => NEARLY_FULL.test(message));
  const counts = [];
  for (const key of "abcde") {
    await statusOfNew(world, key);
    await world.pass(1_000);
    counts.push(found().length);
  }
  expect(counts).toEqual([0, 0, 0, 1, 1]);
  expect(found()).toMatchObject([
    { level: "warn", message: expect.stringContaining("--max-seq-keys") },
  ]);
});

test("an application's commands wait for a limit that is being raised", async () => {
  const driver = await recorded({ maxKeys: 1 });
  const submit = driver.submit.bind(driver);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  driver.submit = (command) =>
    command.type === "raise-limits" ? released.then(() => submit(command)) : submit(command);
  const { serving } = await startServing({ on: driver, limits: { maxKeys: 2 } });
  const seen = serving.getUnconfirmedTs(1).then(() => driver.view().limits?.maxKeys);
  await settle();
  release();
  expect(await seen).toBe(2);
});
