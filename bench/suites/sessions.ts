/**
 * What it costs that calls for numbers can be repeated: `getSeq()` on a server that keeps sessions,
 * beside one that keeps none. Callers of one turn share a request, or each has its own. Both sides
 * take turns in one run. Prints JSON lines; `bench/README.md` explains them.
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
  // what two servers differ by that do the same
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
