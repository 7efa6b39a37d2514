/** `eraseWithinDays`, checked by searching every file of the nodes and their archives. */
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type NodeOptions, resolveOptions } from "../../../src/app/node/options.ts";
import { listIfExists } from "../../../src/lib/disk/disk.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { bank, startBank } from "../../support/bank.ts";
import { ARCHIVE, copyArchive, listPaths, restore } from "../../support/disk/archives.ts";
import { property } from "../../support/property.ts";
import { nightlyOnly } from "../../support/seeds.ts";

type Run = Awaited<ReturnType<typeof startBank>>;

/** The folders of a data directory and of an archive, because a `FaultyDisk` lists only files. */
const FOLDERS = ["", "log", "snapshots", "_bases", "a", "b"];
const SECRET = "12 Secret Street";
const KEPT = "34 Public Road";
const eraseWithinDays = 0.001;
const WITHIN_MS = eraseWithinDays * DAY_MS;

async function search(disk: FaultyDisk, root: string, text: string): Promise<string[]> {
  const paths: string[] = [];
  for (const folder of FOLDERS.map((name) => join(root, name))) {
    for (const name of await listIfExists(disk, folder)) paths.push(join(folder, name));
  }
  return paths.filter((path) => Buffer.from(disk.bytesOf(path)).includes(text));
}

/** Stops the nodes, and checks that every disk has the new value, and none has the old one. */
async function expectErased({ cluster, archives }: Run): Promise<void> {
  for (const [id, archive] of archives) {
    const data = cluster.swapDisk(id, new FaultyDisk()) ?? expect.fail("no disk");
    for (const [disk, root] of [
      [data, DIRECTORY],
      [archive, ARCHIVE],
    ] as const) {
      expect(await search(disk, root, SECRET)).toEqual([]);
      expect(await search(disk, root, KEPT)).not.toEqual([]);
    }
  }
}

async function overwrite({ cluster }: Run): Promise<void> {
  for (const text of [SECRET, KEPT]) {
    for (const machine of Object.values(cluster.node(1).machines)) await machine.note([0, text]);
  }
}

test.each([0, ...nightlyOnly(7_000, 14_000, 20_000)])(
  "a value overwritten after %i ms is erased from an idle cluster, and its consumer continues",
  (afterMs) => checkErasure(3, afterMs),
);

property(
  "a value overwritten at any time is erased from an idle node, and its consumer continues",
  fc.property(fc.noShrink(fc.nat(20_000)), (afterMs) => checkErasure(1, afterMs)),
  { runs: 1 },
);

async function checkErasure(nodes: number, afterMs: number): Promise<void> {
  await using run = await startBank({ eraseWithinDays, nodes });
  const { cluster } = run;
  const handled: string[] = [];
  cluster
    .node(Math.min(2, nodes))
    .consume("a", "mail", ({ command }) => handled.push(command), { from: "start" });
  await cluster.pass(afterMs);
  await overwrite(run);
  for (let passed = 0; passed < WITHIN_MS - 2_000; passed += 1_000) {
    await cluster.pass(1_000);
    expect(cluster.ids.flatMap((id) => cluster.node(id).status().problems)).toEqual([]);
  }
  await run.set({ x: 1 });
  await cluster.pass(500);
  expect(handled).toEqual(["note", "note", "set"]);
  const { readTable } = await restore(await copyArchive(run.archives.get(1) ?? expect.fail()));
  expect([...readTable("a", "notes").values(), ...readTable("a", "accounts").values()]).toEqual([
    KEPT,
    1,
  ]);
  await expectErased(run);
}

test("frequent deploys and a retired machine do not delay an erasure", async () => {
  await using run = await startBank({ eraseWithinDays });
  const { cluster } = run;
  await overwrite(run);
  const endsAt = cluster.now + WITHIN_MS;
  for (let step = 0; cluster.now < endsAt - 3_000; step++) {
    await cluster.deploy(1 + (step % 3), { a: bank }, { retired: ["b"] });
    await run.set({ x: step });
    await cluster.pass(2_000);
  }
  await expectErased(run);
});

