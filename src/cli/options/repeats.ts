/** Options that appear more than once on the command line. */
import type { Command } from "commander";

/** Parses an option whose values accumulate. */
export function collect(value: string, earlier: readonly string[] = []): readonly string[] {
  return [...earlier, value];
}

/**
 * Warns when a flag replaces a different value from an earlier use of the same flag. That is not an
 * error, because scripts override their defaults in this way. The warning omits the values, which
 * may be secret.
 */
export function warnOfRepeats(command: Command, warn: (message: string) => void): void {
  for (const option of command.options) {
    let earlier: { readonly text: unknown; readonly value: unknown } | undefined;
    let hasWarned = false;
    // Commander's own listener comes first, and has already stored the new value.
    command.on(`option:${option.name()}`, (text: unknown) => {
      const value: unknown = command.getOptionValue(option.attributeName());
      const isReplaced = earlier && earlier.text !== text && !isExtended(value, earlier.value);
      earlier = { text, value };
      if (!isReplaced || hasWarned) return;
      hasWarned = true;
      warn(`${option.long} is given more than once, and only the last value counts`);
    });
  }
}

/** Whether an option's parser has added to its list. */
function isExtended(value: unknown, earlier: unknown): boolean {
  if (!Array.isArray(value) || !Array.isArray(earlier)) return false;
  return earlier.every((each, at) => each === value[at]);
}
