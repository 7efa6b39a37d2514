/** The options of `npm run fuzz`, and of a target that is run directly. */
import { parseArgs } from "node:util";
import { messageOf } from "../../src/lib/base/errors.ts";

const USAGE = `Usage: npm run fuzz -- [TARGET] [OPTIONS]

  --seconds N      stops each target after N seconds, 10 by default
  --executions N   stops each target after N inputs instead, however long they take
  --seed N         the seed that determines the inputs; random by default
  --timeout N      reports a hang if one input takes N seconds, 30 by default
  --input HEX      runs the target once, with this input`;

const FLAGS = {
  seconds: { type: "string" },
  executions: { type: "string" },
  seed: { type: "string" },
  timeout: { type: "string" },
  input: { type: "string" },
  help: { type: "boolean" },
} as const;

/** One day, which is well within the range of a timer. */
const TIMEOUT_SECONDS_MAX = 86_400;

export interface RunOptions {
  readonly seconds: number;
  readonly executions: number | undefined;
  readonly seed: number;
  readonly timeoutSeconds: number;
  readonly input: Uint8Array | undefined;
}

/** Exits with 2 if an argument is invalid, and with 0 after `--help`. */
export function parseOptions(args: string[]): RunOptions {
  const flags = parseFlags(args);
  if (flags.help) {
    console.log(USAGE);
    process.exit(0);
  }
  if (flags.seconds !== undefined && flags.executions !== undefined) {
    exitWithUsage("give either --seconds or --executions, but not both");
  }
  if (flags.input !== undefined && !/^([0-9a-f]{2})*$/i.test(flags.input)) {
    exitWithUsage(`--input ${flags.input} is not an even number of hex digits`);
  }
  return {
    seconds: parseInteger("seconds", flags.seconds, 1) ?? 10,
    executions: parseInteger("executions", flags.executions, 1),
    seed: parseInteger("seed", flags.seed, 0) ?? Date.now() % 2 ** 32,
    timeoutSeconds: parseInteger("timeout", flags.timeout, 1, TIMEOUT_SECONDS_MAX) ?? 30,
    input: flags.input === undefined ? undefined : new Uint8Array(Buffer.from(flags.input, "hex")),
  };
}

export function exitWithUsage(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function parseFlags(args: string[]) {
  try {
    return parseArgs({ args, options: FLAGS }).values;
  } catch (error) {
    return exitWithUsage(messageOf(error));
  }
}

function parseInteger(
  name: string,
  text: string | undefined,
  least: number,
  most = Number.MAX_SAFE_INTEGER,
): number | undefined {
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text.trim() !== "" && Number.isInteger(value) && value >= least && value <= most) {
    return value;
  }
  return exitWithUsage(`--${name} ${text} is not an integer from ${least} to ${most}`);
}
