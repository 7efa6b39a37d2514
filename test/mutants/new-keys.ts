/** Deliberate bugs in the rule for new sequence keys. */
import type { Mutant } from "./mutant.ts";

const SERVER = ["test/unit/server/new-keys.property.test.ts"] as const;
const APP = ["test/unit/app/new-keys.test.ts"] as const;
const CLIENT = ["test/unit/client/placeholder-keys.test.ts"] as const;
const RULE = "src/oracle/rules/new-keys.ts";

export const NEW_KEY_MUTANTS: readonly Mutant[] = [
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
    edits: [{ file: "src/server/requests/new-keys.ts", find: "    flush();\n", replace: "" }],
    tests: SERVER,
  },
  {
    name: "new keys: a refusal names a key that the user may not read",
    breaks: ["rights"],
    edits: [{ file: "src/server/requests/new-keys.ts", find: "(isHidden ?", replace: "(false ?" }],
    tests: SERVER,
  },
  {
    name: "new keys: the replay of inputs refuses a key",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/machine/numbers.ts",
        find: "if (!this.#isReplay) this.#checkNewKey",
        replace: "this.#checkNewKey",
      },
    ],
    tests: APP,
  },
  {
    name: "new keys: a command's refusal stands although its key was created first",
    edits: [{ file: "src/machine/numbers.ts", find: "this.refusedKeys.push(key);", replace: "" }],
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
