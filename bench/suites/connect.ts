/**
 * Compares commands through `connect` with those on a follower, and with the same transaction in
 * PostgreSQL. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- connect --rounds 5
 */
import type { Task } from "../support/app-node.ts";
import { inProcessSide, startNodes } from "../support/cluster-sides.ts";
import { postgresSide, startReplicated } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import type { Counters } from "../support/served.ts";
import { remoteSide, type Side } from "../support/sides.ts";

type SideName = "follower" | "postgres" | "connect";

const compareWith = (side: SideName, atLeast: number): Bench<SideName> => ({
  name: `${side}-64`,
  parts: [
    { side, callers: 64 },
    { side: "connect", callers: 64 },
  ],
  warmSeconds: 3,
  aim: { figure: "perSecond", atLeast },
});

await runBenches([compareWith("follower", 0.6), compareWith("postgres", 8)], openSide);

async function openSide(side: SideName, place: Place): Promise<Side> {
  if (side === "postgres") {
    const { url, close } = await startReplicated();
    return { ...(await postgresSide("invoice", url, place.directory)), close };
  }
  const nodes = await startNodes("app-node.ts", place);
  if (side === "follower") return inProcessSide("commands", nodes, side, { call: "invoice" });
  const served = {
    address: nodes.find(({ first }) => !first.leads)?.first.address ?? "",
    profile: place.profile,
    counters: async () => {
      const task: Task = { counters: true };
      const all = await Promise.all(nodes.map((node) => node.ask<Pick<Counters, "cpuUs">>(task)));
      return { cpuUs: all.reduce((sum, { cpuUs }) => sum + cpuUs, 0), flushes: Number.NaN };
    },
    close: async () => void (await Promise.all(nodes.map((node) => node.close()))),
  };
  return remoteSide("commands", served, "invoice");
}
