/**
 * Deliberate bugs of `tsoracle/app`. A name begins with the invariant that the bug violates, if it
 * is one of those in `docs/internals/guarantee-tests.md`.
 */
import type { Mutant } from "./mutant.ts";

const CALLS = ["test/unit/app/calls.test.ts"] as const;
const EFFECTS = ["test/unit/app/effects.property.test.ts"] as const;
const ROUNDS = ["test/unit/app/rounds.test.ts"] as const;
const FAILURES = ["test/unit/app/failures.test.ts"] as const;
const SWITCHOVER = ["test/unit/app/switchover.test.ts"] as const;
const MEMORY = ["test/unit/app/memory.test.ts"] as const;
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
    "code-free state: the release decides which tables a migration keeps",
    EFFECTS,
    "rules/stored-machine.ts",
    "migration.tables.map(",
    "Object.keys(Object(this).definition.state).map(",
  ),
  mutant(
    "the quota forgets the earlier calls of a round",
    MEMORY,
    "memory.ts",
    "stateBytes += growth;",
    "",
  ),
  mutant("a state above its quota cannot shrink", MEMORY, "memory.ts", "growth > 0 && ", ""),
  mutant(
    "atomic rounds: the base is ignored",
    EFFECTS,
    "rules/stored-machine.ts",
    "part.base !== state.revision || ",
    "",
  ),
  mutant(
    "atomic rounds: the order of parts is ignored",
    EFFECTS,
    "rules/stored-machine.ts",
    " || part.index !== earlier.length",
    "",
  ),
  mutant(
    "atomic rounds: part 0 keeps the staged parts",
    EFFECTS,
    "rules/stored-machine.ts",
    "part.index === 0 ? [] : staged",
    "staged",
  ),
  mutant(
    "atomic rounds: a snapshot omits the staged parts",
    EFFECTS,
    "rules/state.ts",
    "const part of state.staged",
    "const part of []",
  ),
  mutant(
    "atomic rounds: `next` is not compared",
    EFFECTS,
    "rules/stored-machine.ts",
    " || now?.next !== before?.next",
    "",
  ),
  mutant(
    "atomic rounds: `first` is not compared",
    EFFECTS,
    "rules/stored-machine.ts",
    "now?.first !== before?.first || ",
    "",
  ),
  mutant(
    "atomic rounds: the key limit is ignored",
    EFFECTS,
    "rules/stored-machine.ts",
    "--room < 0",
    "false",
  ),
  mutant(
    "atomic rounds: the sequence of a refused call is omitted",
    EFFECTS,
    "rules/fork.ts",
    "this.#keys.add(key);",
    'if (result.type === "returned") this.#keys.add(key);',
  ),
  mutant(
    "private forks: a command writes to the live tables",
    EFFECTS,
    "rules/scope.ts",
    "current.clone()",
    "(current === NO_ROWS ? createRows() : current)",
  ),
  mutant(
    "exactly once: a repeated call runs again",
    EFFECTS,
    "rules/sessions.ts",
    "serial <= session.applied",
    "serial < session.applied",
  ),
  mutant(
    "exactly once: a batch overtakes a lost one",
    EFFECTS,
    "rules/sessions.ts",
    " || batch.after > session.applied",
    "",
  ),
  mutant(
    "exactly once: a failed command keeps its rows",
    EFFECTS,
    "rules/fork.ts",
    "let writes = NO_WRITES;",
    "let writes = recorder.encode();",
  ),
  mutant(
    "exactly once: a failed command keeps its numbers",
    EFFECTS,
    "rules/fork.ts",
    "let writes = NO_WRITES;",
    "let writes = NO_WRITES; for (const each of sequences) this.#oracle.change(each);",
  ),
  mutant(
    "exactly once: a round is proposed without its epoch",
    ROUNDS,
    "leader/rounds.ts",
    "propose(entry, { epoch })",
    "propose(entry)",
  ),
  mutant(
    "progress: a void round is retried without a hold",
    ROUNDS,
    "leader/rounds.ts",
    "isHeld ? log.hold(run)",
    "false ? log.hold(run)",
  ),
  mutant(
    "progress: parts stay large on a nearly full disk",
    ROUNDS,
    "leader/rounds.ts",
    'outcome.reason === "disk-low"',
    "false",
  ),
  mutant(
    "one-way switch: an input applies after it",
    EFFECTS,
    "rules/stored-machine.ts",
    "else if (state.revision === 0) this",
    "else this",
  ),
  mutant(
    "one-way switch: the leader returns to inputs while a member is down",
    SWITCHOVER,
    "legacy/switchover.ts",
    "if (revision > 0) return true;",
    "if (revision > 0) return this.#lacking.length === 0;",
  ),
  mutant(
    "commands can be edited before the snapshots",
    SWITCHOVER,
    "legacy/switchover.ts",
    "this.#parts.members.haveCompacted(switchedAt)",
    "true",
  ),
  mutant(
    "the switch ignores a follower's objection",
    SWITCHOVER,
    "legacy/switchover.ts",
    "? consent.isGiven :",
    "? true :",
  ),
  mutant(
    "the results of a removed member stay",
    ROUNDS,
    "leader/proposer.ts",
    "!members.hasDisk(id.disk)",
    "false",
  ),
  mutant(
    "a command can catch the failure of a write",
    FAILURES,
    "rules/scope.ts",
    "this.#damage = error;",
    "",
  ),
  mutant(
    "a rollback withdraws a command that is in use",
    RELEASES,
    "activation.ts",
    ".length < members.length",
    ".length === 0",
  ),
  mutant(
    "a version is activated although a member lacks it",
    RELEASES,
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
    CALLS,
    "reads.ts",
    "this.#log.barrier().then(",
    "Promise.resolve().then(",
  ),
  mutant(
    "the hash of inputs omits the contents of rows and results",
    RELEASES,
    "legacy/replay.ts",
    "if (bytes !== undefined) this.hash = crc32(bytes, this.hash);",
    "",
  ),
  {
    ...mutant(
      "a replay that allocates other numbers continues",
      RELEASES,
      "legacy/replay.ts",
      "recorded.numbersHash !== state.numbersHash",
      "false",
    ),
    needsAssertions: true,
  },
];
