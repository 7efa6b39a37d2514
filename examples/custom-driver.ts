/**
 * An oracle on a custom store: a directory that several machines share. Each commit creates a file
 * that must not exist yet, so a writer that has been replaced detects it. Server B takes over while
 * server A is still running, and the sequence continues without a gap.
 * The store is in the folder `custom-store`, whose README explains it.
 *
 *     npx tsx examples/custom-driver.ts
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { storeDriver } from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { directoryStore } from "./custom-store/directory-store.ts";
import { rawClient } from "./raw-client.ts";

const directory = await mkdtemp(join(tmpdir(), "tsoracle-custom-"));
const a = await serve();
console.log("A grants invoices", await a.next(3));
const b = await serve();
console.log("B has taken over, and grants invoices", await b.next(2));
console.log("A is refused:", await a.next(1).catch((error: Error) => error.message));
console.log("B continues with", await b.next(1));
await Promise.all([a.close(), b.close()]);
await rm(directory, { recursive: true });

async function serve() {
  const driver = storeDriver(await directoryStore(directory));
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
