/** Archivers that move between failing nodes, and share a disk that loses power. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { BACKUP_LIMITS } from "../../../../src/app/archive/backup.ts";
import { applyArchive } from "../../../../src/app/archive/reading/freshest.ts";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { guardStorage } from "../../../../src/lib/disk/storage-error.ts";
import { applyCatalog } from "../../../../src/machine/apply.ts";
import { restoreChunk } from "../../../../src/machine/snapshot.ts";
import { createState, type MachineState } from "../../../../src/machine/state.ts";
import { encodeBackup, StateFileReader } from "../../../../src/recovery/backup-file.ts";
import { VirtualProcess } from "../../../../src/testing/failover/virtual-process.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { appendFeed } from "../../../support/disk/bare-archive.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";

const NAMES = ["a", "b"] as const;

/** The releases write different rows, and declare different indexes. */
function createRelease(release: number) {
  const rows = table<number, { number: bigint; release: number; text: string }>();
  const machine = defineMachine({
    state: { rows: rows.indexed({ byNumber: ["number"], [`by${release}`]: ["release"] }) },
    feed: { retentionBytes: 1_000_000 },
    commands: {
      put({ rows }, key: number, tx) {
        const number = tx.nextNumber(`series${key % 2}`, { first: 1n, count: 1 + release });
        rows.set(key, { number, release, text: "x".repeat(200 * key) });
        rows.delete(key + 1 + release);
        if (key === 7) tx.refuse("no");
      },
    },
  });
  return { a: machine, b: machine };
}

const step = fc.record({
  type: fc.constantFrom(
    "put",
    "put",
    "backup",
    "deploy",
    "partition",
    "arm",
    "tear",
    "tear",
    "cut",
  ),
  id: fc.constantFrom(1, 2, 3),
  name: fc.constantFrom(...NAMES),
  key: fc.nat(7),
});

function listRows({ tables }: Readonly<MachineState>): object {
  const used = [...tables].filter(([, rows]) => rows.size > 0);
  return Object.fromEntries(used.map(([name, rows]) => [name, [...rows.entries()]]));
}

const reached = new Reached();
const afterRuns = reached.require(25, [
  "a kill before a flush",
  "app/before-part",
  "journal/after-write",
]);

property(
  "a backup plus its archive equals the state",
  fc.property(
    fc.nat(999),
    fc.noBias(fc.array(step, { minLength: 15, maxLength: 30 })),
    async (seed, steps) => {
      const core = { snapshotEntries: 5 };
      await using cluster = await TestCluster.start({ machines: createRelease(0), seed, core });
      const prng = createPrng(seed);
      const findMachine = (id: number, name: string) =>
        cluster.node(id).parts.application.machines.get(name)?.machine ?? expect.fail(name);
      let disk = new FaultyDisk();
      const archive = (id: number, signal: AbortSignal) => {
        const options = { directory: "/archive", disk, signal, segmentBytes: 3_000 };
        return guardStorage("/archive", () =>
          Promise.all(NAMES.map((name) => appendFeed(cluster.node(id), name, options))),
        );
      };
      const failures: string[] = [];
      let stop = new AbortController();
      let isTearing = false;
      const archiver = new VirtualProcess((site) => {
        if (!isTearing || site !== "archive/before-flush") return;
        disk = disk.kill();
        reached.note("a kill before a flush");
      });
      const moveTo = (id: number) => {
        disk = prng.chance(0.5) ? disk.kill() : disk.powerCut(prng);
        stop.abort();
        stop = new AbortController();
        archiver.run(() => archive(id, stop.signal)).catch(({ code }) => failures.push(code));
      };
      const backUp = async (id: number) => {
        await cluster.heal();
        for (const name of NAMES) await cluster.node(id).scan(name, BACKUP_LIMITS);
        const { slot: entry, chunks } = await cluster.node(id).log.snapshot(BACKUP_LIMITS);
        const reader = new StateFileReader({ keepsMachines: true });
        for await (const bytes of encodeBackup({ entry, exportedAtMs: 0, clusterId: "" }, chunks)) {
          reader.push(bytes);
        }
        return reader.finish();
      };

      const backups = [await backUp(1)];
      moveTo(1);
      for (const { type, id, name, key } of steps) {
        if (type === "deploy" || !cluster.isRunning(id)) {
          await cluster.deploy(id, createRelease(key % 3));
        }
        if (type === "backup") backups.push(await backUp(id));
        if (type === "partition") cluster.partition(id, 2_000);
        if (type === "arm") {
          cluster.arm(id, key % 2 ? "app/before-part=kill" : "journal/after-write=kill@3");
        }
        if (type === "cut" || type === "deploy") moveTo(id);
        isTearing = type === "tear";
        cluster
          .node(id)
          .machines[name].put(key)
          .catch(() => undefined);
        await cluster.pass(prng.pick([5, 100, 600]));
        isTearing = false;
        if (type === "tear" && cluster.isRunning(id)) moveTo(id);
      }
      for (const site of cluster.happened.keys()) reached.note(site);
      await cluster.heal();
      await cluster.pass(5_000);
      disk = disk.kill();
      stop.abort();
      await archive(1, stop.signal);
      disk = disk.powerCut();

      // errors.md: the archiver's disk loses power (TSO_STORAGE), and its node is killed
      // (TSO_CLOSED).
      expect(failures.filter((code) => code !== "TSO_STORAGE" && code !== "TSO_CLOSED")).toEqual(
        [],
      );
      expect(cluster.faults).toEqual([]);
      for (const { tables, application = expect.fail("no machines") } of backups) {
        const restored = await applyArchive("/archive", { backup: { tables, application }, disk });
        expect(restored.archived?.warnings).toEqual([]);
        expect(new Map(tables.sequences())).toEqual(
          new Map(cluster.node(1).parts.oracle.state.sequences()),
        );
        for (const [name, section] of restored.application.machines) {
          const state = createState();
          const expected = findMachine(1, name).state;
          for await (const chunk of section.capture().chunks()) restoreChunk(state, chunk);
          applyCatalog(state, expected.catalog);
          expect(listRows(state)).toEqual(listRows(expected));
        }
      }
    },
  ),
  { runs: 25, timeoutMs: 120_000, afterRuns },
);
