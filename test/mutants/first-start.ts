import type { Mutant } from "./mutant.ts";

const property = ["test/sim/recovery/operator/first-start.property.test.ts"] as const;
const forming = ["test/sim/paxos/forming.property.test.ts"] as const;
const nodes = ["test/unit/paxos/permission.test.ts"] as const;
const engines = ["test/unit/paxos/storage/founding-permit.test.ts"] as const;
const assembly = ["test/unit/assembly/first-start.test.ts"] as const;

const PERMISSION = "src/paxos/node/permission.ts";
const RUNNER = "src/paxos/node/forming-runner.ts";
const ASSEMBLY = "src/assembly/node.ts";
const INIT = "src/assembly/init-cluster.ts";
const FILE_DRIVER = "src/oracle/drivers/file.ts";

export const FIRST_START_MUTANTS: readonly Mutant[] = [
  {
    name: "first start: a charter is created without the permission",
    breaks: ["first-start"],
    edits: [
      {
        file: "src/paxos/forming/forming.ts",
        find: "if (!this.#isPermitted) return;",
        replace: "",
      },
    ],
    tests: forming,
  },
  {
    name: "first start: empty nodes found a cluster",
    breaks: ["first-start"],
    edits: [{ file: PERMISSION, find: "return isPermitted;", replace: "return true;" }],
    tests: property,
  },
  {
    name: "first start: a single server creates its state",
    breaks: ["first-start"],
    edits: [
      { file: FILE_DRIVER, find: "if (!create) throw createNoDataError(directory);", replace: "" },
    ],
    tests: property,
  },
  {
    name: "first start: a single server accepts create on used data",
    breaks: ["first-start"],
    edits: [{ file: FILE_DRIVER, find: "create && isUsed(replay.tables)", replace: "false" }],
    tests: property,
  },
  {
    name: "first start: an import creates an empty oracle before it writes the state",
    breaks: ["first-start"],
    edits: [
      {
        file: FILE_DRIVER,
        find: "return importIntoNewDirectory(place, imported, restoredFrom);",
        replace: "await initFileDirectory(options);",
      },
    ],
    tests: property,
  },
  {
    name: "first start: the permit is never removed",
    breaks: ["first-start"],
    edits: [
      {
        file: "src/paxos/storage/founding-permit.ts",
        find: "name === NEW_CLUSTER || name === WAITING",
        replace: "name === WAITING",
      },
    ],
    tests: property,
  },
  {
    name: "first start: a pledge keeps the permit until the next start",
    breaks: ["first-start"],
    edits: [
      {
        file: "src/paxos/storage/disk-storage.ts",
        find: "await this.permit.revoke();",
        replace: "",
      },
    ],
    tests: engines,
  },
  {
    name: "first start: the removal of the permit is not flushed",
    breaks: ["first-start"],
    edits: [
      {
        file: "src/paxos/storage/founding-permit.ts",
        find: "await this.#disk.syncDirectory(this.directory);",
        replace: "",
      },
    ],
    tests: nodes,
  },
  {
    name: "first start: a permit that has survived a crash is kept",
    breaks: ["first-start"],
    edits: [{ file: PERMISSION, find: "await permit?.revoke();", replace: "" }],
    tests: nodes,
  },
  {
    name: "first start: a node accepts init after a command",
    breaks: ["first-start"],
    edits: [{ file: PERMISSION, find: 'kind === "app"', replace: "false" }],
    tests: property,
  },
  {
    name: "first start: a node accepts init after a compaction",
    breaks: ["first-start"],
    edits: [{ file: PERMISSION, find: "return after === 0;", replace: "return false;" }],
    tests: engines,
  },
  {
    name: "first start: an election counts as use",
    edits: [{ file: PERMISSION, find: 'kind === "app"', replace: 'kind !== "config"' }],
    tests: nodes,
  },
  {
    name: "first start: any value of init is accepted",
    breaks: ["first-start"],
    edits: [{ file: "src/paxos/node/options.ts", find: 'checkSwitch("init", init);', replace: "" }],
    tests: nodes,
  },
  {
    name: "first start: a waiting node misses its permit",
    edits: [{ file: RUNNER, find: "this.#lookForPermit();", replace: "" }],
    tests: property,
  },
  {
    name: "first start: every founder warns immediately",
    edits: [{ file: RUNNER, find: "if (isFirstFounder(this.#options)) ", replace: "" }],
    tests: nodes,
  },
  {
    name: "first start: the only founder exits instead of joining",
    edits: [{ file: PERMISSION, find: " && join === undefined", replace: "" }],
    tests: nodes,
  },
  {
    name: "first start: the command permits a node that has data",
    breaks: ["first-start"],
    edits: [{ file: INIT, find: 'found !== "unformed"', replace: "false" }],
    tests: property,
  },
  {
    name: "first start: the command does not name the first founder",
    edits: [{ file: INIT, find: 'announced.status === "cannot-found"', replace: "false" }],
    tests: assembly,
  },
  {
    name: "first start: a refused lone node leaves files",
    edits: [{ file: ASSEMBLY, find: "if (isAlone && ", replace: "if (false && " }],
    tests: assembly,
  },
  {
    name: "first start: the peer port is checked after files are created",
    edits: [
      { file: ASSEMBLY, find: "await preparePeerPort(options, options.address);", replace: "" },
    ],
    tests: assembly,
  },
];
