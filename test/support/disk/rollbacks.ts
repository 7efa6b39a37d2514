/** A simulated cluster with archives, whose data directories can return to old copies. */
import { expect } from "vitest";
import { assignArchive } from "../../../src/app/archive/writing/assign.ts";
import { defineMachine, table } from "../../../src/app/index.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { ARCHIVE } from "./archives.ts";

const books = defineMachine({
  state: { rows: table<number, string>() },
  feed: { retentionBytes: 4_000 },
  sharedSequences: ["*"],
  commands: {
    issue: (_, key: string, tx) => tx.nextNumber(key, { first: 1n }),
    issueEach: (_, keys: string[], tx) => keys.map((key) => tx.nextNumber(key, { first: 1n })),
    stamp: ({ rows }, _: undefined, tx) => {
      rows.set(0, "stamped");
      return tx.timestamp;
    },
    note: ({ rows }, text: string) => void rows.set(rows.size, text),
  },
});
const ignore = () => undefined;
export const handWritten = {
  apply: () => new Uint8Array(),
  capture: () => ({ chunks: () => [], release: ignore }),
  stage: () => ({
    write: ignore,
    finish: () => ({ install: ignore, discard: ignore }),
    discard: ignore,
  }),
};
export const STOPPED = /has stopped issuing/;

export async function start({ seed = 0, nodes = 3, archivers = [1, 2, 3], keepMs = DAY_MS } = {}) {
  const volumes = new Map([1, 2, 3].map((id) => [id, new FaultyDisk()]));
  const volumeOf = (id: number) => volumes.get(id) ?? expect.fail(`no volume ${id}`);
  const cluster = await TestCluster.start({
    machines: () => ({ a: books, b: books, raw: { ...handWritten } }),
    expose: { a: ["issue"] },
    nodes,
    seed,
    archive(id, onEnd) {
      onEnd(() => void volumes.set(id, volumeOf(id).kill()));
      const options = { directory: ARCHIVE, keepDays: keepMs / DAY_MS };
      return { disk: volumeOf(id), ...(archivers.includes(id) && { options }) };
    },
  });
  const boot = async (ids = cluster.ids) => {
    for (const id of ids) cluster.restart(id);
    await cluster.until("the nodes run", () => ids.every((id) => cluster.isRunning(id)));
  };
  const issue = (key = "invoices") => cluster.node(1).machines.a.issue(key);
  await issue();
  await cluster.pass(3_000);
  return {
    cluster,
    volumeOf,
    boot,
    issue,
    /** Copies all data directories. The result kills the nodes, and puts the copies back. */
    async copyData() {
      const copies = cluster.ids.map((id) => {
        const disk = cluster.swapDisk(id, new FaultyDisk()) ?? expect.fail("no disk");
        cluster.swapDisk(id, disk.powerCut());
        return { id, disk };
      });
      await boot();
      return async () => {
        await cluster.pass(3_000);
        for (const { id, disk } of copies) cluster.swapDisk(id, disk.powerCut());
      };
    },
    async assign(id: number) {
      await assignArchive(volumeOf(id), ARCHIVE, cluster.node(id).status().clusterId ?? "");
      await cluster.pass(10_000);
    },
    listCodes: (id: number) =>
      cluster.node(id).server.serving.log?.application?.problems?.map(({ code }) => code),
    [Symbol.asyncDispose]: () => cluster.end(),
  };
}
