/** Snapshots as files in a shared directory, because they outgrow a Kafka message. */
import { randomUUID } from "node:crypto";
import { open, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";

export class SnapshotFiles {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async save(position: number, bytes: Uint8Array): Promise<void> {
    const file = join(this.#directory, `${position}.snapshot`);
    const temporary = `${file}.${randomUUID()}`;
    try {
      await writeFile(temporary, bytes, { flush: true });
      await rename(temporary, file);
    } finally {
      await rm(temporary, { force: true });
    }
    const directory = await open(this.#directory);
    await directory.sync().finally(() => directory.close());
  }

  async load(): Promise<Uint8Array | undefined> {
    const names = (await readdir(this.#directory)).filter((name) => /^\d+\.snapshot$/.test(name));
    if (names.length === 0) return undefined;
    const newest = Math.max(...names.map((name) => Number.parseInt(name, 10)));
    return readFile(join(this.#directory, `${newest}.snapshot`));
  }

  /** Deletes older snapshots, and the temporary files that crashes have left. */
  async trim(before: number): Promise<void> {
    for (const name of await readdir(this.#directory)) {
      if (/^\d+\.snapshot/.test(name) && Number.parseInt(name, 10) < before) {
        await rm(join(this.#directory, name), { force: true });
      }
    }
  }
}
