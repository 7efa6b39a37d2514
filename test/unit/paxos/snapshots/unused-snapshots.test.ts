/** Snapshots that a node never uses are deleted too, because they can hold erased values (S4). */
import { afterEach, beforeEach, expect, test } from "vitest";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

const core = { snapshotEntries: 10 } as const;

let world: NodeWorld;
let subject: number;

beforeEach(async () => {
  world = new NodeWorld();
  for (const id of world.ids) await world.start(id, { core });
  await world.apply("first");
  subject = (await world.leader()).node.node;
  await world.pass(500);
});
afterEach(() => world.end());

const listSnapshots = () => world.running(subject).storage.snapshots();

async function applyCommands(count: number): Promise<void> {
  for (let each = 0; each < count; each++) await world.apply(`command ${each}`);
  await world.pass(200);
}

/** A snapshot is then stored long before the log records that its slot is decided. */
function slowDownLogs(): void {
  for (const id of world.ids) {
    world.disk(id).before = ({ name, path }) =>
      name === "datasync" && !path.includes("/snapshots") ? world.pass(80) : undefined;
  }
}

async function applyAndWantSnapshot(): Promise<void> {
  const { node } = world.running(subject);
  await world.apply("secret");
  node.snapshot({ deadlineMs: 10_000 }).catch(() => undefined); // A crash may end it.
}

function failOnSnapshots(operation: string): void {
  const ids = listSnapshots().map(({ id }) => id);
  world.disk(subject).before = ({ name, path }) => {
    if (name === operation && ids.some((id) => path.includes(id))) {
      throw Object.assign(new Error("EIO: i/o error"), { code: "EIO" });
    }
  };
}

async function expectAllFilesToBeReplaced(): Promise<void> {
  const before = await world.disk(subject).list("/data/snapshots");
  expect(before).not.toEqual([]);
  for (let round = 0; round < 2; round++) {
    const slot = await world.apply("later");
    const { node } = world.running(subject);
    await world.until("it is applied", () => (node.status().appliedThrough ?? 0) >= slot);
    await node.snapshot({ deadlineMs: 10_000 });
  }
  await world.pass(5_200); // A snapshot that a peer has pulled is kept for `snapshotTicks`.
  const after = await world.disk(subject).list("/data/snapshots");
  expect(after.filter((name) => before.includes(name))).toEqual([]);
  expect(listSnapshots()).toHaveLength(2);
}

test("a snapshot that the next one overtakes while the log's write is slow is deleted", async () => {
  slowDownLogs();
  await Promise.all([applyAndWantSnapshot(), world.pass(5).then(applyAndWantSnapshot)]);
  await world.until("both are stored", () => listSnapshots().length === 2);
  expect(world.running(subject).node.status().snapshot).toBeUndefined();
  await expectAllFilesToBeReplaced();
});

test("a first snapshot that is ahead of the log after a power cut is deleted", async () => {
  slowDownLogs();
  await applyAndWantSnapshot();
  await world.until("it is stored", () => listSnapshots().length === 1);
  expect(world.running(subject).node.status().snapshot).toBeUndefined();
  world.crash(subject);
  world.disk(subject).before = undefined;
  await world.start(subject, { core });
  await expectAllFilesToBeReplaced();
});

test("snapshots that a start cannot read are deleted after a peer has sent one", async () => {
  await applyCommands(40);
  failOnSnapshots("readPart");
  await world.running(subject).node.close();
  await world.start(subject, { core });
  await world.until("the start has no snapshot", () =>
    world.lines.some((line) => line["event"] === "snapshot-missing"),
  );
  await expectAllFilesToBeReplaced();
});

test("a snapshot whose deletion fails is deleted with a later one", async () => {
  await applyCommands(40);
  failOnSnapshots("remove");
  await applyCommands(40);
  expect((await world.disk(subject).list("/data/snapshots")).length).toBeGreaterThan(4);
  world.disk(subject).before = undefined;
  await expectAllFilesToBeReplaced();
});
