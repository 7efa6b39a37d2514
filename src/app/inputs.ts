/** Validates and encodes the input of a call, on the calling node. */
import { OracleError } from "../base/errors.ts";
import { type Definition, type InputSchema, validatedCommands } from "../machine/definition.ts";
import { checkSynchronous } from "../machine/transaction.ts";
import { encodeValue } from "../machine/values.ts";
import { ownSchemas } from "./command.ts";

const ISSUES_SHOWN = 3;

/** @throws OracleError TSO_INVALID_ARGUMENT */
export function encodeInput(definition: Definition, command: string, input: unknown): Uint8Array {
  const what = `the input of ${command}`;
  const result = findSchema(definition, command)?.["~standard"].validate(input) ?? { value: input };
  checkSynchronous(`the schema of ${command}`, result);
  if ("issues" in result && result.issues !== undefined) {
    const shown = result.issues.slice(0, ISSUES_SHOWN).map(({ path = [], message }) => {
      const names = path.map((part) => String(typeof part === "object" ? part.key : part));
      return names.length === 0 ? message : `${names.join(".")}: ${message}`;
    });
    throw new OracleError("TSO_INVALID_ARGUMENT", `${what} is invalid: ${shown.join("; ")}`, {
      cause: result.issues,
    });
  }
  return encodeValue(what, "value" in result ? result.value : undefined);
}

/** Returns the commands without a schema that had one in an earlier definition. */
export function findLostSchemas(definition: Definition): readonly string[] {
  return Object.entries(definition.commands).flatMap(([name, run]) => {
    const hadOne =
      validatedCommands.has(run) || definition.versions.some((each) => findSchema(each, name));
    return hadOne && findSchema(definition, name) === undefined ? [name] : [];
  });
}

/** A command that a version has taken over unchanged keeps its schema. */
function findSchema(
  { inputs, commands, previous }: Definition,
  command: string,
): InputSchema | undefined {
  const isUnchanged = previous !== undefined && previous.commands[command] === commands[command];
  const run = commands[command];
  return (
    inputs[command] ??
    (run && ownSchemas.get(run)) ??
    (isUnchanged ? findSchema(previous, command) : undefined)
  );
}
