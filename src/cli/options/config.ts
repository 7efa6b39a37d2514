/**
 * Where options come from: flags take precedence over the environment, the environment over the
 * configuration file, and the file over the defaults. An option has the same name everywhere.
 */

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { type Command, InvalidArgumentError, Option } from "commander";
import { closest, distance } from "fastest-levenshtein";
import { messageOf } from "../../base/errors.ts";
import { ExitError, usageError } from "../../base/exit-codes.ts";
import { decodeText } from "../../recovery/lists/text-encoding.ts";

const PREFIX = "TSORACLE_";
/**
 * How the variables end that Kubernetes sets in each pod, for each service of the namespace: those
 * of a service `tsoracle-client` begin with TSORACLE_CLIENT. No option's name may end like this.
 */
const OF_A_SERVICE = /_(?:SERVICE_HOST|SERVICE_PORT(?:_.+)?|PORT(?:_\d+_.+)?)$/;

/**
 * The schedule of failures, and the seed for failures that happen with a probability. Both
 * variables are ignored without --enable-failpoints, so that they do no harm if they leak into
 * production.
 */
export const FAILPOINTS = "TSORACLE_FAILPOINTS";
export const FAILPOINTS_SEED = "TSORACLE_FAILPOINTS_SEED";

/** Flags that a configuration file cannot set. */
const NOT_IN_FILE: readonly (string | undefined)[] = ["--config", "--enable-failpoints"];

/** The allowed texts of an environment variable that sets an option without a value. */
const SWITCH: Readonly<Record<string, boolean>> = {
  true: true,
  "1": true,
  false: false,
  "0": false,
  "": false,
};

/**
 * Corrects the options without a value that are set by the environment: commander turns them on for
 * any text, even for `false`.
 */
export function readSwitches(command: Command): void {
  for (const each of command.options) {
    const name = each.attributeName();
    if (
      !(each.isBoolean() || each.negate) ||
      each.envVar === undefined ||
      command.getOptionValueSource(name) !== "env"
    )
      continue;
    const text = process.env[each.envVar] ?? "";
    const value = SWITCH[text];
    if (value === undefined)
      throw usageError(
        `environment variable ${each.envVar} is "${text}", but must be true or false`,
      );
    command.setOptionValueWithSource(name, each.negate ? !value : value, "env");
  }
}

/** An option that an environment variable can set, too: `--state-dir` is TSORACLE_STATE_DIR. */
export function option(flags: string, description: string): Option {
  const created = new Option(flags, description);
  return created.env(environmentName(created));
}

const DIRECTORY_FLAGS = ["--data-dir", "--state-dir"];

/** A second flag for an option. It has no variable, and no key in the configuration file. */
class Alias extends Option {
  readonly target: Option;

  constructor(flags: string, target: Option) {
    super(flags, `the same as ${target.long}`);
    this.target = target;
  }

  override attributeName(): string {
    return this.target.attributeName();
  }
}

/**
 * Lets a command with `--data-dir` or `--state-dir` accept the other flag, too. The variables stay
 * separate: a machine may set both, for different directories.
 */
export function addDirectoryAlias(command: Command): void {
  const own = command.options.find(({ long = "" }) => DIRECTORY_FLAGS.includes(long));
  if (own === undefined) return;
  const alias = new Alias(`${DIRECTORY_FLAGS.find((flag) => flag !== own.long)} <dir>`, own);
  const given = new Map<Option, string>();
  for (const each of [own, alias])
    command.on(`option:${each.name()}`, (directory: string) => given.set(each, directory));
  command.addOption(alias).hook("preAction", () => {
    const [first, second] = [given.get(own), given.get(alias)];
    if (first !== undefined && second !== undefined && resolve(first) !== resolve(second))
      throw usageError(
        `${own.long} ${first} and ${alias.long} ${second} name different directories, but are the same option: give one of them`,
      );
  });
}

/**
 * A sentence for each variable that begins with TSORACLE_, belongs to no option and does not look
 * like one of a Kubernetes service.
 */
