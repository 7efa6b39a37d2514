/** The option `archive` and restores to a point, in virtual time. */
import { describe, expect, test } from "vitest";
import { listBases } from "../../../../src/app/archive/files/base-list.ts";
import { toBasePath } from "../../../../src/app/archive/files/bases.ts";
import { parsePoint } from "../../../../src/app/archive/planning/points.ts";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { type NodeOptions, resolveOptions } from "../../../../src/app/node/options.ts";
import { DAY_MS } from "../../../../src/lib/platform/format.ts";
import { listConsumers } from "../../../../src/machine/built-ins/cursors.ts";
import { formatCursor } from "../../../../src/machine/feed.ts";
import { restoreApplication } from "../../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import {
  ARCHIVE,
  copyArchive,
  listChanges,
  listPaths,
  restore,
  restoreFreshest,
  writeFile,
} from "../../../support/disk/archives.ts";
import {
  feed,
  machines,
  migrated,
  plain,
  restoreKeys,
  stall,
  start,
} from "../../../support/disk/archiving-cluster.ts";
import { appendFeed } from "../../../support/disk/bare-archive.ts";

const DAMAGE = {
  removed: (disk: FaultyDisk, path: string) => disk.remove(path),
  truncated: async (disk: FaultyDisk, path: string) => disk.truncate(path, 100),
  replaced: async (disk: FaultyDisk, path: string) => {
    const { length } = await disk.read(path);
    await disk.remove(path);
    await writeFile(disk, path, new Uint8Array(length).fill(7));
  },
};

describe("a new base", () => {
  test("precedes the first command of a new application, and a restart continues it", async () => {
    await using run = await start();
    await run.put("b", 1);
    await run.cluster.deploy(1, machines);
    await run.put("a", 2);
    expect(await run.listSerials()).toHaveLength(1);
    const cursors = (await listChanges(run.disk)).map(({ cursor }) => formatCursor(cursor));
    expect(await restoreKeys(run.disk, cursors[1])).toEqual([[], []]);
    expect(await restoreKeys(run.disk)).toEqual([[2], [1]]);
  });

  test.each([
    ["a migration", { ...machines, a: migrated }],
    ["a new machine", { ...machines, c: plain }],
  ])("follows %s", async (_, release) => {
    await using run = await start();
    await run.put("a", 1);
    const before = new Date(run.cluster.date.getTime() - 400);
    await run.cluster.deploy(1, release);
    await run.cluster.pass(3_000);
    await run.put("a", 2);
    expect(await run.listSerials()).toHaveLength(2);
    expect(await restoreKeys(run.disk)).toEqual([[1, 2], []]);
    expect(await restoreKeys(run.disk, before)).toEqual([[1], []]);
    const [first] = run.cluster.node(1).status().archive?.ranges ?? [];
    await expect(restore(run.disk, new Date(Number(first?.through) + 1))).rejects.toMatchObject({
      code: "TSO_INVALID_ARGUMENT",
      message: expect.stringContaining("It covers"),
    });
  });

  test("follows changes that outgrow the last, and either restores the time that both cover", async () => {
    await using run = await start();
    for (let count = 0; count < 70; count++) await run.put("a", 1, 250_000);
    const { bases } = await listBases(run.disk, ARCHIVE);
    expect(bases).toHaveLength(2);
    expect(run.cluster.node(1).status().archive?.ranges).toHaveLength(1);
    await run.disk.remove(toBasePath(ARCHIVE, bases[0]?.serial ?? 0, "backup"));
    expect(await restoreKeys(run.disk, new Date(bases[1]?.fromMs ?? 0))).toEqual([[1], []]);
  });

  test.each(Object.entries(DAMAGE))("follows a segment that was %s", async (_, damage) => {
    await using run = await start();
    await run.put("a", 1);
    await damage(run.disk, await run.findSegment());
    await run.put("a", 2);
    await run.cluster.pass(1_000);
    expect(await run.listSerials()).toHaveLength(2);
    expect(await restoreKeys(run.disk)).toEqual([[1, 2], []]);
    expect(run.cluster.node(1).status()).toMatchObject({ problems: [], archive: { ranges: [{}] } });
  });

  test("is not begun by a node that is cut off, whose data is older than the date", async () => {
    await using run = await start({ nodes: 3 });
    const { cluster, disk } = run;
    await cluster.until("there is a base", () => cluster.node(1).status().archive?.ranges[0]);
    const repairs = [2, 3].map((id) => cluster.cutLink(1, id));
    await cluster.node(2).machines.a.put([1]);
    await cluster.skip(3 * DAY_MS);
    await cluster.pass(5_000);
    const repairedMs = cluster.date.getTime();
    for (const repair of repairs) repair();
    await cluster.pass(5_000);
    const [, second] = (await listBases(disk, ARCHIVE)).bases;
    expect(second?.fromMs).toBeGreaterThanOrEqual(repairedMs);
    expect(second?.machines[0]).toMatchObject({ name: "a", from: { position: 1 } });
  });

  test("is not saved if its backup was damaged in the meantime", async () => {
    await using run = await start();
    const { cluster, disk } = run;
    await run.put("a", 1);
    const [first = 0] = await run.listSerials();
    const backup = toBasePath(ARCHIVE, first + 1, "backup");
    const range = toBasePath(ARCHIVE, first + 1, "range");
    disk.before = ({ path }) => {
      if (path !== range) return;
      disk.before = undefined;
      disk.truncate(backup, 100);
    };
    await cluster.skip(3 * DAY_MS);
    await cluster.until("the backup is damaged", () => disk.before === undefined);
    await cluster.pass(100);
    expect(await run.listSerials()).toEqual([first]);
    await run.put("a", 2);
    expect(await restoreKeys(disk)).toEqual([[1, 2], []]);
  });

  test("does not follow a command that is larger than the feed's retention", async () => {
    await using run = await start();
    const { put } = run.cluster.node(1).machines.a;
    await Promise.all([put([1]), put([2, 5 * feed.retentionBytes]), put([3])]);
    await run.put("a", 4);
    expect(await run.listSerials()).toHaveLength(1);
    expect(await restoreKeys(run.disk)).toEqual([[1, 2, 3, 4], []]);
  });
});

