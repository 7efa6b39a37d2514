/**
 * The callers of one benchmark, in a process of their own: two clients in one process would slow
 * each other down. Runs as a child process of the benchmark, and answers each load with its
 * figures.
 *
 *     node --import tsx bench/support/caller.ts SIDE ADDRESS[,ADDRESS...] [CHECKOUT]
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Client from "tsoracle/client";
import { AwaitingCaller } from "./awaiting-caller.ts";
import { http2Caller } from "./http2-caller.ts";
import { ETCD_PUT } from "./puts.ts";
import { type Caller, type Load, runCaller } from "./sides.ts";

/** Each has its own connection. */
const CLIENTS = 8;
/** As many as a server of the benchmark keeps. */
const CLAIMS_MAX = 10_000_000;

const [side = "", address = "", checkout] = process.argv.slice(2);
const { OracleClient }: typeof Client = await import(
  checkout ? pathToFileURL(join(checkout, "dist/client/index.js")).href : "tsoracle/client"
);
const caller = callerOf(side);

process.on("message", async (load: Load) => {
  process.send?.(await runCaller(caller, load));
});
process.on("disconnect", () => process.exit());
process.send?.("ready");

function callerOf(name: string): Caller {
  switch (name) {
    case "clients": {
      const clients = Array.from({ length: CLIENTS }, () => OracleClient.connect(address));
      let next = 0;
      return new AwaitingCaller(
        () => (clients[next++ % CLIENTS] as Client.OracleClient).getTs(),
        async () => void (await Promise.all(clients.map((client) => client.close()))),
      );
    }
    case "claimed":
    case "dated":
    case "random": {
      const client = OracleClient.connect(address.split(","));
      // no other process of the benchmark has the same
      const run = `${process.pid}-${Date.now()}`;
      let orders = 0;
      const isRandom = name === "random" || name === "dated";
      // as long as a UUID, and made beforehand: `randomUUID()` takes as long as a claim does
      const digits = isRandom ? randomBytes(CLAIMS_MAX / 2).toString("hex") : "";
      const claim = (order: number): string =>
        isRandom ? digits.slice(order, order + 36) : `order-${run}-${order}`;
      let since = Date.now() - CLAIMS_MAX; // each has its own
      const options = (order: number) =>
        name === "dated" ? { claim: claim(order), since: since++ } : { claim: claim(order) };
      return new AwaitingCaller(
        async () => (await client.getSeq("k", 1, options(orders++))).start,
        () => client.close(),
      );
    }
    case "etcd-put":
      return http2Caller(address, ETCD_PUT);
    case "client":
    case "shared":
    case "alone": {
      const client = OracleClient.connect(address.split(","));
      const options = name === "alone" ? {} : undefined;
      const ask =
        name === "client"
          ? () => client.getTs()
          : async () => (await client.getSeq("k", 1, options)).start;
      return new AwaitingCaller(ask, () => client.close());
    }
    default:
      throw new RangeError(`unknown caller "${name}"`);
  }
}
