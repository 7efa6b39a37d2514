/**
 * An oracle on a custom store: a directory that several machines share. Each commit creates a file
 * that must not exist yet, so a writer that has been replaced detects it. Server B takes over while
 * server A is still running, and the sequence continues without a gap.
 * `docs/guides/custom-store.md` explains the interface, and has a store that also keeps claims.
 *
 *     npx tsx examples/custom-driver.ts
 */
import { once } from "node:events";
import { link, mkdtemp, open, readdir, readFile, rm, unlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  changesCodec,
  type Epoch,
  epoch,
  type FencedStore,
  OracleError,
  storeDriver,
} from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { rawClient } from "./raw-client.ts";

type Changes = Parameters<FencedStore["commit"]>[0];

/** Stores each commit's epoch and changes in files 1, 2, 3, ... No file is ever overwritten. */
function sharedDirectory(directory: string, ownEpoch: Epoch): FencedStore {
  let last = 0; // number of the newest file when this writer last read or wrote
  const closed = new AbortController();

  async function readAll() {
    const names = (await readdir(directory)).filter((name) => /^\d+$/.test(name));
    const files = names.map((_, index) => readFile(join(directory, `${index + 1}`), "utf8"));
    return (await Promise.all(files)).map((text) => {
      const [epoch = "0", changes = ""] = text.split("\n");
      return { epoch: BigInt(epoch), changes: changesCodec.decode(Buffer.from(changes, "base64")) };
    });
  }

  /** Returns false if another process has written the next file first. */
  async function append(epoch: Epoch, changes: Changes): Promise<boolean> {
    const unfinished = join(directory, `unfinished-${epoch}`);
    const text = Buffer.from(changesCodec.encode(changes)).toString("base64");
    await writeFile(unfinished, `${epoch}\n${text}`, { flush: true });
    const isNext = await link(unfinished, join(directory, `${last + 1}`)).then(() => true, isTaken);
    await unlink(unfinished);
    const names = await open(directory);
    await names.sync(); // the contents are already durable; this makes the name durable
    await names.close();
    if (isNext) last += 1;
    return isNext;
  }

  return {
    async open(epoch) {
      for (;;) {
        const entries = await readAll();
        last = entries.length;
        const fence = entries.at(-1)?.epoch ?? 0n;
        if (fence > epoch) {
          throw new OracleError("TSO_FENCED", `epoch ${fence} has taken over from ${epoch}`);
        }
        if (fence === epoch || (await append(epoch, []))) {
          return entries.flatMap(({ changes }) => changes);
        }
      }
    },
    async commit(changes, epoch) {
      // an empty commit only checks whether another process has taken over
      const isCurrent =
        changes.length > 0 ? await append(epoch, changes) : (await readAll()).length === last;
      return isCurrent ? "committed" : "fenced";
    },
    async *leadership({ signal } = {}) {
      // the operator picks the leader by giving it a higher epoch, which must never be reused
      yield { role: "leader", epoch: ownEpoch };
      const ended = AbortSignal.any([closed.signal, ...(signal ? [signal] : [])]);
      if (!ended.aborted) await once(ended, "abort");
    },
    close: async () => closed.abort(),
  };
}

const directory = await mkdtemp(join(tmpdir(), "tsoracle-custom-"));
const a = await serve(1n);
console.log("A grants invoices", await a.next(3));
const b = await serve(2n);
console.log("B has taken over, and grants invoices", await b.next(2));
console.log("A is refused:", await a.next(1).catch((error: Error) => error.message));
console.log("B continues with", await b.next(1));
await Promise.all([a.close(), b.close()]);
await rm(directory, { recursive: true });

async function serve(ownEpoch: bigint) {
  const driver = storeDriver(sharedDirectory(directory, epoch(ownEpoch)));
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  for await (const state of server.states()) if (state.type === "serving") break;
  const client = rawClient(server.address ?? "");
  return {
    next: async (count: number) =>
      `${(await client.call("getSeq", { key: "invoices", count }))["start"]} (${count} of them)`,
    close: async () => {
      client.close();
      await server.close();
      await driver.close();
    },
  };
}

function isTaken(error: NodeJS.ErrnoException): false {
  if (error.code === "EEXIST") return false;
  throw error;
}
