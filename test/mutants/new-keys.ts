/** Deliberate bugs in the rules for new and reserved sequence keys. */
import type { Edit, Mutant } from "./mutant.ts";

const SERVER = ["test/unit/server/new-keys.property.test.ts"] as const;
const APP = ["test/unit/app/new-keys.test.ts"] as const;
const CLIENT = ["test/unit/client/placeholder-keys.test.ts"] as const;
const RULE = "src/oracle/rules/new-keys.ts";

const RESERVING = ["test/unit/app/reservations.test.ts"] as const;
const RESERVATIONS = "src/app/replica/reservations.ts";
const KEY_RULES = "src/server/requests/key-rules.ts";

const RESERVATION_BUGS: Readonly<Record<string, Edit>> = {
  "the state forgets a command's key": {
    file: "src/machine/apply.ts",
    find: "reserved.set(key, RESERVED);",
    replace: ";",
  },
  "a host's log has none": {
    file: "src/app/embedded/start.ts",
    find: "logStatus, reservers,",
    replace: "logStatus,",
  },
  "a command in flight has none": { file: RESERVATIONS, find: "expected.add(key);", replace: ";" },
  "a waiting request follows the first command": {
    file: RESERVATIONS,
    find: "this.#onReserve?.();",
    replace: ";",
  },
  "a failed command has one": {
    file: RESERVATIONS,
    find: 'if (result.type === "failed") continue;',
    replace: "",
  },
  "a stored claim is refused": {
    file: KEY_RULES,
    find: "claim !== undefined &&",
    replace: "false &&",
  },
};

export const NEW_KEY_MUTANTS: readonly Mutant[] = [
  ...Object.entries(RESERVATION_BUGS).map(
    ([name, edit]): Mutant => ({ name: `reservations: ${name}`, edits: [edit], tests: RESERVING }),
  ),
  {
    name: "new keys: a key with an invisible character is created",
    breaks: ["sequences"],
    edits: [{ file: RULE, find: "if (!isPlainKey(key))", replace: "if (false)" }],
    tests: SERVER,
  },
  {
    name: "new keys: the plain form of a stored key is created",
    breaks: ["sequences"],
    edits: [{ file: RULE, find: "keys.findLookAlike(key)", replace: "undefined" }],
    tests: SERVER,
  },
  {
    name: "new keys: a refusal does not wait for a creation in flight",
    edits: [
      {
        file: "src/server/requests/commands.ts",
        find: "this.#queues.get(subject)))",
        replace: "0))",
      },
    ],
    tests: SERVER,
  },
  {
    name: "new keys: a refusal overtakes the requests that wait for their batch",
    edits: [{ file: KEY_RULES, find: "    flush();\n", replace: "" }],
    tests: SERVER,
  },
  {
    name: "new keys: a refusal names a key that the user may not read",
    breaks: ["rights"],
    edits: [{ file: KEY_RULES, find: "(isHidden ?", replace: "(false ?" }],
    tests: SERVER,
  },
  {
    name: "new keys: the replay of inputs refuses a key",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/machine/numbers.ts",
        find: "if (!isReplay) {\n      this.#checkNewKey",
        replace: "{\n      this.#checkNewKey",
      },
    ],
    tests: APP,
  },
  {
    name: "new keys: a command's refusal stands although its key was created first",
    edits: [
      {
        file: "src/machine/numbers.ts",
        find: "this.refusedKeys.push(key);\n    throw",
        replace: "throw",
      },
    ],
    tests: APP,
  },
  {
    name: "new keys: a compound entry is refused while its key is being created",
    edits: [
      {
        file: "src/oracle/rules/machine.ts",
        find: "this.#initialising.add(command);",
        replace: "",
      },
    ],
    tests: APP,
  },
  {
    name: "new keys: a follower refuses a compound entry from its stale state",
    edits: [
      {
        file: "src/envelope/channel.ts",
        find: "      await this.#log.barrier();\n",
        replace: "",
      },
    ],
    tests: APP,
  },
  {
    name: "new keys: the client creates a key with a placeholder",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/sequences/first-values.ts",
        find: "(first !== undefined || hasPlaceholder(key)) && !this.#known",
        replace: "first !== undefined && !this.#known",
      },
    ],
    tests: CLIENT,
  },
];
