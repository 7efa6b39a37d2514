/** Hides the secrets of the command line, the environment and the configuration in errors. */
import type { Command } from "commander";
import { hideSecrets } from "../../lib/base/secrets.ts";

/** Excludes keys and claims such as `order:ann@example.com`, which a remedy must quote exactly. */
const CONNECTION = /:\/\/|@.+:\d|password ?=/is;
/** Matches the value in `--flag=VALUE`, and in `-pVALUE` unless that could be a misspelt flag. */
const UNKNOWN_OPTION_VALUE = /(unknown option '(?:-[\w-]*=|-[a-z](?![a-z-]*['=]))).*'/s;

/** For an error that Commander has worded, which quotes the argument that it could not parse. */
export function hideInParserError(text: string, args: readonly string[]): string {
  return hideSecrets(text, listInputs(args)).replace(UNKNOWN_OPTION_VALUE, "$1***'");
}

/** For any other error. The options of `commands` include those of the configuration file. */
export function hideInError(
  text: string,
  args: readonly string[],
  commands: readonly Command[],
): string {
  const options = commands.flatMap((each) => Object.values(each.opts()).flat());
  const values = [...listInputs(args), ...options.filter((each) => typeof each === "string")];
  return hideSecrets(
    text,
    values.filter((each) => CONNECTION.test(each)),
  );
}

function listInputs(args: readonly string[]): readonly string[] {
  const variables = Object.entries(process.env).filter(([name]) => name.startsWith("TSORACLE_"));
  return [...args, ...variables.map(([, value = ""]) => value)];
}
