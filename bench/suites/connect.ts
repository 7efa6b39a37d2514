/**
 * Compares commands through `connect` with those on a follower, and with the same transaction in
 * PostgreSQL. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- connect --rounds 5
 */
import { inProcessSide, servedByNodes, startNodes } from "../support/cluster-sides.ts";
import { postgresSide, startReplicated } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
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
    ...servedByNodes(nodes),
    profile: place.profile,
    close: async () => void (await Promise.all(nodes.map((node) => node.close()))),
  };
  return remoteSide("commands", served, "invoice");
}
