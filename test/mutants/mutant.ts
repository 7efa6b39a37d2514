import { parseSync } from "oxc-parser";
import type { Guarantee } from "./guarantees.ts";

/** Replaces a string that occurs exactly once in its file. */
export interface Edit {
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** A deliberate bug. If two rules guard against it, it has an edit for each of them. */
export interface Mutant {
  readonly name: string;
  /** The guarantees that it violates, if any. */
  readonly breaks?: readonly Guarantee[] | undefined;
  readonly edits: readonly [Edit, ...Edit[]];
  /**
   * The simulation whose seeds must find it, unless `tests` is given.
   * @defaultValue "cluster": the log alone
   */
  readonly simulation?: "cluster" | "stack" | undefined;
  /** Test files that must find it. Without any, simulated clusters or the scenarios must. */
  readonly tests?: readonly [string, ...string[]] | undefined;
  /** It removes a part of the design, so `npm test` and `npm run properties` must each fail too. */
  readonly isFundamental?: boolean | undefined;
  /** Failures of `npm run failpoints` that must find it as well, on real nodes. */
  readonly failures?: string | undefined;
  /** Further edits for `failures`, harmless alone, that make real nodes reach the bug. */
  readonly editsOnNodes?: readonly Edit[] | undefined;
  /** The correct code stops a node through an assertion, so it is wrong too without assertions. */
  readonly needsAssertions?: boolean | undefined;
}

/**
 * Returns the edited sources by file.
 * @throws if an edit does not match exactly once, or a result does not parse
 */
export function applyEdits(
  edits: readonly Edit[],
  read: (file: string) => string,
): ReadonlyMap<string, string> {
  const sources = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const parts = (sources.get(file) ?? read(file)).split(find);
    if (parts.length !== 2) {
      throw new Error(`${file} must contain this once, not ${parts.length - 1} times: ${find}`);
    }
    sources.set(file, parts.join(replace));
  }
  for (const [file, source] of sources) {
    const [error] = parseSync(file, source, { showSemanticErrors: true }).errors;
    if (error !== undefined) throw new Error(`${file} no longer parses: ${error.message}`);
  }
  return sources;
}
