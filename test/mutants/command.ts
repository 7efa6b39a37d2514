/** Deliberate bugs in where the `tsoracle` command creates a state. */
import type { Mutant } from "./mutant.ts";

const TRIAL = "src/cli/serve/default-directory.ts";
const RECORD = "src/cli/serve/directory-record.ts";
const LOCATION = "src/cli/serve/init-location.ts";
const FOUNDING = "src/cli/cluster/founding.ts";

type Row = readonly [name: string, file: string, find: string, replace: string];

function createMutants(subject: string, test: string, rows: readonly Row[]): readonly Mutant[] {
  return rows.map(([name, file, find, replace]) => ({
    name: `${subject}: ${name}`,
    edits: [{ file, find, replace }],
    tests: [`test/process/cli/${test}.test.ts`],
  }));
}

export const COMMAND_MUTANTS: readonly Mutant[] = [
  ...createMutants("default directory", "default-directory", [
    ["a named one is created too", "src/cli/serve/serve.ts", '=== "default"', '!== "config"'],
    ["--config does not prevent it", TRIAL, "flags.config === undefined &&", ""],
    ["--require-data does not prevent it", TRIAL, "flags.requireData !== true &&", ""],
    [
      "one port on loopback is enough",
      TRIAL,
      "(flags).every(isLoopback)",
      "(flags).some(isLoopback)",
    ],
    ["a named one is not recorded", TRIAL, "if (listened.every(isLoopback))", "if (false)"],
    [
      "other variables are ignored",
      TRIAL,
      "if (isNew && !init) refuseOtherLocation(directory);",
      "",
    ],
    ["a trial's state bypasses the record", TRIAL, "opens > 0 && sequences === 0", "false"],
    ["the state from init is refused", TRIAL, "opens > 0 && sequences === 0", "sequences === 0"],
    ["every start establishes it", TRIAL, "isEstablished: !isTrial", "isEstablished: true"],
    ["a new state inherits a permission", TRIAL, ", ...before.map(({ address }) => address)", ""],
    ["every `npm start` is exempt", TRIAL, "return dirname(own) ===", "return true || own ==="],
    ["a checkout is refused", TRIAL, " && !(await isCheckoutCommand())", ""],
    ["an unusable home stops the server", TRIAL, "logger.debug(", "throw error; logger.debug("],
    ["localhost is another address", RECORD, 'isLocalhost ? "127.0.0.1" : host', "host"],
    ["a running server is overlooked", RECORD, "await isLocked(directory)", "false"],
    ["the record keeps one folder", RECORD, "update(`$", "update(address || `$"],
    ["the record forgets sequences first", RECORD, "[...unused, ...oldestFirst]", "oldestFirst"],
  ]),
  ...createMutants("init command", "init", [
    ["one of two locations is chosen", LOCATION, "if (other !== undefined)", "if (false)"],
    ["a node's settings select the default", LOCATION, "refuseNodeSettings(config);", ""],
    ["--cluster has a default", LOCATION, '("stateDir") === "cli"', '("stateDir") !== "env"'],
  ]),
  ...createMutants("trial cluster", "cluster", [
    [
      "every run gives the permit",
      "src/cli/cluster/plan.ts",
      "if (last === undefined) await",
      "await",
    ],
    ["a node's data is a first run", FOUNDING, "(name) => name === NEW_CLUSTER", "() => true"],
    ["empty nodes wait forever", "src/cli/cluster/cluster.ts", "await checkNodeData(dataDir);", ""],
  ]),
  {
    name: "secrets: a repeated key in a JSON file is accepted",
    edits: [
      {
        file: "src/lib/base/encoding/strict-json.ts",
        find: "if (name in fields)",
        replace: "if (false)",
      },
    ],
    tests: ["test/unit/cli/config-file.test.ts"],
  },
  {
    name: "secrets: an error of a command is printed as it is",
    edits: [
      {
        file: "src/cli/main.ts",
        find: "hideInError(line, args, withSubcommands(program))",
        replace: "line",
      },
    ],
    tests: ["test/smoke/secrets.property.test.ts"],
  },
  {
    name: "secrets: a list is split within a password",
    edits: [
      { file: "src/lib/base/secrets.ts", find: 'list.includes("@") ? [list] : ', replace: "" },
    ],
    tests: ["test/smoke/secrets.property.test.ts"],
  },
  {
    name: "secrets: a password is named as a missing file",
    edits: [
      { file: "src/lib/base/secrets.ts", find: "isPath || code === undefined", replace: "true" },
    ],
    tests: ["test/smoke/secrets.property.test.ts"],
  },
  {
    name: "secrets: the library quotes an option as it is",
    edits: [{ file: "src/lib/base/errors.ts", find: "hideSecrets(detail)", replace: "detail" }],
    tests: ["test/smoke/secrets.property.test.ts"],
  },
];
