/** A client whose servers cannot use their store. */
import { expect, test } from "vitest";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { storeUnavailable } from "../../../src/server/shared/answer.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

const NODES = ["a:1", "b:1"];

function createWorld(cutOff: Set<string>) {
  const world = new ScriptedWorld({ nodes: NODES, script: [], random: () => 0.1, sessions: true });
  world.lead("b:1");
  const { send } = world.transport;
  const { code, details } = storeUnavailable("disk full").failure;
  world.transport.send = (endpoint, method, request, done) => {
    if (!cutOff.has(endpoint)) return send(endpoint, method, request, done);
    const hint = method === "getTs" ? undefined : new Uint8Array();
    return world.at(world.now + 1, () => done({ type: "status", code, details, hint }));
  };
  const client = OracleClient.inWorld(NODES, { deadlineMs: 5_000 }, world);
  const call = () =>
    Promise.allSettled([
      client.getTs(),
      client.getSeq("a", 1),
      client.getSeq("b", 1), // waits for the session that the previous call opens
      client.getSeq("c", 1, { deadlineMs: 1_000 }),
    ]);
  return { world, call };
}

test("calls continue with the other servers, and retry until one of them recovers", async () => {
  const cutOff = new Set(NODES);
  const { world, call } = createWorld(cutOff);
  const results = call();
  await world.run(300);
  cutOff.delete("b:1");
  await world.run(5_000);
  expect((await results).map(({ status }) => status)).toEqual(Array(4).fill("fulfilled"));
});

test("at its deadline, every call names the store's error, until a leader has responded", async () => {
  const cutOff = new Set(NODES);
  const { world, call } = createWorld(cutOff);
  const failed = call();
  await world.run(6_000);
  const message = expect.stringMatching(/[ab]:1 cannot use the store: disk full/);
  for (const result of await failed) {
    expect(result).toMatchObject({ reason: { outcome: "not-applied", message } });
  }

  cutOff.delete("b:1");
  void call();
  await world.run(12_000);
  cutOff.clear();
  world.lead(undefined);
  const later = call();
  await world.run(18_000);
  for (const result of await later) {
    expect(result).toMatchObject({ reason: { message: expect.not.stringContaining("store") } });
  }
});
