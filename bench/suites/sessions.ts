/**
 * Measures the cost of safe retries by comparing `getSeq()` on servers with and without sessions.
 * Callers in the same event loop turn either share a request or each send their own. The sides
 * alternate within one run. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- sessions
 */
import { type Bench, type Place, runBenches } from "../support/rounds.ts";
import { remoteSide, type Side } from "../support/sides.ts";

type SideName = "once" | "once-a" | "once-b" | "shared" | "once-alone" | "alone";

const aim = { figure: "perSecond", atLeast: 0.95 } as const;
const BENCHES: readonly Bench<SideName>[] = [
  ...[1, 64].map((callers) => ({
    name: `sessions-${callers}`,
    parts: [
      { side: "once", callers },
      { side: "shared", callers },
    ] as const,
    aim,
  })),
  // The control measures the difference between two identical servers.
  {
    name: "control-1",
    parts: [
      { side: "once-a", callers: 1 },
      { side: "once-b", callers: 1 },
    ],
  },
  {
    name: "sessions-alone-64",
    parts: [
      { side: "once-alone", callers: 64 },
      { side: "alone", callers: 64 },
    ],
  },
];

await runBenches(BENCHES, openSide);

function openSide(side: SideName, { directory, profile }: Place): Promise<Side> {
  const isOnce = side.startsWith("once");
  const args = ["file", directory, ...(isOnce ? ["once"] : [])];
  const caller = side.endsWith("alone") ? "alone" : "shared";
  return remoteSide("numbers", { script: "node.ts", args, profile }, caller);
}