describe.each([
  ["many commands", feed.retentionBytes / 4],
  ["large commands", 2 * feed.retentionBytes],
])("%s that exceed the retention while the archive opens", (_, bytes) => {
  const keys = Array.from({ length: 12 }, (_, index) => index + 1);

  test.each([1, 3])("can each be undone after a restart of one of %i nodes", async (nodes) => {
    await using run = await start({ nodes });
    const { cluster, disk } = run;
    await cluster.until("there is a base", () => cluster.node(1).status().archive?.ranges[0]);
    await run.put("a", 0);
    await cluster.node(1).close();
    const resume = stall(disk);
    await cluster.deploy(1, machines);
    for (const key of keys) await cluster.node(nodes).machines.a.put([key, bytes]);
    await cluster.pass(500);
    resume();
    await cluster.pass(3_000);

    const cursors = (await listChanges(disk)).map(({ cursor }) => formatCursor(cursor));
    expect(cursors).toHaveLength(1 + keys.length);
    for (const key of keys) {
      expect(await restoreKeys(disk, cursors[key])).toEqual([[0, ...keys].slice(0, key), []]);
    }
    expect(await run.listSerials()).toHaveLength(1);
  });

  test("are recovered from the log if the node is killed first", async () => {
    await using run = await start();
    const { cluster, disk } = run;
    await run.put("a", 0);
    await cluster.node(1).close();
    stall(disk);
    await cluster.deploy(1, machines);
    for (const key of keys) await run.put("a", key, bytes);
    cluster.kill(1);
    disk.before = undefined;
    await cluster.deploy(1, machines);
    await cluster.pass(3_000);
    expect(await listChanges(disk)).toHaveLength(1 + keys.length);
    expect(await restoreKeys(disk)).toEqual([[0, ...keys], []]);
  });
});

