/**
 * Compares commands through `connect` with those on a node, and with the same transaction in
 * PostgreSQL. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- connect --rounds 5
 */
import { connectedSide, inProcessSide, startNodes } from "../support/cluster-sides.ts";
import { postgresSide, startReplicated } from "../support/postgres.ts";
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import type { Side } from "../support/sides.ts";

type SideName = "follower" | "postgres" | "connect" | "leader-10ms" | "connect-10ms";

const compareWith = (side: SideName, atLeast: number): Bench<SideName> => ({
  name: `${side}-64`,
  parts: [
    { side, callers: 64 },
    { side: "connect", callers: 64 },
  ],
  aim: { figure: "perSecond", atLeast },
});

const DELAYED: Bench<SideName> = {
  name: "leader-10ms",
  parts: [
    { side: "leader-10ms", callers: 1, perSecond: 200 },
    { side: "connect-10ms", callers: 1, perSecond: 200 },
  ],
  aim: { figure: "p50Us", atMost: 1.15 },
};

await runBenches([compareWith("follower", 0.6), compareWith("postgres", 8), DELAYED], openSide);

async function openSide(side: SideName, place: Place): Promise<Side> {
  if (side === "postgres") {
    const { url, close } = await startReplicated();
    return { ...(await postgresSide("invoice", url, place.directory)), close };
  }
  const nodes = await startNodes("app-node.ts", place, { delayMs: side.endsWith("10ms") ? 10 : 0 });
  if (side.startsWith("connect")) return connectedSide(nodes, "invoice", place);
  const role = side === "follower" ? side : "leader";
  return inProcessSide("commands", nodes, role, { call: "invoice" });
}
