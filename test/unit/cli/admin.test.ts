/** What `tsoracle admin` reports while its cluster fails, with real nodes and virtual time. */
import { afterEach, expect, test } from "vitest";
import { addLearner, changeMember, setAddress } from "../../../src/cli/admin/changes.ts";
import type { AdminCluster } from "../../../src/cli/admin/cluster.ts";
import { bestView } from "../../../src/cli/admin/cluster-view.ts";
import { replaceMember } from "../../../src/cli/admin/replace.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { FORMATS } from "../../../src/lib/base/member-formats.ts";
import {
  type Answer,
  answerCodec,
  type Question,
  questionCodec,
} from "../../../src/paxos/joining/messages.ts";
import type { PeerTransport } from "../../../src/paxos/transport/transport.ts";
import { logMessage } from "../../../src/server/shared/log-status.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
let transport: PeerTransport;
let said: string[];
/** Runs before an answer reaches the operator; if it throws, the answer is lost. */
let onAnswer: (question: Question, answer: Answer) => Promise<void> | void;

const ignore = (): void => undefined;
const admin: AdminCluster = {
  timeoutMs: 5_000,
  view: async () =>
    bestView(
      [1, 2, 3, 4]
        .filter((id) => world.isRunning(id))
        .map((id) => ({ log: logMessage(world.running(id).node.status()) })),
    ),
  request: async (address, question, timeoutMs) => {
    const bytes = await transport.ask?.({
      address,
      bytes: questionCodec.encode(question),
      timeoutMs,
    });
    const answer = answerCodec.decode(bytes ?? new Uint8Array());
    await onAnswer(question, answer);
    return answer;
  },
  now: () => world.timers.now(),
  pause: (ms) => world.pass(ms),
  report: (line) => void said.push(line),
};

async function found(nodes = 3): Promise<void> {
  world = new NodeWorld(nodes);
  said = [];
  onAnswer = ignore;
  transport = world.network.open({
    address: "operator",
    claim: {
      node: 99 as NodeId,
      storageId: "9".repeat(32),
      boot: 1,
      nonce: 1,
      clusterId: undefined,
      channels: [],
      formats: FORMATS,
    },
    receiver: {
      onMessage: ignore,
      onForming: ignore,
      onProblem: ignore,
      onConnectionLost: ignore,
      onSendBlocked: ignore,
    },
  });
  for (const id of world.ids) await world.start(id);
  await world.apply("first");
}
afterEach(async () => {
  await transport.close();
  await world.end();
});

const LEARNER = "node-4:7000";
const startLearner = (through: readonly string[]) =>
  world.join(4, { join: { through, address: LEARNER } });

async function withLearner(): Promise<void> {
  await startLearner(world.peers.map(({ address }) => address));
  await world.until("it has caught up", () => world.running(4).machine.commands.length > 0);
  await world.pass(1_000);
}

function crash(...ids: readonly number[]): void {
  for (const id of ids) if (world.isRunning(id)) world.crash(id);
}

async function followerId(): Promise<number> {
  return (await world.leader()).node.node === 1 ? 2 : 1;
}

const failure = (exitCode: number, message: RegExp) => ({
  exitCode,
  message: expect.stringMatching(message),
});

test("a replacement that fails after its first step names that step, and can be repeated", async () => {
  await found();
  await withLearner();
  const wanted = { old: await followerId(), fresh: 4 };
  onAnswer = (_, answer) => {
    if (answer.type === "changed") crash(1, 2, 3);
  };
  await expect(replaceMember(admin, wanted)).rejects.toMatchObject(
    failure(4, /^the replacement is not complete \(node 4 is a voter\): (?!.*nothing was changed)/),
  );
  onAnswer = ignore;
  await world.startAll();
  await world.leader();
  expect((await replaceMember(admin, wanted)).line).toBe(`node 4 has replaced node ${wanted.old}`);
  expect((await admin.view()).members.map(({ id }) => id)).not.toContain(wanted.old);
});

test("a replacement succeeds although the cluster fails right after its last step", async () => {
  await found();
  await withLearner();
  onAnswer = (question, answer) => {
    const isLast = question.type === "change" && question.change.type === "remove";
    if (isLast && answer.type === "changed") crash(1, 2, 3, 4);
  };
  await replaceMember(admin, { old: await followerId(), fresh: 4 });
  expect(said).toHaveLength(2);
});

