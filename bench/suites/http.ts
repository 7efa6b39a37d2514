/**
 * Compares `POST /v1/timestamps` with a bare `node:http` server that echoes the same request. The
 * sides alternate within one run. Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- http
 */
import { runBenches } from "../support/rounds.ts";
import { remoteSide } from "../support/sides.ts";

await runBenches<"echo" | "api">(
  [1, 64].map((callers) => ({
    name: `http-${callers}`,
    parts: [
      { side: "echo", callers },
      { side: "api", callers },
    ],
    aim: { figure: "perSecond", atLeast: 0.7 },
  })),
  (side, { directory, profile }) => {
    const server =
      side === "echo"
        ? { script: "baseline/http-echo.ts" }
        : { script: "node.ts", args: ["file", directory, "http"] };
    return remoteSide("rpc", { ...server, profile }, "http");
  },
);