describe("the directory", () => {
  test("is taken over by a standby", async () => {
    await using run = await start({ nodes: 3, archivers: [1, 2, 3] });
    const { cluster } = run;
    await run.put("a", 1);
    const listWriters = (ids: readonly number[]) =>
      ids.filter((id) => cluster.node(id).status().archive?.isStandby === false);
    const [writer = 0, ...others] = listWriters(cluster.ids);
    expect(others).toEqual([]);
    cluster.kill(writer);
    await cluster.serves();
    await run.put("b", 2);
    await cluster.pass(12_000);
    expect(listWriters(cluster.ids.filter((id) => id !== writer))).toHaveLength(1);
    expect(await run.listSerials()).toHaveLength(1);
    expect(await restoreKeys(run.disk)).toEqual([[1], [2]]);
  });

  test("of another cluster is refused and left as it is, also after keepDays", async () => {
    const old = await start();
    await old.put("a", 1);
    const disk = await copyArchive(old.disk);
    await old.cluster.end();
    await writeFile(disk, `${ARCHIVE}/_bases/0000000002.backup`, new Uint8Array(1));
    const writes: string[] = [];
    disk.before = ({ name, path }) => {
      if (!/^(read|list)/.test(name) && path !== `${ARCHIVE}/_bases`) writes.push(path);
    };
    const archivers: number[] = [];
    await using run = await start({ disk, seed: 1, archivers });
    archivers.push(1);
    await run.cluster.deploy(1, machines);
    await run.put("a", 2);
    await run.cluster.skip(3 * DAY_MS);
    await run.put("a", 3);
    expect(run.cluster.node(1).status().problems.join()).toContain("belongs to another cluster");
    expect(writes).toEqual([]);
  });

  test.each([1, 3])("keeps %i empty disks from restarting its sequences", async (nodes) => {
    const old = await start({ nodes });
    await old.put("a", 1);
    await old.cluster.until(
      "a base exists",
      () => old.cluster.node(1).status().archive?.ranges.length === 1,
    );
    const disk = await copyArchive(old.disk);
    await old.cluster.end();
    await expect(start({ disk, nodes, seed: 1 })).rejects.toThrow("would issue again");
  });

  test("admits an empty disk that joins its cluster", async () => {
    await using run = await start({ archivers: [1, 2] });
    await run.put("a", 1);
    const id = await run.cluster.join();
    expect(await run.cluster.node(id).machines.a.put([2])).toBe(2n);
  });

  test("gets no further files while it is full, and is repaired afterwards", async () => {
    await using run = await start();
    await run.put("a", 1);
    const paths = await listPaths(run.disk);
    run.disk.capacityBytes = 0;
    await run.put("b", 2);
    await run.cluster.pass(20_000);
    expect(run.cluster.node(1).status().problems.join()).toContain("has stopped");
    expect(await listPaths(run.disk)).toEqual(paths);
    run.disk.capacityBytes = Number.POSITIVE_INFINITY;
    await run.cluster.pass(11_000);
    expect(run.cluster.node(1).status().problems).toEqual([]);
    expect(await restoreKeys(run.disk)).toEqual([[1], [2]]);
  });

  test("of node.archive is continued by the option, and kept for keepDays", async () => {
    await using run = await start({ archivers: [] });
    const { cluster, disk } = run;
    await run.put("a", 1);
    const backup = await run.backUp();
    await run.put("a", 2);
    await appendFeed(cluster.node(1), "a", { directory: ARCHIVE, disk });
    const old = await run.findSegment();
    await run.put("a", 3); // No archiver is running.
    run.archivers.push(1);
    await cluster.deploy(1, machines);
    await cluster.pass(3_000);
    await run.put("a", 4);
    const [first = 0] = await run.listSerials();
    const age = async (days: number) => {
      await cluster.skip(days * DAY_MS);
      await cluster.pass(6_000);
    };
    for (const days of [0, 1.9, 0.2, 1.9]) {
      await age(days);
      const { readTable } = await restore(await copyArchive(disk), undefined, backup()).catch(
        (error: unknown) => expect.fail(`after ${days} more days: ${error}`),
      );
      expect([...readTable("a", "rows").keys()]).toEqual([1, 2, 3, 4]);
    }
    await age(0.2);
    expect(await listPaths(disk)).not.toContain(old);
    expect(await run.listSerials()).toEqual([first + 1, first + 2]);
    expect(await restoreKeys(disk)).toEqual([[1, 2, 3, 4], []]);
  });
});

