/**
 * Deliberate bugs of `tsoracle/app`. A name begins with the invariant that the bug violates, if it
 * is one of those in `docs/internals/guarantee-tests.md`.
 */
import type { Mutant } from "./mutant.ts";

const CALLS = ["test/unit/app/calls.test.ts"] as const;
const EFFECTS = ["test/unit/machine/effects.property.test.ts"] as const;
const ROUNDS = ["test/unit/app/rounds.test.ts"] as const;
const EDITS = ["test/sim/app/edits.property.test.ts"] as const;
const CONSUMING = ["test/sim/app/consumers.property.test.ts"] as const;
const CONSUMERS = ["test/unit/app/consumers.test.ts"] as const;
const RENAMES = ["test/unit/app/renames.test.ts"] as const;
const QUERIES = ["test/unit/machine/queries.property.test.ts"] as const;
const MISTAKES = ["test/unit/app/values/mistakes.test.ts"] as const;
const EXPIRY = ["test/unit/app/expiry.test.ts"] as const;
const FAILURES = ["test/unit/app/failures.test.ts"] as const;
const INPUT_LOGS = ["test/unit/app/input-logs.test.ts"] as const;
const DATA = ["test/sim/app/data.property.test.ts"] as const;
const INDEXES = ["test/unit/app/indexes.test.ts"] as const;
const CHANGES = ["test/unit/app/changes.test.ts"] as const;
const BUILDS = ["test/unit/app/index-builds.test.ts"] as const;
const MEMORY = ["test/unit/app/memory.test.ts"] as const;
const RESTART = ["test/unit/app/restart.test.ts"] as const;
const CONTEXT = ["test/unit/app/async-context.test.ts"] as const;
const PIPELINE = ["test/sim/app/pipeline.property.test.ts"] as const;
const RELEASES = ["test/unit/app/releases.test.ts"] as const;

