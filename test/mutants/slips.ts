/** Deliberate bugs in the rules that keep a user's slip from giving a wrong result. */
import type { Mutant } from "./mutant.ts";

const WATCH = "src/machine/tables/watch.ts";
const NUMBERS = "test/unit/app/slips/numbers.property.test.ts";
const ROWS = "test/unit/app/slips/rows.test.ts";
const SEQUENCES = "test/unit/app/slips/sequences.test.ts";
const STARTS = "test/unit/app/slips/starts.test.ts";
const CLAIMS = "test/unit/app/remote/claims.test.ts";
const PORTS = "test/unit/lib/net/beyond-loopback.test.ts";

function slip(name: string, file: string, find: string, replace: string, test: string): Mutant {
  return { name: `slips: ${name}`, edits: [{ file, find, replace }], tests: [test] };
}

export const SLIP_MUTANTS: readonly Mutant[] = [
  slip("a command may drop a number", WATCH, "this.#hasWritten || ", "true || ", NUMBERS),
  slip("a caught set drops a number", WATCH, "if (failed) throw", "if (false) throw", NUMBERS),
  slip("a label is not a number", WATCH, ".includes(digits)", " === digits", NUMBERS),
  slip("a key of the other type is stored", WATCH, "of this.deferred", "of []", ROWS),
  slip(
    "a key of the other type is missed",
    "src/machine/tables/table.ts",
    "if (twin !== undefined) throw",
    "if (false) throw",
    ROWS,
  ),
  slip(
    "a command's first is no floor",
    "src/machine/numbers.ts",
    "this.#checkFloor(key, first);",
    "",
    SEQUENCES,
  ),
  slip(
    "a client forgets how far a sequence is",
    "src/client/sequences/known-sequences.ts",
    "first <= entry.end ||",
    "true ||",
    SEQUENCES,
  ),
  slip(
    "a stored claim is refused as a new one",
    "src/server/requests/key-rules.ts",
    " || (claim !== undefined && this.#isStored(blocks, claim))",
    "",
    SEQUENCES,
  ),
  slip(
    "access rules forget claims",
    "src/machine/claims.ts",
    "withoutUser && this.findResult(withoutUser)",
    "undefined",
    "test/sim/app/calls.property.test.ts",
  ),
  slip(
    "a new schema refuses an exact retry",
    "src/app/calls/refused-retries.ts",
    "result?.value ?? error",
    "error",
    CLAIMS,
  ),
  slip(
    "readStale shows empty tables",
    "src/app/node/node.ts",
    "if (this.#hasReplayed) return",
    "if (true) return",
    STARTS,
  ),
  slip(
    "a prefix matches other tenants",
    "src/server/access/user.ts",
    "|| !endsInWord(prefix)",
    "|| true",
    "test/unit/server/access/rules.test.ts",
  ),
  slip(
    "a CA below the peers' is separate",
    "src/assembly/peer-port.ts",
    " || ca.verify(key)",
    "",
    PORTS,
  ),
];