describe("a hung volume", () => {
  test("gets one operation, is reported, and delays neither commands nor a revert's deadline", async () => {
    await using run = await start();
    const node = run.cluster.node(1);
    await run.put("a", 1);
    const { cursor = "" } = await node.scan("a");
    const resumes: (() => void)[] = [];
    run.disk.before = () => new Promise((resume) => resumes.push(resume));
    await run.put("b", 2);
    await expect(node.revert("a", cursor, { deadlineMs: 1_000 })).rejects.toThrow("TSO_DEADLINE");
    await run.cluster.pass(13_000);
    expect(node.status().problems.join()).toContain("has not answered");
    expect(resumes).toHaveLength(1);

    run.disk.before = undefined;
    resumes[0]?.();
    await run.put("a", 3);
    expect(node.status().problems).toEqual([]);
    expect(await restoreKeys(run.disk)).toEqual([[1, 3], [2]]);
  });

  test("is reported within 15 seconds on an idle node, and delays its restart by only 5", async () => {
    await using run = await start();
    await run.put("a", 1);
    run.disk.before = () => new Promise(() => undefined);
    await run.cluster.pass(15_000);
    expect(run.cluster.node(1).status().problems.join()).toContain("has not answered");
    const node = await run.cluster.deploy(1, machines);
    expect(await node.machines.a.put([2], { deadlineMs: 6_000 })).toBe(2n);
  });

  test("keeps an empty node from founding a cluster", async () => {
    const disk = new FaultyDisk({ before: () => new Promise(() => undefined) });
    await expect(start({ disk })).rejects.toThrow("no answer within");
  });
});

describe("close()", () => {
  test.each(["intact", "removed"])("leaves everything restorable if a file is %s", async (kind) => {
    await using run = await start();
    const { cluster, disk } = run;
    await run.put("a", 1);
    if (kind === "removed") await disk.remove(await run.findSegment());
    await cluster.node(1).machines.b.put([2]);
    const startedAt = cluster.now;
    await cluster.node(1).close();
    expect(cluster.now - startedAt).toBeLessThan(1_000);
    const { operations } = disk;
    await cluster.pass(20_000);
    expect(disk.operations).toBe(operations);
    for (const folder of ["_bases", "a", "b"]) await disk.lock(`${ARCHIVE}/${folder}`);
    expect(await restoreKeys(disk.powerCut())).toEqual([[1], [2]]);
  });

  test("does not wait for a volume that hangs", async () => {
    await using run = await start();
    await run.put("a", 1);
    run.disk.before = () => new Promise(() => undefined);
    await run.put("a", 2);
    const startedAt = run.cluster.now;
    await run.cluster.node(1).close();
    expect(run.cluster.now - startedAt).toBeLessThan(6_000);
  });
});