export const APP_MUTANTS: readonly Mutant[] = [
  {
    name: "app: a snapshot omits the sessions that have no results",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/snapshot.ts",
        find: 'yield chunkCodec.encode({ type: "session", id, applied });',
        replace: 'if (results.size > 0) yield chunkCodec.encode({ type: "session", id, applied });',
      },
    ],
    tests: ["test/unit/machine/sessions.property.test.ts"],
  },
  {
    name: "app: code-free state: the release decides which tables a migration keeps",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "applyMigration(state, migration,",
        replace:
          "applyMigration(state, { ...migration, tables: Object.keys(Object(this).definition.state) },",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: values: a clone forgets the types of its keys",
    edits: [
      { file: "src/machine/tables/rows.ts", find: "this.#typeCounts.slice()", replace: "[]" },
    ],
    tests: QUERIES,
  },
  {
    name: "app: values: a page repeats the last row",
    edits: [{ file: "src/machine/tables/pages.ts", find: ", after: last", replace: "" }],
    tests: QUERIES,
  },
  {
    name: "app: values: a replay follows the new rules",
    edits: [
      {
        file: "src/machine/transaction.ts",
        find: "{ isReplay: indexes === undefined, watch: indexes && watch };\n  const numbers",
        replace: "{ isReplay: false, watch };\n  const numbers",
      },
    ],
    tests: MISTAKES,
  },
  {
    name: "app: values: an undefined prefix selects every row",
    edits: [{ file: "src/machine/tables/ranges.ts", find: '"prefix" in range', replace: "false" }],
    tests: QUERIES,
  },
  {
    name: "app: values: a prefix of the wrong type selects no row",
    edits: [
      {
        file: "src/machine/tables/ranges.ts",
        find: "checkPrefixType(subject, rows, bounds.prefix);",
        replace: ";",
      },
    ],
    tests: QUERIES,
  },
  {
    name: "app: inputs: a snapshot makes a differing replay permanent",
    edits: [
      {
        file: "src/app/replica/defined-machine.ts",
        find: "this.hasInputs && this.replay.isReplaying",
        replace: "false",
      },
    ],
    tests: INPUT_LOGS,
  },
  {
    name: "app: restart: a node closes before its snapshot can be used",
    edits: [
      {
        file: "src/paxos/node/snapshots/fresh-snapshot.ts",
        find: "turn.replica.state.snapshots.newest",
        replace: "storage.snapshots().at(-1)",
      },
    ],
    tests: RESTART,
  },
  {
    name: "app: the quota forgets the earlier calls of a round",
    edits: [{ file: "src/app/members/memory.ts", find: "stateBytes += growth;", replace: "" }],
    tests: MEMORY,
  },
  {
    name: "app: a state above its quota cannot shrink",
    edits: [{ file: "src/app/members/memory.ts", find: "growth > 0 && ", replace: "" }],
    tests: MEMORY,
  },
  {
    name: "app: atomic rounds: the base is ignored",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "part.base !== state.revision || ",
        replace: "",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: the order of parts is ignored",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: " || part.index !== earlier.length",
        replace: "",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: part 0 keeps the staged parts",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "part.index === 0 ? [] : staged",
        replace: "staged",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: a snapshot omits the staged parts",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/snapshot.ts",
        find: "const part of state.staged",
        replace: "const part of []",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: `next` is not compared",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: " || now?.next !== before?.next",
        replace: "",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: `first` is not compared",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "now?.first !== before?.first || ",
        replace: "",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: the key limit is ignored",
    breaks: ["commands"],
    edits: [{ file: "src/machine/stored-machine.ts", find: "--room < 0", replace: "false" }],
    tests: EFFECTS,
  },
  {
    name: "app: atomic rounds: the sequence of a refused call is omitted",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "of sequences) this.#keys.add(key);",
        replace: 'of sequences) if (result.type === "returned") this.#keys.add(key);',
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: private forks: a command writes to the live tables",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/tables/scope.ts",
        find: "this.read(name).clone()",
        replace: "this.#base.get(name) ?? new Rows()",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: private forks: later commands see the writes of a failed one",
    breaks: ["commands"],
    edits: [{ file: "src/machine/fork.ts", find: "!recorder.isEmpty", replace: "false" }],
    tests: EFFECTS,
  },
  {
    name: "app: private forks: a failed command hides the writes of earlier ones",
    breaks: ["commands"],
    edits: [{ file: "src/machine/fork.ts", find: "this.#written.push(writes);", replace: "" }],
    tests: EFFECTS,
  },
  {
    name: "app: exactly once: a repeated call runs again",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/sessions/call-sessions.ts",
        find: "serial <= session.applied",
        replace: "serial < session.applied",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: exactly once: a batch overtakes a lost one",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/sessions/call-sessions.ts",
        find: " || batch.after > session.applied",
        replace: "",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: exactly once: a failed command keeps its rows",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "let writes = NO_WRITES;",
        replace: "let writes = recorder.encode();",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: exactly once: a failed command keeps its numbers",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "let writes = NO_WRITES;",
        replace: "let writes = NO_WRITES; for (const each of sequences) this.#oracle.change(each);",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: exactly once: a round is proposed without its epoch",
    breaks: ["commands"],
    edits: [
      {
        file: "src/app/leader/appender.ts",
        find: "propose(entry, { epoch })",
        replace: "propose(entry)",
      },
    ],
    tests: ROUNDS,
  },
  {
    name: "app: tables: a renamed table is not noticed",
    breaks: ["renamed-tables"],
    edits: [
      {
        file: "src/machine/declared-tables.ts",
        find: "return !filled.includes(name);",
        replace: "return false;",
      },
    ],
    tests: EDITS,
  },
  {
    name: "app: tables: a version deletes a table by omitting it",
    breaks: ["renamed-tables"],
    edits: [
      {
        file: "src/machine/definition.ts",
        find: "refuseOmittedTables(this, previous);",
        replace: ";",
      },
    ],
    tests: EDITS,
  },
  {
    name: "app: tables: a migration deletes a table that a rollback has left",
    breaks: ["renamed-tables"],
    edits: [
      {
        file: "src/app/leader/rounds.ts",
        find: "...listOrphans(state, this.#machine.definition)",
        replace: "",
      },
    ],
    tests: RENAMES,
  },
  {
    name: "app: tables: a call is sent before the check",
    breaks: ["renamed-tables"],
    edits: [
      {
        file: "src/app/node/hosted-machine.ts",
        find: "if (holdsCalls()) return false;",
        replace: "",
      },
    ],
    tests: RENAMES,
  },
  {
    name: "app: tables: a table that was declared once is never taken for a renamed one",
    breaks: ["renamed-tables"],
    edits: [
      {
        file: "src/machine/declared-tables.ts",
        find: "!isRecorded(name, other)",
        replace: "false",
      },
    ],
    tests: RENAMES,
  },
  {
    name: "app: a queued call never expires",
    breaks: ["call-expiry"],
    edits: [
      {
        file: "src/app/leader/offer-queue.ts",
        find: "return now >= expiresAt;",
        replace: "return false;",
      },
    ],
    tests: EXPIRY,
  },
  {
    name: "app: a call that expires while its round is delayed still runs",
    breaks: ["call-expiry"],
    edits: [
      { file: "src/app/leader/round-steps.ts", find: "!hasExpired(offer, now) && ", replace: "" },
    ],
    tests: EXPIRY,
  },
  {
    name: "app: a call with a long deadline stays queued until then",
    breaks: ["call-expiry"],
    edits: [
      {
        file: "src/app/leader/offer-queue.ts",
        find: "Math.min(deadlineMs, QUEUED_MS_MAX)",
        replace: "deadlineMs",
      },
    ],
    tests: EXPIRY,
  },
  {
    name: "app: progress: a void round is retried without a hold",
    breaks: ["commands"],
    edits: [
      {
        file: "src/app/leader/rounds.ts",
        find: "isHeld ? members.log.hold(run)",
        replace: "false ? members.log.hold(run)",
      },
    ],
    tests: ROUNDS,
  },
  {
    name: "app: progress: parts stay large on a nearly full disk",
    breaks: ["commands"],
    edits: [
      {
        file: "src/app/leader/appender.ts",
        find: 'outcome.reason === "disk-low"',
        replace: "false",
      },
    ],
    tests: ROUNDS,
  },
  {
    name: "app: one-way switch: an input applies after it",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "else if (state.revision === 0) this",
        replace: "else this",
      },
    ],
    tests: EFFECTS,
  },
  {
    name: "app: inputs: commands can be edited before the snapshots",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/members/members.ts",
        find: "this.haveCompacted(switchedAt)",
        replace: "true",
      },
    ],
    tests: INPUT_LOGS,
  },
  {
    name: "app: inputs: the switch leaves the last inputs without a check",
    breaks: ["activation"],
    edits: [
      { file: "src/app/leader/rounds.ts", find: "await this.appendCheck(epoch);", replace: "" },
    ],
    tests: INPUT_LOGS,
  },
  {
    name: "app: inputs: a replay that produces other rows continues",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/replica/input-replay.ts",
        find: "recorded.hash !== state.hash",
        replace: "false",
      },
    ],
    tests: INPUT_LOGS,
  },
  {
    name: "app: the results of a removed member stay",
    breaks: ["commands"],
    edits: [
      { file: "src/app/leader/proposer.ts", find: "!members.hasDisk(id.disk)", replace: "false" },
    ],
    tests: ROUNDS,
  },
  {
    name: "app: a command can catch the failure of a write",
    breaks: ["commands"],
    edits: [{ file: "src/machine/tables/scope.ts", find: "this.#damage = error;", replace: "" }],
    tests: FAILURES,
  },
  {
    name: "app: a rollback withdraws a command that is in use",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/releases/activation.ts",
        find: ".length < members.length",
        replace: ".length === 0",
      },
    ],
    tests: RELEASES,
  },
  {
    name: "app: a version is activated although a member lacks it",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/releases/activation.ts",
        find: "if (theirs.includes(undefined)) return undefined;",
        replace: "",
      },
    ],
    tests: RELEASES,
  },
  {
    name: "app: a version is activated before every member has reported",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/releases/activation.ts",
        find: "next !== undefined && haveAllReported",
        replace: "next !== undefined",
      },
    ],
    tests: RELEASES,
  },
  {
    name: "app: a read skips its barrier",
    breaks: ["commands"],
    edits: [
      {
        file: "src/app/calls/reads.ts",
        find: "this.#log.barrier().then(",
        replace: "Promise.resolve().then(",
      },
    ],
    tests: CALLS,
  },
  {
    name: "app: inputs: the hash omits the contents of rows and results",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/replica/input-replay.ts",
        find: "if (bytes !== undefined) this.hash = crc32(bytes, this.hash);",
        replace: "",
      },
    ],
    tests: INPUT_LOGS,
  },
  {
    name: "app: inputs: a replay that allocates other numbers continues",
    breaks: ["activation"],
    edits: [
      {
        file: "src/app/replica/input-replay.ts",
        find: "recorded.numbersHash !== state.numbersHash",
        replace: "false",
      },
    ],
    tests: INPUT_LOGS,
    needsAssertions: true,
  },
  {
    name: "app: indexes: a write keeps the old entry",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/machine/tables/indexes.ts",
        find: "if (removed !== undefined)",
        replace: "if (false)",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a write skips an index that is being built",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/machine/apply.ts",
        find: "open, state.catalog.indexes,",
        replace: "open, state.catalog.indexes.filter(({ build }) => !build),",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a step of a build omits its last row",
    breaks: ["indexes"],
    edits: [{ file: "src/machine/apply.ts", find: "through) > 0", replace: "through) >= 0" }],
    tests: DATA,
  },
  {
    name: "app: indexes: a query sees a partial build",
    breaks: ["indexes"],
    edits: [
      { file: "src/machine/tables/scope.ts", find: " && stored.build === undefined", replace: "" },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a build accepts duplicates",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/machine/catalog-plan.ts",
        find: "checkIndexable(index, entries, key, row);",
        replace: "",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a dropped index keeps its entries",
    breaks: ["indexes"],
    edits: [{ file: "src/machine/apply.ts", find: "state.tables.delete(id);", replace: ";" }],
    tests: DATA,
  },
  {
    name: "app: indexes: a migration empties them",
    breaks: ["indexes"],
    edits: [
      { file: "src/machine/apply.ts", find: "!isHidden(name)", replace: "name !== FEED_TABLE" },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a snapshot loses their catalog",
    breaks: ["indexes"],
    edits: [
      { file: "src/machine/snapshot.ts", find: "indexes: chunk.indexes", replace: "indexes: []" },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a renamed unique index is dropped before its successor is built",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/machine/catalog-plan.ts",
        find: " || pending.some((spec) => isSameConstraint(index, spec))",
        replace: "",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: indexes: a retry continues after a write has violated it",
    breaks: ["indexes"],
    edits: [{ file: "src/machine/fork.ts", find: "this.#violated.add(id);", replace: ";" }],
    tests: BUILDS,
  },
  {
    name: "app: indexes: writes outrun a build",
    breaks: ["indexes"],
    edits: [
      { file: "src/machine/catalog-plan.ts", find: "step.budget + extra", replace: "step.budget" },
    ],
    tests: BUILDS,
  },
  {
    name: "app: indexes: a new leader counts an absence from before its election",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/app/members/members.ts",
        find: "this.#isAbsent(id, this.#leaderChangedAt)",
        replace: "this.#isAbsent(id)",
      },
    ],
    tests: BUILDS,
  },
  {
    name: "app: indexes: a node is ready before its build",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/app/node/application.ts",
        find: "describeCatalog(each).building.length === 0",
        replace: "true",
      },
    ],
    tests: INDEXES,
  },
  {
    name: "app: indexes: a later build ends the readiness",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/app/node/application.ts",
        find: 'return this.#startup === "finished" &&',
        replace:
          'return this.#startup === "finished" && this.#parts.machines.every((each) => each.state.active.version === 0 || describeCatalog(each).building.length === 0) &&',
      },
    ],
    tests: INDEXES,
  },
  {
    name: "app: indexes: readiness waits for a new machine",
    breaks: ["indexes"],
    edits: [
      {
        file: "src/app/node/application.ts",
        find: "each.state.active.version === 0",
        replace: "false",
      },
    ],
    tests: INDEXES,
  },
  {
    name: "app: feed: a scan reads the live tables",
    breaks: ["feed"],
    edits: [{ file: "src/app/feed/scan.ts", find: "?.clone()", replace: "" }],
    tests: DATA,
  },
  {
    name: "app: feed: a migration leaves no item",
    breaks: ["feed"],
    edits: [
      {
        file: "src/machine/apply.ts",
        find: 'publish(state, { type: "migration", version });',
        replace: "",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: feed: an old cursor skips to the oldest item",
    breaks: ["feed"],
    edits: [
      {
        file: "src/machine/feed.ts",
        find: "const oldest = findOldest(rows);",
        replace:
          "const oldest = findOldest(rows); if (after.position < oldest.position) return readItem(rows, oldest);",
      },
    ],
    tests: DATA,
  },
  {
    name: "app: async context: the context of the import is kept",
    edits: [
      {
        file: "src/lib/platform/context.ts",
        find: "symbol.description === STORE_SYMBOL",
        replace: "false",
      },
    ],
    tests: CONTEXT,
  },
  {
    name: "app: async context: waitFor runs in the context of the change",
    edits: [{ file: "src/app/calls/reads.ts", find: "runAsCaller(read)", replace: "read()" }],
    tests: CONTEXT,
  },
  {
    name: "app: async context: a turn runs in the context of its first input",
    edits: [
      {
        file: "src/paxos/node/runtime.ts",
        find: "runDetached(() => this.#parts.timers.soon(() => this.#run()))",
        replace: "this.#parts.timers.soon(() => this.#run())",
      },
    ],
    tests: CONTEXT,
  },
  {
    name: "app: feed: loops compete with reads",
    edits: [
      {
        file: "src/app/calls/reads.ts",
        find: "this.#loops.size >= max",
        replace: "this.#reads.size >= READS_MAX",
      },
    ],
    tests: CHANGES,
  },
  {
    name: "app: feed: a missing key is deleted",
    edits: [
      {
        file: "src/machine/tables/scope.ts",
        find: "&& recorder.deleteMissing &&",
        replace: "&& false &&",
      },
    ],
    tests: CHANGES,
  },
  {
    name: "app: consumer: the cursor moves before the handler has finished",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/consumers/delivery.ts",
        find: "await lanes.add(",
        replace: "this.#advance(formatCursor(item.cursor)); await lanes.add(",
      },
    ],
    tests: CONSUMING,
  },
  {
    name: "app: consumer: a former runner moves the cursor",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/machine/built-ins/cursors.ts",
        find: "stored?.claim !== claim",
        replace: "false",
      },
    ],
    tests: CONSUMERS,
  },
  {
    name: "app: consumer: a cursor is a change",
    breaks: ["consumers"],
    edits: [{ file: "src/machine/apply.ts", find: " && !isBookkeeping(command)", replace: "" }],
    tests: CONSUMERS,
  },
  {
    name: "app: consumer: a command returns before the starting point is stored",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/calls/calls.ts",
        find: "if (isHeld && this.#canHold(call)) break;",
        replace: "",
      },
    ],
    tests: ["test/unit/app/consumer-starts.test.ts"],
  },
  {
    name: "app: consumer: any acceptLoss skips changes",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/consumers/delivery.ts",
        find: "cursor === options.acceptLoss",
        replace: "options.acceptLoss !== undefined",
      },
    ],
    tests: CONSUMERS,
  },
  {
    name: "app: feed: the hash of a cursor is ignored",
    breaks: ["feed"],
    edits: [
      {
        file: "src/machine/feed.ts",
        find: "startsWith(toHex(cursor.hash))",
        replace: "startsWith('')",
      },
    ],
    tests: INDEXES,
  },
  {
    name: "app: feed: a new leader trusts an old profile",
    breaks: ["feed"],
    edits: [{ file: "src/app/members/members.ts", find: "this.#confirmed.clear();", replace: "" }],
    tests: INDEXES,
  },
  {
    name: "app: feed: the retention ignores the quota",
    breaks: ["feed"],
    edits: [{ file: "src/machine/catalog-plan.ts", find: "fits && !isHeld", replace: "!isHeld" }],
    tests: INDEXES,
  },
  {
    name: "app: remote: a hidden command is callable through HTTP",
    breaks: ["rights"],
    edits: [
      {
        file: "src/app/remote/exposed.ts",
        find: 'if (this.checkName(hosted, name, admitted) === "query") {',
        replace: "if (name in hosted.machine.definition.queries) {",
      },
    ],
    tests: ["test/process/server/http/application.test.ts"],
  },
  {
    name: "app: pipeline: a round misses the writes in flight",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "writeIndexed(open, state.catalog.indexes, write);",
        replace: "",
      },
    ],
    tests: PIPELINE,
  },
  {
    name: "app: pipeline: a round misses the index entries in flight",
    breaks: ["commands", "indexes"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "writeIndexed(open, state.catalog.indexes, write);",
        replace: "writeIndexed(open, [], write);",
      },
    ],
    tests: PIPELINE,
  },
  {
    name: "app: pipeline: a round misses the calls in flight",
    breaks: ["commands"],
    edits: [
      { file: "src/machine/fork.ts", find: "      this.#assumeResults(batch);\n", replace: "" },
    ],
    tests: PIPELINE,
  },
  {
    name: "app: pipeline: a round misses the numbers in flight",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: 'this.#oracle.change({ type: "sequence", key, ...after });',
        replace: "",
      },
    ],
    tests: PIPELINE,
  },
  {
    name: "app: pipeline: a round misses the growth in flight",
    breaks: ["commands"],
    edits: [{ file: "src/machine/fork.ts", find: "    quota(growth);\n", replace: "" }],
    tests: PIPELINE,
  },
  {
    name: "app: pipeline: a round is applied after a void one",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/stored-machine.ts",
        find: "part.base !== state.revision || ",
        replace: "",
      },
    ],
    tests: PIPELINE,
  },
  {
    name: "app: a read joins a barrier that began before it",
    breaks: ["commands"],
    edits: [
      { file: "src/app/calls/reads.ts", find: "this.#gathering.delete(deadlineMs);", replace: "" },
    ],
    tests: ["test/unit/app/read-groups.test.ts"],
  },
  {
    name: "new feed: a node's calls do not wait for a starting point",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/node/hosted-machine.ts",
        find: "findHold: () => this.consumers,",
        replace: "",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: calls proceed once the wait for the feed has expired",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/consumers/starting-point.ts",
        find: "!isTransient && machine.state.catalog.feed !== undefined",
        replace: "true",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: a closing node releases the calls that wait for the feed",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/consumers/consumers.ts",
        find: "this.#isClosedEarly ||= this.holdsCalls;",
        replace: "",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: a starting point that has left the feed is stored",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/consumers/starting-point.ts",
        find: "!hasCursor(rows, marked)",
        replace: "false",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: a feed that does not fit is not added",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/machine/catalog-plan.ts",
        find: "current || fitRetention(longest, quota)",
        replace: "current",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: a feed waits for its version",
    breaks: ["consumers"],
    edits: [
      { file: "src/app/node/application.ts", find: " || each.findRetention() ||", replace: " ||" },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
  {
    name: "new feed: an embedded leader ignores a request for a feed",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/embedded/rounds.ts",
        find: "this.#requestedBytes = retentionBytes;",
        replace: "",
      },
    ],
    tests: ["test/unit/app/new-feeds.test.ts"],
  },
];
