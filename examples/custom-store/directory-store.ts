/** A `FencedStore` that writes each commit to a numbered file. README.md states its limits. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { statSync } from "node:fs";
import { link, open, readFile, unlink, writeFile } from "node:fs/promises";
import type { Epoch, FencedStore, OracleChange } from "tsoracle";
import { changesCodec, epoch, OracleError } from "tsoracle";

export async function directoryStore(directory: string): Promise<FencedStore> {
  const closed = new AbortController();
  const path = (file: number) => `${directory}/${file}`;
  const exists = (file: number) => statSync(path(file), { throwIfNoEntry: false }) !== undefined;
  let version = 0; // The number of the last file that this process wrote.

  /** Reads all files. The fence is the epoch in the last one. */
  async function read() {
    const commits: (readonly OracleChange[])[] = [];
    let fence = 0n;
    while (exists(commits.length + 1)) {
      const content = JSON.parse(await readFile(path(commits.length + 1), "utf8"));
      fence = BigInt(content.fence);
      commits.push(changesCodec.decode(Buffer.from(content.changes, "base64")));
    }
    return { fence, commits };
  }

  /** Creates a file atomically. Returns false if another process created it first. */
  async function create(file: number, fence: Epoch, changes: readonly OracleChange[]) {
    const temporary = `${directory}/${randomUUID()}.tmp`;
    const encoded = Buffer.from(changesCodec.encode(changes)).toString("base64");
    const content = JSON.stringify({ fence: String(fence), changes: encoded });
    await writeFile(temporary, content, { mode: 0o660, flush: true });
    try {
      await link(temporary, path(file));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EEXIST") return false;
      throw error;
    } finally {
      await unlink(temporary);
    }
    const handle = await open(directory);
    await handle.sync().finally(() => handle.close()); // Makes the new name durable.
    version = file;
    return true;
  }

  /** The write ensures that no other process receives the same epoch. */
  async function allocateEpoch(): Promise<Epoch> {
    for (;;) {
      const { fence, commits } = await read();
      if (await create(commits.length + 1, epoch(fence + 1n), [])) return epoch(fence + 1n);
    }
  }

  const ownEpoch = await allocateEpoch();
  return {
    claims: true,
    async open(requested) {
      for (;;) {
        const { fence, commits } = await read();
        if (fence > requested) throw new OracleError("TSO_FENCED", `epoch ${fence} has taken over`);
        // This write succeeds only if nothing has changed since the read.
        if (await create(commits.length + 1, requested, [])) return commits.flat();
      }
    },
    async commit(changes, current) {
      if (changes.length === 0) return exists(version + 1) ? "fenced" : "committed";
      return (await create(version + 1, current, changes)) ? "committed" : "fenced";
    },
    async *leadership({ signal } = {}) {
      yield { role: "leader", epoch: ownEpoch };
      const ended = AbortSignal.any(signal ? [signal, closed.signal] : [closed.signal]);
      if (!ended.aborted) await once(ended, "abort");
    },
    close: async () => closed.abort(),
  };
}
