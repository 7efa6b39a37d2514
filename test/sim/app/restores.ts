/** Replaces a simulated cluster with a restore, which ends at a point that the test has chosen. */
import { expect } from "vitest";
import { readBackup } from "../../../src/app/archive/backup.ts";
import type { Machines } from "../../../src/app/node/options.ts";
import { StateFileReader } from "../../../src/recovery/backup-file.ts";
import {
  type ApplicationBackup,
  restoreApplication,
} from "../../../src/recovery/restore-application.ts";
import type { TestCluster } from "../../../src/testing/app/test-cluster.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE, restore } from "../../support/disk/archives.ts";
import { Volume } from "../../support/life/deployment.ts";

export const SOURCES = ["a backup", "an archive", "a backup and an archive"] as const;
export type Source = (typeof SOURCES)[number];

export interface AroundPoint {
  /** Makes calls that the restore must keep. An archive must replay them. */
  readonly before: () => Promise<unknown>;
  /** Makes calls that the restore must leave out. */
  readonly after: () => Promise<unknown>;
}

const SINCE = { skip: 0, leaseTtlCeiling: 1_000, windowAhead: 400 };

export class Restores {
  /** Runs before each flush of an archive. */
  delayFlush: (() => Promise<void> | undefined) | undefined;
  readonly #source: Source;
  readonly #volumes = new Map<number, Volume>();
  #archivers: readonly number[];

  /** @param archivers the nodes that keep an archive, if the source needs one */
  constructor(source: Source, archivers: readonly number[]) {
    this.#source = source;
    this.#archivers = source === "a backup" ? [] : archivers;
  }

  /** The option `archive` of the cluster. The restored cluster has no archive. */
  readonly archive = (id: number, onEnd: (act: () => void) => void) => {
    if (!this.#archivers.includes(id)) return { disk: new FaultyDisk() };
    const volume = this.#volumes.get(id) ?? new Volume();
    this.#volumes.set(id, volume);
    const disk = volume.mount(onEnd);
    volume.disk.before = ({ name }) => (name === "datasync" ? this.delayFlush?.() : undefined);
    return { disk, options: { directory: ARCHIVE, keepDays: 2 } };
  };

  /** Leaves all nodes stopped, and node 1 with the data of the healthy member `id`. */
  async restore<M extends Machines>(
    cluster: TestCluster<M>,
    id: number,
    { before, after }: AroundPoint,
  ): Promise<void> {
    const node = cluster.node(id);
    const waitForArchive = async () => {
      const ms = cluster.date.getTime();
      await cluster.until("the archive is current", () => {
        const { problem, ranges = [] } = node.status().archive ?? {};
        return problem === undefined && Number(ranges.at(-1)?.through) > ms;
      });
    };
    const backUp = async (): Promise<ApplicationBackup> => {
      await node.read(() => undefined);
      const reader = new StateFileReader({ keepsMachines: true });
      for await (const bytes of readBackup(node.log)) reader.push(bytes);
      const { tables, application = expect.fail("the backup has no machines") } = reader.finish();
      return { tables, application };
    };

    let restored: ApplicationBackup;
    if (this.#source === "a backup") {
      await before();
      restored = await backUp();
      await after();
    } else {
      await waitForArchive();
      const backup = this.#source === "an archive" ? undefined : await backUp();
      await before();
      await cluster.pass(10);
      const point = cluster.date;
      await cluster.pass(10);
      await after();
      await waitForArchive();
      cluster.kill(id);
      restored = await restore(this.#volumes.get(id)?.disk ?? expect.fail(), point, backup);
    }
    const disk = new FaultyDisk();
    await restoreApplication(DIRECTORY, restored, SINCE, { disk, nowMs: cluster.date.getTime() });
    this.#archivers = [];
    cluster.replaceDisks(disk);
  }
}
