/** `tsoracle takeover`: a new server or cluster goes on after one of the original tsoracle. */
import type { Command } from "commander";
import { addConnectionOptions } from "../remote/connection.ts";
import type { TakeoverFlags } from "./takeover-run.ts";

const HELP = `
For clusters of tsoracle in Rust, which cannot export their state. This asks for
the next value of each sequence in FILE, one key a line, and for a time above all
timestamps. Each answer is kept in the receipt; a run that was cut off can be
repeated within an hour, and asks only for the rest. \`tsoracle import\` reads the
receipt.

A question takes one number, with which the new sequence begins. So the old
cluster must never serve anybody after the first question, and all its callers
must be stopped, those that hold leases, too.

The cluster cannot list its sequences: one that is not in FILE begins at 0.`;

export function addTakeover(program: Command): void {
  addConnectionOptions(program.command("takeover"), { from: true })
    .description("export the state of a Rust tsoracle cluster for migration")
    .addHelpText("after", HELP)
    .option("--keys <file>", "the keys of all its sequences, or - for standard input")
    .option("--no-sequences", "it has no sequences, as those with Paxos")
    .option("--receipt <file>", "file for the answers", "takeover.receipt")
    .option("--callers-are-stopped", "nobody uses the old cluster any more, or ever will")
    .action(async (flags: TakeoverFlags) => {
      await (await import("./takeover-run.ts")).takeOver(flags);
    });
}