const RETIRED = { retired: ["b"], expose: {} };

test.each(["a client's result", "a node's result", "a consumer's backlog"])(
  "%s is erased from a machine that every member has retired",
  async (place) => {
    await using run = await startBank({
      eraseWithinDays,
      nodes: 1,
      expose: { b: ["note"] },
      access: undefined,
    });
    const { cluster } = run;
    const node = cluster.node(1);
    if (place === "a consumer's backlog") {
      node.consume("b", "mail", () => expect.fail("down"), { from: "now" });
    }
    const { b } = (place === "a client's result" ? cluster.connect() : node).machines;
    await Promise.all([b.note([0, SECRET]), b.note([0, KEPT])]);
    cluster.kill(1);
    await cluster.deploy(1, { a: bank }, RETIRED);
    await cluster.pass(WITHIN_MS - 2_000);
    expect(cluster.node(1).status().problems).toEqual([]);
    await expectErased(run);
  },
);

test("a member that still hosts a retired machine keeps its results, and is named", async () => {
  await using run = await startBank({
    eraseWithinDays,
    expose: { b: ["note"] },
    access: undefined,
  });
  const { cluster } = run;
  await cluster.connect().machines.b.note([0, SECRET]);
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, { a: bank }, RETIRED);
  await cluster.pass(WITHIN_MS / 3);
  const listProblems = () => cluster.node(1).status().problems.join();
  expect(listProblems()).toMatch(/retired machine b.*node 3/);
  await cluster.deploy(3, { a: bank }, RETIRED);
  await cluster.until("the problem has ended", () => listProblems() === "");
});

test("the files of a damaged base are erased too", async () => {
  await using run = await startBank({ eraseWithinDays, nodes: 1 });
  await overwrite(run);
  await run.cluster.pass(1_000);
  run.cluster.kill(1);
  const disk = run.archives.get(1) ?? expect.fail();
  for (const path of await listPaths(disk)) if (path.endsWith(".range")) disk.truncate(path, 10);
  await run.cluster.heal();
  await run.cluster.pass(WITHIN_MS - 2_000);
  await expectErased(run);
});

test("a failing consumer loses nothing, and is named when it delays an erasure", async () => {
  await using run = await startBank({ eraseWithinDays, nodes: 1 });
  const node = run.cluster.node(1);
  let handled: string[] | undefined;
  node.consume("a", "mail", ({ command }) => (handled ?? expect.fail("down")).push(command), {
    from: "start",
  });
  await overwrite(run);
  await run.cluster.pass(WITHIN_MS / 2);
  expect(node.status().problems.join()).toMatch(/erasure is overdue.*machine a.*Consumer mail/);
  handled = [];
  await run.cluster.until("the problem has ended", () => node.status().problems.length === 0);
  expect(handled).toEqual(["note", "note"]);
});

test("a node without a leader reports that its log is overdue", async () => {
  await using run = await startBank({ eraseWithinDays });
  for (const id of [2, 3]) run.cluster.kill(id);
  await run.cluster.pass(WITHIN_MS / 2);
  expect(run.cluster.node(1).status().problems.join()).toContain(
    "erasure is overdue: no new snapshot",
  );
});

test.each([
  [{ eraseWithinDays: "30" }, "from 0.001 to 36500"],
  [{ eraseWithinDays: 0 }, "from 0.001 to 36500"],
  [{ storage: "rocksdb" }, "needs the storage engine wal"],
  [{ archive: { directory: "archive", keepDays: 8 } }, "four times"],
])("%j is refused, because the erasure deadline could not be met", (given, message) => {
  const options = { directory: "data", machines: { bank }, eraseWithinDays: 30, ...given };
  expect(() => resolveOptions(options as NodeOptions)).toThrow(message);
});
