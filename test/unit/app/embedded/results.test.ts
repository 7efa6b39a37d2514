/** The stored results of calls, which no later start of a process replaces. */
import { expect, test } from "vitest";
import { defineMachine } from "../../../../src/app/index.ts";
import { Pods } from "./pods.ts";

const RESULT = "a result that no row contains";
const echo = defineMachine({ state: {}, commands: { get: () => RESULT } });
const MACHINES = { first: echo, second: echo };

async function hasResult(log: { barrier(): Promise<void>; backup(): Promise<Uint8Array> }) {
  await log.barrier();
  return Buffer.from(await log.backup()).includes(RESULT);
}

function countMessages(pods: Pods): number {
  return pods.records.filter(({ body }) => body.type === "messages").length;
}

test.each(["leader", "follower"] as const)("a closed %s leaves no results", async (role) => {
  using pods = new Pods();
  const leader = await pods.start(MACHINES);
  const follower = await pods.start(MACHINES);
  const closing = role === "leader" ? leader : follower;
  const staying = role === "leader" ? follower : leader;
  await closing.machines.first.get(undefined);
  expect(await hasResult(staying.log)).toBe(true);
  pods.appendMs = 50;
  const inFlight = closing.machines.second.get(undefined);
  await closing.close();
  expect(await inFlight).toBe(RESULT);
  await pods.pass(500);
  expect(await hasResult(staying.log)).toBe(false);
});

test("a closing node repeats a lost acknowledgement, even after it had given up", async () => {
  using pods = new Pods();
  const leader = await pods.start(MACHINES);
  const { machines, log, close } = await pods.start(MACHINES);
  await machines.first.get(undefined);
  const send = log.relay.send.bind(log.relay);
  log.relay.send = () => true;
  await pods.pass(20_000);
  let sent = 0;
  log.relay.send = (message) => ++sent === 1 || send(message);
  await close();
  expect(await hasResult(leader.log)).toBe(false);
});

test("an idle node acknowledges its results once, so that a crash leaves none", async () => {
  using pods = new Pods();
  const leader = await pods.start(MACHINES);
  const { machines } = await pods.start(MACHINES);
  for (let call = 1; call <= 6; call++) {
    await machines.first.get(undefined);
    await pods.pass(3_000);
    expect(await hasResult(leader.log)).toBe(false);
    expect(countMessages(pods)).toBe(2 * call);
  }
});

test("an idle node without a leader stops appending, and acknowledges to the next one", async () => {
  using pods = new Pods();
  const options = { electionTimeoutMs: Number.POSITIVE_INFINITY };
  const leader = await pods.start(MACHINES, options);
  const { machines } = await pods.start(MACHINES, options);
  await machines.first.get(undefined);
  await leader.log.close();
  await pods.pass(10_000);
  const messages = countMessages(pods);
  await pods.pass(10_000);
  expect(countMessages(pods)).toBe(messages);
  const successor = await pods.start(MACHINES, options);
  await successor.log.lead();
  await pods.pass(3_000);
  expect(await hasResult(successor.log)).toBe(false);
});

test("without its log, a node with only results to acknowledge closes within 3 seconds", async () => {
  using pods = new Pods();
  await pods.start(MACHINES);
  const { machines, close } = await pods.start(MACHINES);
  await Promise.all([machines.first.get(undefined), machines.second.get(undefined)]);
  pods.appendMs = 600_000;
  expect(await Promise.race([close(), pods.pass(3_000).then(() => "late")])).toBeUndefined();
});

test("closing a node whose machines are unused sends nothing", async () => {
  using pods = new Pods();
  await pods.start({});
  await (await pods.start(MACHINES)).close();
  expect(countMessages(pods)).toBe(0);
});
