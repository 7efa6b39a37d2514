/** `tsoracle takeover`: exports the state of a Rust tsoracle cluster for migration. */
import type { Command } from "commander";
import { addConnectionOptions } from "../remote/connection.ts";
import type { TakeoverFlags } from "./takeover-run.ts";

const HELP = `
A Rust tsoracle cluster cannot export its state. This command requests the next
value of each sequence in the --keys file (one key per line) and an upper bound
on all timestamps. It records the responses in a receipt file, which you pass to
\`tsoracle import\`. If a run is interrupted, run the command again within an
hour: it requests only the missing values.

Each request allocates one number, and the new sequence starts with that number.
The old cluster must therefore never serve a client after the first request.
Stop all its clients first, including lease holders.

The old cluster cannot list its sequences. A sequence that is missing from the
--keys file restarts at 0. A listed key that has issued nothing stops the run.`;

export function addTakeover(program: Command): void {
  addConnectionOptions(program.command("takeover"), { from: true })
    .description("export the state of a Rust tsoracle cluster for migration")
    .addHelpText("after", HELP)
    .option("--keys <file>", "file with the keys of all sequences, or - for standard input")
    .option(
      "--no-sequences",
      "the old cluster has no sequences, as with Rust tsoracle's Paxos driver",
    )
    .option("--receipt <file>", "file in which to record the responses", "takeover.receipt")
    .option(
      "--callers-are-stopped",
      "confirm that all clients of the old cluster are permanently stopped",
    )
    .action(async (flags: TakeoverFlags) => {
      await (await import("./takeover-run.ts")).runTakeover(flags);
    });
}
