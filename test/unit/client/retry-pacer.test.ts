/** How calls that find no leader take turns, and wake each other. */
import { status } from "@grpc/grpc-js";
import { expect, test } from "vitest";
import type { Transport } from "../../../src/client/connection/transport.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

const NODES = ["a:1", "b:1", "c:1"];

function createWorld() {
  const world = new ScriptedWorld({ nodes: NODES, script: [], random: () => 0.9 });
  return { world, client: OracleClient.inWorld(NODES, {}, world) };
}

test("a call gets the turns of calls that gave up", async () => {
  const { world, client } = createWorld();
  const impatient = Array.from({ length: 500 }, (_, index) =>
    client.getSeq(`key ${index}`, 1, { deadlineMs: 300 }).catch(() => undefined),
  );
  let answeredAt: number | undefined;
  const patient = client.getSeq("patient").then(() => {
    answeredAt = world.now;
  });
  await world.run(1_000);
  await Promise.all(impatient);
  world.lead("b:1");
  await world.run(9_000);
  expect(answeredAt, "ms; a pause lasts 500 at most").toBeLessThan(1_600);
  await patient;
});

test("a leader that answers some calls and refuses others, as while it hands over, does not get a retry after each answer", async () => {
  const { world, client } = createWorld();
  world.lead("a:1");
  const { send } = world.transport;
  let refused = 0;
  let isHandingOver = true;
  world.transport.send = ((endpoint, method, request, done) => {
    if (method !== "getSeq" || !isHandingOver) return send(endpoint, method, request, done);
    refused += 1;
    return world.at(world.now + 2, () =>
      done({
        type: "status",
        code: status.FAILED_PRECONDITION,
        details: "not leader",
        hint: new Uint8Array(),
      }),
    );
  }) as Transport["send"];
  let isOver = false;
  const stamping = (async () => {
    while (!isOver) await client.getTs();
  })();
  const blocks = Array.from({ length: 100 }, (_, index) => client.getSeq(`key ${index}`));
  await world.run(1_000);
  expect(refused / NODES.length / blocks.length, "passes of each caller in a second").toBeLessThan(
    15,
  );
  isHandingOver = false;
  await world.run(1_600);
  isOver = true;
  await Promise.all([stamping, ...blocks, world.run(1_700)]);
});
