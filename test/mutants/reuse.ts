/** Deliberate bugs in the reuse of confirmations, and in the wait that makes it safe. */
import type { Mutant } from "./mutant.ts";

const GATE = "src/server/leader/gate.ts";
const REUSE = "src/server/leader/confirmation-reuse.ts";
const WAIT = "const waitMs = findTakeOverWaitMs(this.#options.driver);";
const ORDER = ["test/unit/server/monotonic.property.test.ts"] as const;

export const REUSE_MUTANTS: readonly Mutant[] = [
  {
    name: "reuse: a new leader does not wait",
    breaks: ["timestamps"],
    edits: [{ file: GATE, find: WAIT, replace: "const waitMs = 0;" }],
    tests: ORDER,
  },
  {
    name: "reuse: the wait is counted from the announcement",
    breaks: ["timestamps"],
    edits: [
      {
        file: GATE,
        find: WAIT,
        replace:
          "const waitMs = Math.max(0, announced.since + findTakeOverWaitMs(this.#options.driver) - this.#timers.now());",
      },
    ],
    tests: ORDER,
  },
  {
    name: "reuse: the time is counted from the end of a confirmation",
    breaks: ["timestamps"],
    edits: [
      { file: REUSE, find: "this.#began = began;", replace: "this.#began = this.#readClocks();" },
    ],
    tests: ORDER,
  },
  {
    name: "reuse: the stored time is lowered before the wait",
    breaks: ["timestamps"],
    edits: [{ file: GATE, find: WAIT, replace: `${WAIT} this.#startReuse(announced);` }],
    tests: ORDER,
  },
  {
    name: "reuse: a confirmation is reused before the time is durable",
    breaks: ["timestamps"],
    edits: [
      {
        file: REUSE,
        find: 'this.#phase.type === "stored" ? this.#parts.reuseMs : 0',
        replace: "this.#parts.reuseMs",
      },
    ],
    tests: ORDER,
  },
  {
    name: "reuse: the margin for the rates of the clocks is halved",
    breaks: ["timestamps"],
    edits: [{ file: REUSE, find: "REUSED_SHARE = 0.8;", replace: "REUSED_SHARE = 0.9;" }],
    tests: ORDER,
  },
  {
    name: "reuse: reads reuse a confirmation",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/requests/serving.ts",
        find: "this.#gate.confirmed({ view: true }));\n    if (leadership !== undefined",
        replace:
          "this.reuse?.effectiveMs ? this.#gate.confirmedRecently() : this.#gate.confirmed({ view: true }));\n    if (leadership !== undefined",
      },
    ],
    tests: ORDER,
  },
  {
    name: "reuse: a held request takes numbers after its caller has given up",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/server/requests/held-requests.ts",
        find: "request.isAwaited === false",
        replace: "false",
      },
    ],
    tests: ["test/unit/server/confirmation-reuse.test.ts"],
  },
];
