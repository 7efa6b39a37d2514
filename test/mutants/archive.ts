import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/archive.property.test.ts"] as const;
const model = ["test/sim/app/life.test.ts"] as const;
const examples = ["test/unit/app/archive/keeper.test.ts"] as const;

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
        find: "combineIssued(facts.issued)",
        replace: "combineIssued([])",
      },
    ],
    tests: model,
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
    tests: model,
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
    tests: model,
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
    tests: model,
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
    tests: model,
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
        file: "src/app/node/open.ts",
        find: "foundingObstacle === undefined ? peers : undefined",
        replace: "peers",
      },
    ],
    tests: model,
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
    tests: model,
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
        find: "hasOrigin && known.length > 0",
        replace: "false",
      },
    ],
    tests: model,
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
    tests: ["test/process/data/archive-budget.test.ts"],
  },
];
