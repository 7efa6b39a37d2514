/** Restores of archives whose segments reach beyond their range files, as after a kill or a copy. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ArchivePlace } from "../../../../src/app/archive/files/bases.ts";
import { decodeSegment, encodeRecord } from "../../../../src/app/archive/files/segments.ts";
import { applyFreshest } from "../../../../src/app/archive/reading/freshest.ts";
import { SECTOR } from "../../../../src/lib/disk/frame.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import {
  ARCHIVE,
  addReaders,
  copyArchive,
  listChanges,
  listPaths,
  restore,
  writeFile,
} from "../../../support/disk/archives.ts";
import {
  machines,
  migrated,
  plain,
  restoreKeys,
  start,
} from "../../../support/disk/archiving-cluster.ts";
import { handWritten } from "../../../support/disk/rollbacks.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

const NAMES = ["a", "b"] as const;
const LEFT_OUT = /changes (\d+) to (\d+) of machine (\w) are in the archive/;

/** Returns an archive with each folder of one of several copies. */
async function combine(
  sources: Readonly<Record<string, FaultyDisk | undefined>>,
  edit = (_path: string, bytes: Uint8Array) => bytes,
): Promise<FaultyDisk> {
  const copy = new FaultyDisk();
  for (const [folder, disk = expect.fail("no copy")] of Object.entries(sources)) {
    for (const path of await listPaths(disk)) {
      if (path.includes(`/${folder}/`)) await writeFile(copy, path, edit(path, disk.bytesOf(path)));
    }
  }
  return copy;
}

/** Returns a segment as release 0.11.0 writes it. */
function removeMarks(path: string, bytes: Uint8Array): Uint8Array {
  if (!path.endsWith(".changes")) return bytes;
  const { records } = decodeSegment(path, bytes);
  return Buffer.concat(records.map((record) => encodeRecord({ ...record, mark: undefined })));
}

/** How many commands had run when each folder was copied, beyond those of the range file. */
const copies = fc.record({ listed: fc.integer({ min: 1, max: 3 }), a: fc.nat(8), b: fc.nat(8) });
const commands = fc.array(
  fc.record({ name: fc.constantFrom(...NAMES), restarts: fc.nat(3).map((n) => n === 0) }),
  { minLength: 4, maxLength: 8 },
);
const reached = new Reached();

property(
  "a restore has the commands up to the first that its files lack, and reports the later ones",
  fc.property(
    fc.noBias(commands),
    fc.noBias(fc.array(copies, { minLength: 1, maxLength: 2 })),
    fc.record({ hasMarks: fc.boolean(), backupAt: fc.option(fc.nat(3), { freq: 2 }) }),
    async (steps, drawn, { hasMarks, backupAt }) => {
      await using run = await start();
      await run.cluster.until("a base", () => run.cluster.node(1).status().archive?.ranges[0]);
      const moments = [await copyArchive(run.disk)];
      let backup: Awaited<ReturnType<typeof run.backUp>> | undefined;
      // Each command begins after the previous one was acknowledged, so it may depend on it.
      for (const [key, { name, restarts }] of steps.entries()) {
        if (key === backupAt) backup = await run.backUp();
        if (restarts) await run.cluster.deploy(1, machines);
        await run.put(name, key);
        moments.push(await copyArchive(run.disk));
      }
      const places: ArchivePlace[] = [];
      const copied = { a: 0, b: 0 };
      for (const each of drawn) {
        const [a = 0, b = 0] = NAMES.map((name) =>
          Math.min(steps.length, each.listed + each[name]),
        );
        const sources = { _bases: moments[each.listed], a: moments[a], b: moments[b] };
        const disk = await combine(sources, hasMarks ? undefined : removeMarks);
        places.push({ disk, root: ARCHIVE });
        copied.a = Math.max(copied.a, a);
        copied.b = Math.max(copied.b, b);
      }
      const listed = Math.max(backupAt ?? 0, ...drawn.map((each) => each.listed));
      const keys = steps.map((_, key) => key);
      const keysOf = (name: string) => keys.filter((key) => steps[key]?.name === name);
      const present = keys.filter((key) => key < Math.max(listed, copied[steps[key]?.name ?? "a"]));
      const unbroken = present.filter((key, at) => key === at).length;
      const restoreUntil = async (until?: Parameters<typeof applyFreshest>[1]["until"]) => {
        const result = await addReaders(await applyFreshest(places, { until, backup: backup?.() }));
        const rows = NAMES.flatMap((name) => [...result.readTable(name, "rows").keys()]);
        return { ...result, rows: rows.map(Number).sort((x, y) => x - y) };
      };

      const { rows, archived, tables } = await restoreUntil();
      expect(rows).toEqual(keys.slice(0, rows.length));
      // Without marks, only a later command shows that a machine's files lack nothing.
      const lasts = NAMES.map(
        (name) => keysOf(name).findLast((key) => present.includes(key)) ?? -1,
      );
      expect(rows.length).toBe(hasMarks ? unbroken : Math.max(listed, Math.min(...lasts) + 1));
      const reported = archived.warnings.flatMap((warning) => {
        const [, first, last, name] = LEFT_OUT.exec(warning) ?? [];
        return name === undefined ? [] : keysOf(name).slice(Number(first) - 1, Number(last));
      });
      expect([...rows, ...reported.sort((x, y) => x - y)]).toEqual(present);
      expect(tables.sequence("shared")?.next ?? 1n).toBe(BigInt((present.at(-1) ?? -1) + 2));
      if (rows.length > listed) reached.note("an applied tail");
      if (reported.length > 0) reached.note("a command that is left out");

      const changes = (await listChanges(run.disk)).flatMap(({ cursor, item }) =>
        item.type === "command" ? { cursor, item, key: Number(item.numbers[0]?.start) - 1 } : [],
      );
      for (const { cursor, item, key } of changes) {
        if (key < listed || !present.includes(key)) continue;
        expect((await restoreUntil({ type: "cursor", cursor })).rows).toEqual(rows.slice(0, key));
        const byTime = await restoreUntil({ type: "time", ms: item.nowMs + 1 });
        expect(byTime.rows).toEqual(rows.slice(0, key + 1));
      }
    },
  ),
  { runs: 40, afterRuns: reached.require(40, ["an applied tail", "a command that is left out"]) },
);

