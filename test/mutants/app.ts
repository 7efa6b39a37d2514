/** Deliberate bugs of `tsoracle/app`. */
import type { Mutant } from "./mutant.ts";

const PROPERTY = ["test/sim/app.property.test.ts"] as const;
const RELEASES = ["test/unit/app/releases.test.ts"] as const;

function mutant(
  name: string,
  tests: Mutant["tests"],
  file: string,
  find: string,
  replace: string,
): Mutant {
  return { name: `app: ${name}`, tests, edits: [{ file: `src/app/${file}`, find, replace }] };
}

export const APP_MUTANTS: readonly Mutant[] = [
  mutant(
    "a repeated call runs again",
    PROPERTY,
    "rules/machine.ts",
    "if (call.serial <= session.applied) continue;",
    "if (call.serial < session.applied) continue;",
  ),
  mutant(
    "a batch overtakes a lost one",
    PROPERTY,
    "rules/machine.ts",
    " || batch.after > session.applied) return;",
    ") return;",
  ),
  mutant(
    "a failed command keeps its rows",
    PROPERTY,
    "rules/transaction.ts",
    "    scope.rollBack();\n",
    "",
  ),
  mutant(
    "a failed command keeps its numbers",
    PROPERTY,
    "rules/transaction.ts",
    "else numbers.abandon();",
    "else numbers.commit(timestamp);",
  ),
  mutant(
    "a version is activated although a member lacks it",
    PROPERTY,
    "activation.ts",
    "if (theirs.includes(undefined)) return undefined;",
    "",
  ),
  mutant(
    "a version is activated before every member has reported",
    RELEASES,
    "activation.ts",
    "next !== undefined && haveAllReported",
    "next !== undefined",
  ),
  mutant(
    "a read skips its barrier",
    PROPERTY,
    "reads.ts",
    "this.#log.barrier().then(",
    "Promise.resolve().then(",
  ),
  mutant(
    "the hash omits the contents of rows and results",
    RELEASES,
    "rules/table.ts",
    "if (bytes !== undefined) this.hash = crc32(bytes, this.hash);",
    "",
  ),
  {
    ...mutant(
      "a replay that allocates other numbers continues",
      RELEASES,
      "rules/machine.ts",
      "recorded.numbersHash !== state.numbersHash",
      "false",
    ),
    needsAssertions: true,
  },
];
