import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/archive.property.test.ts"] as const;
const model = ["test/sim/app/life.test.ts"] as const;
const examples = ["test/unit/app/archive/keeper.test.ts"] as const;
const clocks = ["test/unit/app/archive/clocks.test.ts"] as const;
const supplement = ["test/unit/app/archive/supplement.test.ts"] as const;
const histories = ["test/unit/app/archive/histories.test.ts"] as const;

export const ARCHIVE_MUTANTS: readonly Mutant[] = [
  {
    name: "an archive resumes after a record that is not durable",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/segment-writer.ts",
        find: "await file.datasync().finally(() => file.close());",
        replace: "await file.close();",
      },
    ],
    tests,
  },
  {
    name: "an archive continues a shared sequence where the last machine left it",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/numbers.ts",
        find: "if (next > taken.next) taken.next = next;",
        replace: "taken.next = next;",
      },
    ],
    tests,
  },
  {
    name: "a restore to a point issues the later numbers again",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/planning/plan.ts",
        find: "combineIssued(sources)",
        replace: "combineIssued([])",
      },
    ],
    tests: examples,
  },
  {
    name: "a restore to a point stops only the machine that has the cursor",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/locate.ts",
        find: 'let cut = wanted?.item.type === "command" ? wanted.item.timestamp : undefined;',
        replace: "let cut: bigint | undefined;",
      },
    ],
    tests: examples,
  },
  {
    name: "an archive prunes a base that keepDays still needs",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/inventory.ts",
        find: "this.runningMs - keepMs",
        replace: "this.runningMs",
      },
    ],
    tests: clocks,
  },
  {
    name: "an archive lists a record that is not durable",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/segment-writer.ts",
        find: "await segment.file.datasync();",
        replace: "",
      },
    ],
    tests: model,
  },
  {
    name: "an archive continues a segment that was replaced",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/inventory.ts",
        find: "if (replaced === undefined) return base;",
        replace: "if (replaced === undefined || base.serial > 0) return base;",
      },
    ],
    tests: examples,
  },
  {
    name: "an archive is pruned by the wall clock",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/inventory.ts",
        find: "endedMs >= keptFromMs",
        replace: "base.throughMs >= this.#parts.clock() - keepMs",
      },
    ],
    tests: clocks,
  },
  {
    name: "a node continues the archive of another cluster",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/planning/histories.ts",
        find: 'return { ...refusal, reason: "unrelated" };',
        replace: "return granted;",
      },
    ],
    tests: model,
  },
  {
    name: "a backup file follows an abandoned history",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/file-chain.ts",
        find: "let end = from;",
        replace:
          "const own = archive.bases.filter((base) => base.clusterId === clusterId); if (own.length > 0) return { disk, directory, seed, from, segments: await listOwnSegments(archive, machine, own) }; let end = from;",
      },
    ],
    tests: examples,
  },
  {
    name: "a restored consumer keeps its copy",
    breaks: ["archive"],
    edits: [{ file: "src/app/consumers/delivery.ts", find: "!this.#hasRebuilt", replace: "false" }],
    tests: model,
  },
  {
    name: "an empty node with an archive founds a cluster",
    breaks: ["archive"],
    edits: [
      {
        file: "src/assembly/node.ts",
        find: "{ peers: undefined, configuredPeers,",
        replace: "{ configuredPeers,",
      },
    ],
    tests: ["test/process/app/start-node.test.ts"],
  },
  {
    name: "a restore uses the stalest archive",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/planning/histories.ts",
        find: "compareEnds(b.newest, a.newest)",
        replace: "compareEnds(a.newest, b.newest)",
      },
    ],
    tests: examples,
  },
  {
    name: "a recovery ignores a fresher archive",
    breaks: ["archive"],
    edits: [
      {
        file: "src/recovery/quorum-loss/recover.ts",
        find: "succession.objections.length > 0",
        replace: "false",
      },
    ],
    tests: model,
  },
  {
    name: "a member supersedes commands that its cluster has lost",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/planning/histories.ts",
        find: "hasOrigin && known.length + handWritten.length > 0",
        replace: "false",
      },
    ],
    tests: histories,
  },
  {
    name: "an archive runs file operations concurrently",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/files/queued-disk.ts",
        find: "last = result.then(ignore, ignore);",
        replace: "",
      },
    ],
    tests: examples,
  },
  {
    name: "an opening archive forgets the buffered changes",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/feed-buffer.ts",
        find: "if (!needsClones) this.clear();",
        replace: "this.clear();",
      },
    ],
    tests: examples,
  },
  {
    name: "an opening archive overlooks a gap in the buffered changes",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/feed-buffer.ts",
        find: "if (!hasCursor(rows, cursor)) return false;",
        replace: "",
      },
    ],
    tests: ["test/unit/app/archive/feed-buffer.property.test.ts"],
  },
  {
    name: "an archive's backlog ignores the heap",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/backlog.ts",
        find: "Math.min(BYTES_MAX, this.#findSpareBytes())",
        replace: "BYTES_MAX",
      },
    ],
    tests: ["test/process/app/archive-budget.test.ts"],
  },
  {
    name: "archive: the status reports an end that a fast clock has dated",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/keeper.ts",
        find: "this.#trimRanges(ranges)",
        replace: "ranges",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a restarted node trusts an end in the future",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/keeper.ts",
        find: "newest.throughMs > nowMs",
        replace: "false",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a restore trusts a misdated end",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/replay.ts",
        find: "cut === undefined || this.#hasReachedMigration",
        replace: "false",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a time just after a correction counts as skew",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/omissions.ts",
        find: "Math.max(until.ms, first.item.nowMs)",
        replace: "until.ms",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a slow clock hides the commands in a backup's feed",
    breaks: ["archive"],
    edits: [
      { file: "src/app/archive/reading/times.ts", find: "item.nowMs <= endMs", replace: "false" },
    ],
    tests: clocks,
  },
  {
    name: "archive: a slow clock hides the commands that a backup's feed lacks",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/times.ts",
        find: "Math.max(latestMs, droppedMs)",
        replace: "latestMs",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a range stands still after the clock is corrected",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/base-clock.ts",
        find: "this.steppedAt = undefined;",
        replace: "",
      },
    ],
    tests: clocks,
  },
  {
    name: "archive: a node without a quorum begins a base",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/run.ts",
        find: "confirmed !== undefined && this.#needsBase(confirmed)",
        replace: "this.#needsBase({ wallMs: 0, at: this.#parts.timers.now() })",
      },
    ],
    tests: examples,
  },
  {
    name: "archive: a damaged backup becomes a base",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/base-store.ts",
        find: "lost !== undefined",
        replace: "false",
      },
    ],
    tests: examples,
  },
  {
    name: "archive: a predecessor's unlisted segment makes a time ambiguous",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/omissions.ts",
        find: "serial >= firstSerial",
        replace: "true",
      },
    ],
    tests: examples,
  },
  {
    name: "archive: a branch that was given up hides later commands",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/planning/histories.ts",
        find: "isDeepStrictEqual(each, end)",
        replace: "false",
      },
    ],
    tests: histories,
  },
  {
    name: "archive: a range file counts as a base under any serial",
    edits: [
      {
        file: "src/app/archive/files/base-list.ts",
        find: "base?.serial === Number.parseInt(name, 10)",
        replace: "base !== undefined",
      },
    ],
    tests: examples,
  },
  {
    name: "supplement: a grant is not listed",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/supplement-recorder.ts",
        find: "if (state !== undefined) this.#list(key, state);",
        replace: "",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a changed sequence is not appended to the file of grants",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/supplement-recorder.ts",
        find: "this.#changed.values(), this.#listed.values()",
        replace: "[], this.#listed.values()",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a sequence that was only created is not restored",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/numbers.ts",
        find: "if (!isKept) tables.change(",
        replace: "if (false) tables.change(",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: the changes in a snapshot are overlooked",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/supplement-recorder.ts",
        find: "hiddenThrough > this.#entry",
        replace: "false",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a close takes no base of a hand-written machine",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/run.ts",
        find: "isLast && isOutdated(this.#base)",
        replace: "false",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a file's hand-written machine is merged into a restored cluster",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/outdated.ts",
        find: "clusterId === base.clusterId && hasAcceptances(origins, base)",
        replace: "hasAcceptances(origins, base)",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a file's hand-written machine is merged across an acceptance",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/outdated.ts",
        find: "clusterId === base.clusterId && hasAcceptances(origins, base)",
        replace: "clusterId === base.clusterId",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: one accepted machine excuses all",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/outdated.ts",
        find: "if (refused.length === 0) return outdated",
        replace: "if (refused.length === 0 || acceptOutdated.length > 0) return outdated",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: a hand-written machine's lost commands stop no cluster",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/planning/evidence.ts",
        find: "listChangedAfter(base.supplement, appliedThrough).length > 0",
        replace: "false",
      },
    ],
    tests: supplement,
  },
  {
    name: "supplement: the lost numbers of getSeq stop no cluster",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/writing/data-check.ts",
        find: ", grants]);",
        replace: "]);",
      },
    ],
    tests: supplement,
  },
];
