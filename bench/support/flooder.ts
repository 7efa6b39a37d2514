/**
 * A hostile client in a separate process, so that it does not slow down the well-behaved one. Runs
 * as a child process of the benchmark: receives the name of a flood and replies with its outcome.
 *
 *     node --import tsx bench/support/flooder.ts ADDRESS
 */
import { execFileSync } from "node:child_process";
import { FLOODS, flood } from "../../test/support/wire/floods.ts";

const [address = ""] = process.argv.slice(2);
// A real attacker would use another machine. This process runs at idle priority, so that it takes
// no CPU time from the other processes.
execFileSync("chrt", ["--all-tasks", "--idle", "--pid", "0", String(process.pid)]);

process.on(
  "message",
  async ({ name, seconds }: { readonly name: string; readonly seconds: number }) => {
    const found = FLOODS.find((each) => each.name === name);
    if (found === undefined) throw new RangeError(`unknown flood "${name}"`);
    const { octets, ended, reasons } = await flood(address, found, seconds);
    process.send?.({ octets, ended, reasons: [...reasons] });
  },
);
process.on("disconnect", () => process.exit());
process.send?.("ready");
