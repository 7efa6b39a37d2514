/** A simulated cluster with two machines and an archive, for scenarios. */
import { expect } from "vitest";
import { listBases } from "../../../src/app/archive/files/base-list.ts";
import { defineMachine, table } from "../../../src/app/index.ts";
import { encodeBackup, StateFileReader } from "../../../src/recovery/backup-file.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { ARCHIVE, copyArchive, listPaths, restore } from "./archives.ts";

export const feed = { retentionBytes: 10_000 };
export const plain = defineMachine({
  state: { rows: table<number, string>() },
  commands: {
    put({ rows }, [key, bytes = 1]: [number, number?], tx) {
      rows.set(key, "x".repeat(bytes));
      return tx.nextNumber("shared", { first: 1n });
    },
  },
});
const { state, commands } = plain;
const fed = defineMachine({ state, commands, feed });
export const migrated = defineMachine({ state, commands, feed, version: 2, previous: fed });
export const machines = { a: fed, b: plain };

/** Starts a cluster whose nodes share the archive's disk. */
export async function start({
  disk = new FaultyDisk(),
  nodes = 1,
  seed = 0,
  archivers = [1],
} = {}) {
  const options = { directory: ARCHIVE, keepDays: 2 };
  const cluster = await TestCluster.start({
    machines,
    nodes,
    seed,
    archive: (id) => ({ disk, ...(archivers.includes(id) && { options }) }),
  });
  const put = async (name: "a" | "b", key: number, bytes?: number) => {
    await cluster.node(cluster.leader ?? 1).machines[name].put([key, bytes ?? 1]);
    await cluster.pass(500);
  };
  const backUp = async () => {
    const { slot: entry, chunks } = await cluster.node(1).log.snapshot({ deadlineMs: 1_000 });
    const exportedAtMs = cluster.date.getTime();
    const { clusterId = "" } = cluster.node(1).status();
    const file: Uint8Array[] = [];
    for await (const bytes of encodeBackup({ entry, exportedAtMs, clusterId }, chunks)) {
      file.push(bytes);
    }
    return () => {
      const reader = new StateFileReader({ keepsMachines: true });
      for (const bytes of file) reader.push(bytes);
      const { tables, application = expect.fail("no machines") } = reader.finish();
      return { tables, application, exportedAtMs };
    };
  };
  return {
    cluster,
    disk,
    archivers,
    put,
    backUp,
    listSerials: async () => (await listBases(disk, ARCHIVE)).bases.map(({ serial }) => serial),
    findSegment: async () =>
      (await listPaths(disk)).findLast((path) => path.includes("/a/")) ?? expect.fail("no segment"),
    [Symbol.asyncDispose]: () => cluster.end(),
  };
}

/** Returns the restored keys of `a` and of `b`. */
export async function restoreKeys(...[disk, ...rest]: Parameters<typeof restore>) {
  const { readTable } = await restore(await copyArchive(disk), ...rest);
  return ["a", "b"].map((name) => [...readTable(name, "rows").keys()]);
}

/** Makes the disk wait, and returns the function that lets it continue. */
export function stall(disk: FaultyDisk) {
  const resumes: (() => void)[] = [];
  disk.before = () => new Promise((resume) => resumes.push(resume));
  return () => {
    disk.before = undefined;
    for (const resume of resumes) resume();
  };
}