test("the replacement of the newest member can be repeated, unlike that of a non-member", async () => {
  await found();
  await withLearner();
  await changeMember(admin, "remove", 4);
  expect((await replaceMember(admin, { old: 4, fresh: 1 })).line).toMatch(/has replaced node 4/);
  await expect(replaceMember(admin, { old: 9, fresh: 1 })).rejects.toMatchObject(
    failure(3, /^node 9 is not a member/),
  );
});

const memberIds = async (): Promise<number[]> => (await admin.view()).members.map(({ id }) => id);

async function lose(id: number): Promise<void> {
  crash(id);
  await world.pass(5_000);
}

test("swapped IDs are refused, and the suggested order works and can be repeated", async () => {
  await found();
  await withLearner();
  const lost = await followerId();
  await lose(lost);
  await expect(replaceMember(admin, { old: 4, fresh: lost })).rejects.toMatchObject(
    failure(3, new RegExp(`admin replace ${lost} 4`)),
  );
  expect(await memberIds()).toEqual([1, 2, 3, 4]);
  await replaceMember(admin, { old: lost, fresh: 4 });
  await replaceMember(admin, { old: lost, fresh: 4 });
  expect(await memberIds()).toEqual([1, 2, 3, 4].filter((id) => id !== lost));
});

test.each([
  ["a dead learner", false],
  ["a replacement that has lost its disk, too,", true],
])("%s can be replaced", async (_, isVoter) => {
  await found();
  await withLearner();
  if (isVoter) {
    const lost = await followerId();
    await lose(lost);
    await replaceMember(admin, { old: lost, fresh: 4 });
  }
  await lose(4);
  const through = world.peers.map(({ address }) => address);
  await world.join(5, { join: { through, address: "node-5:7000" } });
  await world.until("it has caught up", () => world.running(5).machine.commands.length > 0);
  await world.pass(1_000);
  await replaceMember(admin, { old: 4, fresh: 5 });
  expect(await memberIds()).not.toContain(4);
  expect((await admin.view()).members.at(-1)).toMatchObject({ id: 5, isVoter: true });
});

test("a learner can be replaced by a voter that is connected", async () => {
  await found();
  await withLearner();
  await replaceMember(admin, { old: 4, fresh: await followerId() });
  expect(await memberIds()).toEqual([1, 2, 3]);
});

test("a member is recognised even if one node has not learned of it", async () => {
  await found();
  crash(1);
  await withLearner();
  crash(2, 3, 4);
  await world.start(1);
  await expect(replaceMember(admin, { old: 1, fresh: 4 })).rejects.toMatchObject(
    failure(3, /^nothing was changed: none of the responding nodes knows a leader/),
  );
  await world.start(2);
  await world.until("it has started", () => world.running(2).node.status().members.length > 0);
  expect((await admin.view()).seenBy).toBe(2);
});

test("a command waits for nodes that are still starting", async () => {
  await found();
  await withLearner();
  const starting = { ...world.running(1).node.status(), members: [] };
  const readyAt = admin.now() + 1_000;
  const view = async () =>
    admin.now() < readyAt ? bestView([{ log: logMessage(starting) }]) : admin.view();
  await expect(
    changeMember({ ...admin, view, timeoutMs: 100 }, "promote", 4),
  ).rejects.toMatchObject(failure(3, /still starting/));
  expect((await changeMember({ ...admin, view }, "promote", 4)).line).toBe("node 4 is a voter");
});

test("a refusal after an attempt whose answer was lost does not claim that nothing changed", async () => {
  await found();
  onAnswer = (question) => {
    if (question.type !== "change") return;
    onAnswer = ignore;
    throw new Error("the answer is lost");
  };
  await expect(changeMember(admin, "promote", 9)).rejects.toMatchObject(
    failure(4, /may have changed.*node 9 is not a member/),
  );
});

test("a removal counts as done only once it is complete", async () => {
  await found();
  await withLearner();
  const { node } = await world.leader();
  const first = node.changeMembers({ type: "remove", id: 4 as NodeId });
  let isComplete = false;
  void first.then(() => {
    isComplete = true;
  });
  await world.until("it is decided", () => node.status().members.length === 3);
  for (const { address } of world.peers) {
    world.network.hold(`node-${node.node}:7000`, address, true);
  }
  expect(isComplete).toBe(false);
  await expect(changeMember({ ...admin, timeoutMs: 100 }, "remove", 4)).rejects.toThrow();
});