/** Starts a cluster whose command 1 is listed. `copy` returns the archive with that range file. */
async function startListed(release: object = machines) {
  const run = await start();
  await run.cluster.deploy(1, release as typeof machines);
  await run.cluster.pass(3_000);
  await run.put("a", 1);
  const _bases = await copyArchive(run.disk);
  const copy = (edit?: typeof removeMarks, later: object = {}) =>
    combine({ _bases, a: run.disk, b: run.disk, ...later }, edit);
  return { ...run, copy };
}

test("a tail is applied up to its damage, and the records after that are reported", async () => {
  await using run = await startListed();
  for (const key of [2, 3, 4]) await run.put("a", key);
  const disk = await run.copy((path, bytes) =>
    path.includes("/a/") ? new Uint8Array(bytes).fill(7, 2 * SECTOR, 2 * SECTOR + 9) : bytes,
  );
  expect(await restoreKeys(disk)).toEqual([[1, 2], []]);
  expect((await restore(disk)).warnings.join()).toContain("changes 3 to 4 of machine a are in");
});

test("a tail ends at a migration of any machine", async () => {
  await using run = await startListed();
  await run.put("b", 2);
  await run.cluster.deploy(1, { ...machines, a: migrated });
  await run.cluster.pass(3_000);
  await run.put("a", 3);
  await run.put("b", 4);
  const { readTable, warnings } = await restore(await run.copy());
  expect(NAMES.map((name) => [...readTable(name, "rows").keys()])).toEqual([[1], [2]]);
  expect(warnings.join()).toContain("the migration to version 2");
});

test.each([
  ["marks", undefined],
  ["a folder", removeMarks],
])("a tail ends at a machine that the base lacks, as shown by %s", async (_, edit) => {
  await using run = await startListed();
  const node = await run.cluster.deploy(1, { ...machines, c: plain });
  await run.cluster.pass(3_000);
  await node.machines.c.put([2]);
  for (const name of NAMES) await run.put(name, 3);
  const disk = await run.copy(edit, edit && { c: run.disk });
  // A `FaultyDisk` lists only files, so this one stands for the folder's entry.
  if (edit) await writeFile(disk, `${ARCHIVE}/c`, new Uint8Array());
  const { readTable, warnings, archived } = await restore(disk);
  expect([...readTable("a", "rows").keys()]).toEqual([1]);
  expect(warnings.join()).toContain("changes 2 to 2 of machine a are in");
  const [, printed] = /first omitted command: .*?(\d{15}-\w{8})/.exec(archived.lines.join()) ?? [];
  expect(await restoreKeys(disk, printed ?? "")).toEqual([[1], []]);
});

test("a tail ends at a hand-written machine's command, of which the range file does not know", async () => {
  await using run = await startListed({ ...machines, raw: { ...handWritten } });
  await run.put("a", 2);
  await Object(run.cluster.node(1).machines).raw.propose(new Uint8Array(1));
  await run.put("a", 3);
  expect(await restoreKeys(await run.copy())).toEqual([[1, 2], []]);
});