describe("a restore", () => {
  test("ignores a range file whose name has another serial than its content, and warns", async () => {
    await using run = await start();
    await run.put("a", 1);
    const disk = await copyArchive(run.disk);
    const [serial = 0] = await run.listSerials();
    const misnamed = toBasePath(ARCHIVE, serial + 1, "range");
    await writeFile(disk, misnamed, await disk.read(toBasePath(ARCHIVE, serial, "range")));
    expect(await listBases(disk, ARCHIVE)).toMatchObject({
      bases: [{ serial }],
      unreadable: [misnamed],
    });
    const { warnings } = await restore(disk);
    expect(warnings).toEqual([expect.stringContaining(misnamed)]);
    expect(await restoreKeys(disk)).toEqual([[1], []]);
  });

  /** Replaces the cluster with a restore of its archive. */
  async function startRestored({ cluster, disk }: Awaited<ReturnType<typeof start>>, until?: Date) {
    const world = { disk: new FaultyDisk(), nowMs: cluster.date.getTime() };
    const since = { skip: 10, leaseTtlCeiling: 1_000, windowAhead: 400 };
    await restoreApplication(DIRECTORY, await restore(disk, until), since, world);
    cluster.replaceDisks(world.disk);
    await cluster.deploy(1, machines);
  }

  test("from a backup file follows the history that replaced the file's own", async () => {
    await using run = await start();
    await run.put("a", 1);
    const backup = await run.backUp();
    const time = run.cluster.date;
    await run.cluster.pass(100);
    await run.put("a", 2);
    await run.cluster.node(1).close();
    await startRestored(run, time);
    await run.put("a", 3);
    expect(await restoreKeys(run.disk, undefined, backup())).toEqual([[1, 3], []]);
  });

  test("leaves out everything from a cursor on, and issues none of its numbers again", async () => {
    await using run = await start();
    for (const [key, name] of (["a", "b", "a", "b"] as const).entries()) await run.put(name, key);
    const [, second = expect.fail("no change")] = await listChanges(run.disk);
    expect(await restoreKeys(run.disk, formatCursor(second.cursor))).toEqual([[0], [1]]);
    const { tables, warnings } = await restore(run.disk, formatCursor(second.cursor));
    expect(tables.sequence("shared")?.next).toBe(5n);
    expect(warnings.join()).toContain('the numbers 3 to 4 of "shared" were issued later');
  });

  test("to a migration's cursor keeps the earlier commands of the other machines", async () => {
    await using run = await start({ nodes: 3 });
    const { cluster, disk } = run;
    await cluster.until("there is a base", () => cluster.node(1).status().archive?.ranges[0]);
    await run.put("a", 1);
    await run.put("b", 2);
    for (const id of cluster.ids) {
      await cluster.deploy(id, { ...machines, a: migrated });
      await cluster.pass(3_000);
    }
    const found = (await listChanges(disk)).find(({ item }) => item.type === "migration");
    const cursor = formatCursor(found?.cursor ?? expect.fail("no migration"));
    expect(await restoreKeys(disk, cursor)).toEqual([[1], [2]]);
  });

  test("of a stale archive skips the numbers that follow the damage in a fresher one", async () => {
    await using run = await start();
    await run.put("a", 1);
    const stale = await copyArchive(run.disk);
    for (const key of [2, 3]) await run.put("a", key);
    const fresh = await copyArchive(run.disk);
    await (await fresh.open(await run.findSegment())).write(new Uint8Array(9).fill(7), 512);
    const { tables, readTable } = await restoreFreshest([stale, fresh]);
    expect([readTable("a", "rows").size, tables.sequence("shared")?.next]).toEqual([1, 4n]);
  });

  test("of several archives follows the freshest, in either order", async () => {
    await using run = await start();
    await run.put("a", 1);
    const disks = [await copyArchive(run.disk), run.disk];
    await run.put("a", 2);
    for (const given of [disks, disks.toReversed()]) {
      expect((await restoreFreshest(given)).readTable("a", "rows").size).toBe(2);
    }
  });

  test("to a time ignores a discarded command in a predecessor's unlisted segment", async () => {
    await using run = await start();
    const { cluster, disk } = run;
    await run.put("a", 1);
    await cluster.deploy(1, machines);
    await cluster.pass(1_000);
    const listed = await run.findSegment();
    const beforeDiscarded = cluster.date;
    await cluster.pass(100);
    // The node writes the next segment, but never the range file that would list it.
    disk.before = ({ path }) => {
      if (path.endsWith(".range.tmp")) throw new Error("the volume has failed");
    };
    await run.put("a", 2);
    await cluster.node(1).close();
    disk.before = undefined;
    expect(await run.findSegment()).not.toBe(listed);

    await startRestored(run, beforeDiscarded);
    await cluster.pass(15_000);
    const time = cluster.date;
    await cluster.pass(100);
    // In this copy, no segment of the successor replaces the unlisted one.
    const lagging = await copyArchive(disk);
    await run.put("a", 3);
    const { readTable } = await restoreFreshest([lagging, disk], time);
    expect([...readTable("a", "rows").keys()]).toEqual([1]);
  });

  test("refuses a time before its backup", async () => {
    await using run = await start();
    const early = new Date(run.cluster.date.getTime() - 1_000);
    await run.put("a", 1);
    const backup = await run.backUp();
    await expect(restore(run.disk, early)).rejects.toThrow("It covers");
    await expect(restore(run.disk, early, backup())).rejects.toThrow("Use an earlier backup");
  });

  test("names the files that it did not apply, and refuses to do without a listed one", async () => {
    await using run = await start();
    await run.put("a", 1);
    const backup = await run.backUp();
    await run.cluster.deploy(1, machines);
    await run.put("a", 2);
    const disk = await copyArchive(run.disk);
    const path = await run.findSegment();
    await writeFile(disk, `${path}.gz`, await disk.read(path));
    const { warnings } = await restore(disk, undefined, backup());
    expect(warnings.join()).toContain(`did not apply ${path}.gz`);
    await disk.remove(path);
    await expect(restore(disk, undefined, backup())).rejects.toThrow("changes 2 to 2 of machine a");
    await expect(restore(disk)).rejects.toThrow(`${path}: the file is missing`);
  });

  test("drops a unique index that the archived rows violate", async () => {
    await using run = await start();
    const define = (indexes: object) =>
      defineMachine({
        state: { rows: table<number, { email: string }>().indexed(indexes as never) },
        commands: { put: ({ rows }, key: number) => void rows.set(key, { email: "same" }) },
      });
    const unique = define({ byEmail: { fields: ["email"], unique: true } });
    await run.cluster.deploy(1, { ...machines, c: unique });
    await run.cluster.pass(3_000);
    const node = await run.cluster.deploy(1, { ...machines, c: define({}) });
    await run.cluster.pass(3_000);
    for (const key of [1, 2]) await node.machines.c.put(key);
    await run.cluster.pass(500);
    const { states, warnings, readTable } = await restore(run.disk);
    expect(warnings.join()).toContain("dropped the index rows.byEmail");
    expect(states.get("c")?.catalog.indexes).toEqual([]);
    expect(readTable("c", "rows").size).toBe(2);
  });

  test("continues each consumer where it was, but not beyond the restored point", async () => {
    await using run = await start();
    await run.put("a", 1);
    const node = run.cluster.node(1);
    const consumer = node.consume("a", "email", () => undefined, { from: "start" });
    await run.put("a", 2);
    await run.cluster.pass(3_000);
    await consumer.close();
    await run.put("a", 3);
    const cursors = (await listChanges(run.disk)).map(({ cursor }) => formatCursor(cursor));
    const restoreCursor = async (until?: string) => {
      const { states, warnings } = await restore(run.disk, until);
      const stored = listConsumers(states.get("a")?.tables ?? new Map()).get("email");
      return [stored?.cursor, warnings.join().includes("consumer email")];
    };
    expect(await restoreCursor()).toEqual([cursors[1], false]);
    expect(await restoreCursor(cursors[1])).toEqual([cursors[0], true]);
  });
});