test("add-learner can be repeated while the new node has not received the log yet", async () => {
  await found();
  await startLearner([]);
  const members = world.peers.map(({ address }) => address);
  await admin.request(LEARNER, { type: "invite", members }, 1_000);
  const { node } = world.running(4);
  await world.until("it has an id", () => node.node === 4);
  for (const address of members) world.network.hold(LEARNER, address, true);
  expect(node.status().members.map(({ id }) => id)).not.toContain(4);
  const repeated = addLearner(admin, LEARNER);
  await world.pass(500);
  for (const address of members) world.network.hold(LEARNER, address, false);
  expect((await repeated).line).toBe("node 4 has joined as a learner");
});

test("add-learner says when a node was told to join and has not", async () => {
  await found();
  await startLearner([]);
  crash(2, 3);
  await expect(addLearner(admin, LEARNER)).rejects.toMatchObject(
    failure(4, /was invited and may still join/),
  );
});

test("add-learner refuses a removed node, and a node of another cluster", async () => {
  await found();
  await withLearner();
  await changeMember(admin, "remove", 4);
  await expect(addLearner(admin, LEARNER)).rejects.toMatchObject(failure(3, /it was removed/));
  await world.start(5, { peers: "5=node-5:7000", init: true });
  await world.until("it has formed", () => world.running(5).node.status().epoch);
  await expect(addLearner(admin, "node-5:7000")).rejects.toMatchObject(
    failure(3, /belongs to cluster \w+, but this is cluster/),
  );
});

test("no change is sent to another cluster that has taken a member's address", async () => {
  await found(1);
  const view = await admin.view();
  crash(1);
  world.setDisk(1, world.disk(9));
  await world.start(1, { init: true });
  await expect(
    changeMember({ ...admin, view: async () => view }, "promote", 1),
  ).rejects.toMatchObject(failure(3, /does not belong to cluster/));
});

test("the only node of a cluster can move", async () => {
  await found(1);
  crash(1);
  await world.start(1, { transport: world.network.transport("new:7000") });
  await world.leader();
  await setAddress(admin, 1, "new:7000");
  expect((await admin.view()).members).toMatchObject([{ address: "new:7000" }]);
  expect(said).toEqual([]);
});

test("set-address says that a node which is down must be started at its new address", async () => {
  await found();
  const moved = await followerId();
  crash(moved);
  await world.pass(1_000);
  await setAddress(admin, moved, "new:7000");
  expect(said).toEqual([expect.stringContaining("start it with --peer-listen new:7000")]);
});

/** Returns two followers, with the lower ID first. */
async function findFollowers(): Promise<readonly [number, number]> {
  const { node } = await world.leader();
  const [first = 0, second = 0] = world.ids.filter((id) => id !== node.node);
  return [first, second];
}

async function listVoters(): Promise<readonly number[]> {
  return (await admin.view()).members.filter(({ isVoter }) => isVoter).map(({ id }) => id);
}

const FAULTS: Readonly<Record<string, (id: number) => void>> = {
  "is down": crash,
  "has a disk that hangs": (id) => {
    world.disk(id).before = () => new Promise(ignore);
  },
  "has a full disk": (id) => {
    world.disk(id).capacityBytes = 0;
  },
};

test.each(Object.entries(FAULTS))("while a voter %s, no other is replaced", async (_, strike) => {
  await found();
  await withLearner();
  const [failed, healthy] = await findFollowers();
  strike(failed);
  await world.pass(15_000);
  await world.apply("missed");
  try {
    await expect(replaceMember(admin, { old: healthy, fresh: 4 })).rejects.toMatchObject(
      failure(3, new RegExp(`tsoracle admin replace ${failed} 4.*--force`)),
    );
    expect(await listVoters()).toEqual([1, 2, 3]);
    await replaceMember(admin, { old: failed, fresh: 4 });
    expect(await listVoters()).toEqual([1, 2, 3, 4].filter((id) => id !== failed));
  } finally {
    crash(failed);
  }
});

test("a replacement stops if another voter fails between its steps, unless forced", async () => {
  await found();
  await withLearner();
  const [failed, old] = await findFollowers();
  onAnswer = async (_, answer) => {
    if (answer.type !== "changed") return;
    crash(failed);
    await world.pass(1_000);
  };
  await expect(replaceMember(admin, { old, fresh: 4 })).rejects.toMatchObject(
    failure(4, new RegExp(`node 4 is a voter.*replace ${failed} 4`)),
  );
  await replaceMember(admin, { old, fresh: 4, force: true });
  expect(await listVoters()).not.toContain(old);
});

test("voters that always lag under load count as healthy", async () => {
  await found();
  await withLearner();
  const view = () => world.apply("load").then(() => admin.view());
  const old = (await world.leader()).node.node;
  await replaceMember({ ...admin, view }, { old, fresh: 4 });
  expect(await listVoters()).not.toContain(old);
});
