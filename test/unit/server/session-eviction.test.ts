import { expect, test } from "vitest";
import { ANSWERS_MAX, SESSION_ANSWERS_MAX } from "../../../src/oracle/rules/claims/rules.ts";
import { readingsOf } from "../../../src/server/rpc/readings.ts";
import {
  runServing,
  type ServingWorld,
  settle,
  startServing,
  value,
} from "../../support/oracle/serving.ts";

const blocks = [{ key: "a", count: 1 }];

async function open(world: ServingWorld): Promise<number> {
  await world.pass(10);
  const { id } = value(await world.serving.claims.openSession());
  await settle();
  return id;
}

/** Leaves `count` answers in the session. */
async function ask(world: ServingWorld, id: number, count = 1) {
  await world.pass(10);
  const requests = Array.from({ length: count }, (_, at) => ({
    type: "session" as const,
    blocks,
    id,
    serial: at + 1,
    done: 0,
  }));
  return value(await world.serving.claims.take(requests)).answers;
}

const idsOf = ({ driver }: ServingWorld) =>
  [...(driver.view().claims?.sessions() ?? [])].map(([id]) => id);

const warningsOf = ({ log }: ServingWorld) =>
  log.filter(({ level }) => level === "warn").map(({ fields }) => fields["event"]);

test("above 80 % of the sessions, the least recently used ones are closed", async () => {
  const world = await startServing({ claims: { maxSessions: 5 } });
  for (let count = 0; count < 4; count++) await open(world);
  await ask(world, 1);
  expect([idsOf(world), warningsOf(world)]).toEqual([[1, 2, 3, 4], []]);
  await open(world);
  expect(idsOf(world)).toEqual([1, 3, 4, 5]);
  await ask(world, 3); // after the scan that has it as the next candidate
  await open(world);
  expect(idsOf(world)).toEqual([1, 3, 5, 6]);
  expect(await ask(world, 2)).toMatchObject([{ refusal: { reason: "unknown-session" } }]);
  expect(warningsOf(world)).toEqual(["sessions-nearly-full"]);
  expect(readingsOf({ serving: world.serving, version: "", startedAtMs: 0 })).toMatchObject({
    claims: { claims: 0, sessions: 4, maxSessions: 5, answers: 2, maxAnswers: ANSWERS_MAX },
    counters: { sessionsEvicted: 2 },
  });
});

test.each([1, 2, 3])("with a limit of %d, each new session is usable", async (maxSessions) => {
  const world = await startServing({ claims: { maxSessions } });
  for (let count = 0; count < 6; count++) {
    expect(await ask(world, await open(world))).toMatchObject([{ type: "granted" }]);
  }
});

test("above 80 % of the answers, sessions are closed as requests arrive", async () => {
  const world = await startServing();
  for (let asked = 0; asked < 1.1 * ANSWERS_MAX; asked += SESSION_ANSWERS_MAX) {
    const answers = await ask(world, await open(world), SESSION_ANSWERS_MAX);
    expect(answers.at(-1)?.type).toBe("granted");
  }
  await ask(world, idsOf(world).at(-1) ?? 0);
  await settle();
  const kept = Math.floor((0.8 * ANSWERS_MAX) / SESSION_ANSWERS_MAX);
  expect(idsOf(world)).toEqual(Array.from({ length: kept }, (_, at) => 136 - kept + at));
});

async function restartWith(maxSessions: number): Promise<ServingWorld> {
  const before = await startServing();
  await Promise.all(Array.from({ length: 600 }, () => before.serving.claims.openSession()));
  before.serving.stop();
  await before.ended;
  const after = runServing({ on: before.driver, claims: { maxSessions } });
  await settle();
  return after;
}

test("a table that is over a lowered limit gives the first new client a session", async () => {
  const world = await restartWith(10);
  await open(world);
  expect(idsOf(world)).toEqual([594, 595, 596, 597, 598, 599, 600, 601]);
});

test("turning sessions off leaves the existing ones until they expire", async () => {
  const world = await restartWith(0);
  await ask(world, 1);
  await settle();
  expect(idsOf(world)).toHaveLength(600);
});

test("a close that fails is not repeated until the next request", async () => {
  const world = await startServing({ claims: { maxSessions: 5 } });
  world.driver.answer = ({ type }) =>
    type === "session-close" ? { type: "not-applied", reason: "overloaded" } : undefined;
  for (let count = 0; count < 5; count++) await open(world);
  expect(world.commandsOf("session-close")).toHaveLength(1);
  world.driver.answer = undefined;
  await ask(world, 5);
  await settle();
  expect(idsOf(world)).toEqual([2, 3, 4, 5]);
});
