/** Exclusive use of the log, on nodes with a simulated network, disks and clock. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(async () => {
  world = new NodeWorld(3, 2);
  for (const id of world.ids) {
    await world.start(id, { core: { maxProposals: 3, maxUncommittedEntries: 3 } });
  }
});
afterEach(() => world.end());

const forever = (): Promise<void> => new Promise(() => undefined);

test("holds and the proposals between them take turns in order of arrival", async () => {
  const { node, machine } = await world.leader();
  const hold = (name: string) =>
    node.hold(async (propose) => {
      const seen = machine.commands.length;
      await world.pass(50);
      await propose(encodeUtf8(`${name} saw ${seen}`));
    });
  const propose = (text: string) => node.propose(encodeUtf8(text));
  await Promise.all([propose("a"), hold("first"), propose("b"), hold("second"), propose("c")]);
  expect(machine.commands).toEqual(["a", "first saw 1", "b", "c", "second saw 4"]);
});

test("a hold is released after an exception", async () => {
  const { node, machine } = await world.leader();
  const held = node.hold(() => Promise.reject(new Error("failed")));
  void node.propose(encodeUtf8("queued"));
  await expect(held).rejects.toThrow("failed");
  void node.propose(encodeUtf8("later"));
  await world.pass(100);
  expect(machine.commands).toEqual(["queued", "later"]);
  void node.hold((propose) => propose(encodeUtf8("held")));
  await world.pass(100);
  expect(machine.commands).toEqual(["queued", "later", "held"]);
});

test("queued proposals are bounded, can be aborted, and settle on close", async () => {
  const { node } = await world.leader();
  void node.hold(forever);
  const abort = new AbortController();
  const propose = (signal?: AbortSignal) => node.propose(encodeUtf8("x"), { signal });
  const outcomes = [propose(abort.signal), propose(), propose(), propose()];
  abort.abort();
  outcomes.push(propose());
  await node.close();
  outcomes.push(propose());
  const reasons = ["aborted", "closed", "closed", "overloaded", "closed", "closed"];
  expect(await Promise.all(outcomes)).toEqual(
    reasons.map((reason) => ({ type: "not-applied", reason })),
  );
});

test("proposals do not wait for a hold once the node has stopped leading", async () => {
  const { node } = await world.leader();
  void node.hold(forever);
  const queued = node.propose(encodeUtf8("x"));
  await node.transferLeadership();
  expect(await queued).toMatchObject({ reason: "not-leader" });
  expect(await node.propose(encodeUtf8("y"))).toMatchObject({ reason: "not-leader" });
});