test.each([
  "2026-12-28T14:05:00",
  "2026-12-28",
  "2026-02-30T00:00:00Z",
  undefined,
  5,
  new Date(""),
])("the point %s is refused", (until) => {
  expect(() => parsePoint("until", until)).toThrow("a time with its zone");
});

test.each(["2026-12-28T14:05:00+01:00", "2026-12-28 14:05+01", "2026-12-28t13:05:00.0z"])(
  "the point %s has a zone",
  (until) => {
    expect(parsePoint("until", until)).toEqual({ type: "time", ms: Date.UTC(2026, 11, 28, 13, 5) });
  },
);

test.each([
  [{ archive: "/archive" }, "takes an object"],
  [{ archive: null }, "takes an object"],
  [{ archive: { directory: ARCHIVE, days: 3 } }, 'has no option "days"'],
  [{ archive: { directory: ARCHIVE, keepDays: 0 } }, "keepDays is 0"],
  [{ archive: { directory: ARCHIVE, keepDays: "7" } }, "keepDays is '7'"],
  [{ archive: { directory: "/data/archive" } }, "overlaps the data directory"],
])("the options %j are refused", (given, message) => {
  const options = { directory: "/data", machines, ...given } as NodeOptions;
  expect(() => resolveOptions(options)).toThrow(message);
});
