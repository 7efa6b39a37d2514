/** Deliberate bugs in concurrent consumers, and in the wait for the archive. */
import type { Mutant } from "./mutant.ts";

const LANES = "src/app/consumers/lanes.ts";
const DELIVERY = "src/app/consumers/delivery.ts";
const KEEPER = "src/app/archive/writing/keeper.ts";

function lanes(name: string, file: string, find: string, replace: string): Mutant {
  const tests = ["test/sim/app/consumers.property.test.ts"] as const;
  return { name: `lanes: ${name}`, breaks: ["consumers"], edits: [{ file, find, replace }], tests };
}

function waits(name: string, file: string, find: string, replace: string): Mutant {
  const tests = ["test/unit/app/archive/waits.property.test.ts"] as const;
  return { name: `waits: ${name}`, breaks: ["archived"], edits: [{ file, find, replace }], tests };
}

export const LANE_MUTANTS: readonly Mutant[] = [
  lanes("keys are ignored", LANES, "if (previous === undefined) this", "if (true) this"),
  lanes(
    "a key is forgotten while its changes wait",
    LANES,
    "else if (change.key !== undefined)",
    "if (change.key !== undefined)",
  ),
  lanes(
    "the key undefined is not ordered",
    LANES,
    "const parts =",
    "if (key === undefined) return key as never; const parts =",
  ),
  lanes("the concurrency is exceeded", LANES, "while (this.#running <", "while (this.#running <="),
  lanes(
    "a failed change is skipped",
    LANES,
    "? this.#enqueue(change) :",
    "? this.#finish(change) :",
  ),
  lanes(
    "the cursor passes an unfinished change",
    LANES,
    "let passed: PendingChange | undefined;",
    "let passed: PendingChange | undefined = change;",
  ),
  lanes("an item without a handler moves the cursor", LANES, "last === undefined)", "true)"),
  lanes("a stuck key stops the others", DELIVERY, "size: isSerial ?", "size: true ?"),
  lanes(
    "a rebuild overtakes earlier changes",
    DELIVERY,
    "await lanes.drain();\n        if (lanes.signal.aborted)",
    "if (lanes.signal.aborted)",
  ),
  lanes(
    "a failure of orderBy repeats finished changes",
    DELIVERY,
    "await lanes.drain();\n      throw",
    "throw",
  ),
  waits(
    "an earlier step counts",
    KEEPER,
    "this.#steps.durable > begun",
    "this.#steps.durable >= begun",
  ),
  waits(
    "a step counts when it begins",
    KEEPER,
    "const step = ++this.#steps.begun;",
    "const step = ++this.#steps.begun; this.#steps.durable = step;",
  ),
  waits(
    "a step that is behind counts",
    KEEPER,
    'if (result.status === "current") {',
    'this.#steps.durable = step; if (result.status === "current") {',
  ),
  waits(
    "a consumer waits only once",
    DELIVERY,
    "this.#archivedThrough = position;",
    "this.#archivedThrough = Infinity;",
  ),
  {
    ...waits("a rebuild does not wait", DELIVERY, "await this.#waitForArchive(this.#limits);", ""),
    tests: ["test/unit/app/archive/waits.test.ts"],
  },
];
