/**
 * The callers of one benchmark, in a process of their own: two clients in one process would slow
 * each other down. Runs as a child process of the benchmark, and answers each load with its
 * figures.
 *
 *     node --import tsx bench/caller.ts SIDE ADDRESS[,ADDRESS...]
 */
import { randomBytes } from "node:crypto";
import { OracleClient } from "tsoracle/client";
import { AwaitingCaller } from "./awaiting-caller.ts";
import { Coalescer } from "./baseline/coalescer.ts";
import { http2Caller } from "./http2-caller.ts";
import { ETCD_PUT } from "./puts.ts";
import { ECHO, RawCaller } from "./raw-caller.ts";
import { type Caller, type Load, runCaller } from "./sides.ts";

/** Each has its own connection. */
const CLIENTS = 8;
/** As many as a server of the benchmark keeps. */
const CLAIMS_MAX = 10_000_000;

const [side = "", address = ""] = process.argv.slice(2);
const caller = callerOf(side);

process.on("message", async (load: Load) => {
  process.send?.(await runCaller(caller, load));
});
process.on("disconnect", () => process.exit());
process.send?.("ready");

function callerOf(name: string): Caller {
  switch (name) {
    case "echo":
      return new RawCaller(address, ECHO);
    case "bare": {
      const coalescer = new Coalescer(address);
      return new AwaitingCaller(
        () => coalescer.getTs(),
        () => coalescer.close(),
      );
    }
    case "clients": {
      const clients = Array.from({ length: CLIENTS }, () => OracleClient.connect(address));
      let next = 0;
      return new AwaitingCaller(
        () => (clients[next++ % CLIENTS] as OracleClient).getTs(),
        async () => void (await Promise.all(clients.map((client) => client.close()))),
      );
    }
    case "accented":
    case "claimed":
    case "dated":
    case "long":
    case "random": {
      const client = OracleClient.connect(address.split(","));
      // no other process of the benchmark has the same
      const run = `${process.pid}-${Date.now()}`;
      let orders = 0;
      const isRandom = name === "random" || name === "dated";
      // as long as a UUID, and made beforehand: `randomUUID()` takes as long as a claim does
      const digits = isRandom ? randomBytes(CLAIMS_MAX / 2).toString("hex") : "";
      const word = name === "accented" ? "pièce" : "order".repeat(name === "long" ? 26 : 1);
      const claim = (order: number): string =>
        isRandom ? digits.slice(order, order + 36) : `${word}-${run}-${order}`;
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
