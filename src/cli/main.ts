/** The `tsoracle` command: assembles the subcommands and maps errors to exit codes. */
import { Command, CommanderError } from "commander";
import { messageOf } from "../base/errors.ts";
import { EXIT, usageError } from "../base/exit-codes.ts";
import { VERSION } from "../base/version.ts";
import { addAdmin } from "./admin/admin.ts";
import { addBench } from "./bench/bench.ts";
import { addFrontier, addLeases, addTimestamps } from "./client/commands.ts";
import { addSequences } from "./client/sequence-commands.ts";
import { addCluster } from "./cluster/cluster.ts";
import { addDoctor, addSnapshots } from "./data/doctor.ts";
import { addBackup, addExport, addImport } from "./data/export.ts";
import { addRecover, addSetAddresses } from "./data/recover.ts";
import { exitCodeOf } from "./io/exit-codes.ts";
import { handleSignalsUntilExit } from "./io/signals.ts";
import { printError, tolerateClosedPipes } from "./io/standard-streams.ts";
import { suggestEquivalent } from "./migrate/rust-commands.ts";
import { addTakeover } from "./migrate/takeover.ts";
import { addDirectoryAlias, serviceHint, suggestion, unknownVariables } from "./options/config.ts";
import { addInit, addServe } from "./serve/serve.ts";
import { addStatus } from "./status/status.ts";
import { addToken } from "./token.ts";
import { addVerify } from "./verify.ts";

const HELP = `
Most options can also be set with an environment variable (TSORACLE_STATE_DIR
for --state-dir), and the options of \`serve\` in a JSON file (--config). Flags
override the environment, which overrides the file. The flags --state-dir and
--data-dir are interchangeable, but their variables and file keys are not.

Exit codes:
  0  success
  1  failure
  2  usage error
  3  not applied: the request had no effect, and it is safe to retry
  4  unknown outcome: the request may have taken effect, or may still do so`;
const USAGE_HINT = "(run with --help for usage)";

/** The sections of `--help`, with the everyday commands first. */
const GROUPS: readonly (readonly [
  heading: string,
  commands: readonly ((program: Command) => void)[],
])[] = [
  ["Run a server:", [addServe, addCluster]],
  ["Use a server:", [addTimestamps, addSequences, addLeases, addFrontier]],
  ["Operate a deployment:", [addStatus, addAdmin, addToken, addVerify, addBench]],
  ["Back up, restore and check data:", [addBackup, addExport, addImport, addDoctor, addSnapshots]],
  ["Recover and migrate:", [addRecover, addSetAddresses, addTakeover, addInit]],
];

/** Runs the command line, and sets the exit code of the process. */
export async function main(args: readonly string[]): Promise<void> {
  tolerateClosedPipes();
  process.exitCode = await runCommand(args, printError);
  handleSignalsUntilExit();
}

/** Runs the command line, and returns its exit code. `report` receives warnings and the error. */
export async function runCommand(
  args: readonly string[],
  report: (line: string) => void,
): Promise<number> {
  const program = createProgram();
  try {
    for (const each of unknownVariables(program, Object.keys(process.env)))
      report(`warning: ${each}`);
    const equivalent = suggestEquivalent(args);
    if (equivalent !== undefined) throw usageError(equivalent);
    checkCommand(program, args[0]);
    await program.parseAsync(args, { from: "user" });
    return EXIT.done;
  } catch (error) {
    // Commander has already printed the error or the help.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.done : EXIT.usage;
    report(`error: ${hidePasswords(messageOf(error))}`);
    return exitCodeOf(error);
  }
}

/** Creates the command with all its subcommands and options. */
export function createProgram(): Command {
  const program = new Command("tsoracle")
    .description("A server for strictly increasing timestamps, gapless sequences and leases.")
    .version(VERSION)
    .addHelpText("after", HELP)
    .showHelpAfterError(USAGE_HINT)
    .exitOverride();
  for (const [heading, commands] of GROUPS) {
    program.commandsGroup(heading);
    for (const add of commands) add(program);
  }
  program.commandsGroup("Help:").helpCommand(true);
  const outputError = (text: string, write: (text: string) => void): void =>
    write(hidePasswords(text) + serviceHint(text));
  for (const each of withSubcommands(program)) {
    each.exitOverride().showHelpAfterError(USAGE_HINT).configureOutput({ outputError });
    addDirectoryAlias(each);
  }
  return program;
}

/**
 * Rejects an unknown command. Commander would treat it as an argument of the default command,
 * `serve file`.
 */
function checkCommand(program: Command, word: string | undefined): void {
  const known = ["help", ...program.commands.map((each) => each.name())];
  if (word === undefined || word.startsWith("-") || known.includes(word)) return;
  throw usageError(`unknown command "${word}"${suggestion(word, known)}`);
}

/** An error may quote a database URL or a token that was given in the wrong place. */
function hidePasswords(text: string): string {
  return text
    .replace(/(postgres(?:ql)?:\/+[^\s:/]*:)\S*@/gi, "$1***@")
    .replace(/(password=)[^\s&]+/gi, "$1***")
    .replace(/\btso_[\w-]{43}/g, "tso_***");
}

function withSubcommands(command: Command): readonly Command[] {
  return [command, ...command.commands.flatMap((inner) => withSubcommands(inner as Command))];
}
