/**
 * Measures the cost of access rules by comparing `GetTs` on a server without rules with `GetTs` on
 * one that checks a token. Each caller sends separate requests. The sides alternate within one run.
 * Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- access
 */
import { runBenches } from "../support/rounds.ts";
import { remoteSide } from "../support/sides.ts";

await runBenches<"open" | "rules">(
  [1, 64].map((callers) => ({
    name: `access-${callers}`,
    parts: [
      { side: "open", callers },
      { side: "rules", callers },
    ],
    aim: { figure: "perSecond", atLeast: 0.95 },
  })),
  (side, { directory, profile }) => {
    const args = ["file", directory, ...(side === "rules" ? ["access"] : [])];
    const caller = side === "rules" ? "get-ts-token" : "get-ts";
    return remoteSide("rpc", { script: "node.ts", args, profile }, caller);
  },
);