export function unknownVariables(program: Command, names: readonly string[]): readonly string[] {
  const options = everyOption(program);
  const known = new Set([
    FAILPOINTS,
    FAILPOINTS_SEED,
    ...options.flatMap((each) => each.envVar ?? []),
  ]);
  return names
    .filter((name) => name.startsWith(PREFIX) && !known.has(name) && !OF_A_SERVICE.test(name))
    .map((name) => {
      const flag = options.find((each) => environmentName(each) === name)?.long;
      const why =
        flag === undefined ? suggestion(name, known) : `: the environment cannot set ${flag}`;
      return `environment variable ${name} is not known${why}`;
    });
}

/**
 * Text to add to the error for an option's value, if the value is from the environment and looks
 * like one that Kubernetes sets for a service.
 */
export function serviceHint(error: string): string {
  const [, name] = /value '(?:tcp|udp|sctp):\/\/.*' from env '(\w+)'/.exec(error) ?? [];
  return name === undefined
    ? ""
    : `Kubernetes sets such values for services: check where ${name} comes from; enableServiceLinks: false in the pod's spec leaves them out.\n`;
}

/**
 * Sets the options that neither a flag nor the environment has set from a JSON file. Its keys are
 * the flags' names without the leading dashes.
 * @throws ExitError naming the file, and the key if it is unknown or its value does not fit.
 */
export async function applyConfigFile(
  command: Command,
  path: string,
  read: (path: string) => Promise<Uint8Array> = readFile,
): Promise<void> {
  const byName = new Map(
    command.options
      .filter(({ long }) => !NOT_IN_FILE.includes(long))
      .map((each) => [nameOf(each), each]),
  );
  for (const [key, value] of Object.entries(await readObject(path, read))) {
    const known = byName.get(key);
    if (known instanceof Alias)
      throw usageError(`${path}: key "${key}" is not known: write "${nameOf(known.target)}"`);
    if (known === undefined) {
      const why = NOT_IN_FILE.includes(`--${key}`)
        ? `: a file cannot set --${key}`
        : suggestion(key, byName.keys());
      throw usageError(`${path}: key "${key}" is not known${why}`);
    }
    const source = command.getOptionValueSource(known.attributeName());
    if (source === "cli" || source === "env") continue;
    command.setOptionValueWithSource(
      known.attributeName(),
      readValue(path, key, known, value),
      "config",
    );
  }
}

function readValue(path: string, key: string, known: Option, value: unknown): unknown {
  if (known.isBoolean() || known.negate) {
    if (typeof value !== "boolean")
      throw usageError(`${path}: "${key}" is ${JSON.stringify(value)}, but must be true or false`);
    return known.negate ? !value : value;
  }
  if (typeof value !== "string" && typeof value !== "number") {
    throw usageError(
      `${path}: "${key}" is ${JSON.stringify(value)}, but must be a string or a number, as after --${key}`,
    );
  }
  const text = String(value);
  try {
    return known.parseArg === undefined ? text : known.parseArg(text, undefined);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw usageError(`${path}: "${key}": ${error.message}`);
  }
}

async function readObject(
  path: string,
  read: (path: string) => Promise<Uint8Array>,
): Promise<object> {
  let parsed: unknown;
  try {
    const text = decodeText(path, await read(path));
    if (text.includes("\0"))
      throw usageError(
        `${path} has zero bytes between the characters, as UTF-16 without a byte order mark: save the file as UTF-8`,
      );
    parsed = JSON.parse(text);
  } catch (error) {
    if (error instanceof ExitError) throw error;
    throw usageError(`${path} cannot be read as JSON: ${messageOf(error)}`);
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed))
    throw usageError(`${path} must hold one JSON object`);
  return parsed;
}

/** ` (did you mean X?)` if a known name is similar, else nothing. */
export function suggestion(name: string, known: Iterable<string>): string {
  const names = [...known];
  if (names.length === 0) return "";
  const nearest = closest(name, names);
  return distance(name, nearest) <= Math.max(2, name.length / 3)
    ? ` (did you mean ${nearest}?)`
    : "";
}

/** The options of the command and of all its subcommands. */
function everyOption(command: Command): readonly Option[] {
  return [
    ...command.options,
    ...command.commands.flatMap((inner) => everyOption(inner as Command)),
  ];
}

function environmentName(flag: Option): string {
  return PREFIX + nameOf(flag).toUpperCase().replaceAll("-", "_");
}

function nameOf({ long = "" }: Option): string {
  return long.slice(2);
}
