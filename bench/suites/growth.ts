/**
 * Times each public call on a small state and on a full one, to find a cost that grows with data
 * which the call does not touch. The ratio is the full state divided by the small one.
 *
 *     npm run bench -- growth [CHECKOUT] [OPTIONS]
 */
import { resolve } from "node:path";
import { CALL_NAMES, type GrowthCall } from "../support/growth/calls.ts";
import type { GrowthFigures, Size } from "../support/growth/node.ts";
import { type Place, runBenches } from "../support/rounds.ts";
import { type Child, startChild } from "../support/served.ts";
import type { Side } from "../support/sides.ts";

const [given = "."] = process.argv[2]?.startsWith("--") ? [] : process.argv.splice(2, 1);
const checkout = resolve(process.env["INIT_CWD"] ?? "", given);
// There are many rows, so each is short. Options that follow override these.
process.argv.splice(2, 0, "--warm-up", "0", "--seconds", "0.25", "--rounds", "5");

const nodes = new Map<string, Child<object>>();

await runBenches(
  CALL_NAMES.map((name) => ({
    name,
    warmSeconds: 0.5,
    parts: [
      { side: `small/${name}` as const, callers: 1 },
      { side: `full/${name}` as const, callers: 1 },
    ],
  })),
  openSide,
);

/** All calls of one size share a node. */
async function openSide(side: `${Size}/${GrowthCall}`, { directory }: Place): Promise<Side> {
  const [size = "", call] = side.split("/");
  const args = [size, directory, checkout];
  const node = nodes.get(size) ?? (await startChild<object>({ script: "growth/node.ts", args }));
  nodes.set(size, node);
  return {
    unit: "rpc",
    measure: async (load) => {
      const { calls, seconds, cpuUs, bytes, p50Us, p99Us } = await node.ask<GrowthFigures>({
        ...load,
        call,
      });
      return {
        calls,
        perSecond: calls / seconds,
        p50Us,
        p99Us,
        serverCpuUs: cpuUs / calls,
        bytesWritten: bytes / calls,
        flushesPerRequest: Number.NaN,
        otherCores: Number.NaN,
      };
    },
    close: () => node.close(),
  };
}
