/** Deliberate bugs that let one caller stop the others. */
import type { Mutant } from "./mutant.ts";

const TURNS = ["test/sim/app/turns.test.ts"] as const;
const LIMITS = ["test/unit/app/remote/time-limits.test.ts"] as const;

const CODE = "src/app/calls/request-code.ts";

export const TURN_MUTANTS: readonly Mutant[] = [
  {
    name: "turns: a session stays first until its calls have run",
    breaks: ["turns"],
    edits: [
      { file: "src/app/leader/proposer.ts", find: "this.#queue.endTurn(first);", replace: "" },
    ],
    tests: TURNS,
  },
  {
    name: "turns: a burst of queries stays first",
    breaks: ["turns"],
    edits: [{ file: CODE, find: "this.#jobs.endTurn(first);", replace: "" }],
    tests: TURNS,
  },
  {
    name: "turns: each attempt to open a session joins the end of the queue",
    breaks: ["turns"],
    edits: [{ file: "src/app/remote/openings.ts", find: "this.#keep(owner, id);", replace: "" }],
    tests: TURNS,
  },
  {
    name: "turns: a retried query joins the end of the queue",
    breaks: ["turns"],
    edits: [
      {
        file: "src/app/calls/request-queue.ts",
        find: "this.#turns.advance(request.caller, place.caller);",
        replace: "",
      },
    ],
    tests: TURNS,
  },
  {
    name: "turns: a queued call counts as sent to an earlier leader",
    breaks: ["turns"],
    edits: [
      {
        file: "src/app/leader/offer-queue.ts",
        find: "offer.isResent && !isKnown",
        replace: "offer.isResent",
      },
    ],
    tests: TURNS,
  },
  {
    name: "turns: a busy leader runs an exposed command without a time limit",
    breaks: ["turns"],
    edits: [
      { file: "src/app/leader/rounds.ts", find: "isSuspect || isRemote", replace: "isSuspect" },
    ],
    tests: LIMITS,
  },
  {
    name: "turns: a query has no time limit",
    breaks: ["turns"],
    edits: [{ file: CODE, find: "ms: first.limitMs", replace: "ms: 600_000" }],
    tests: LIMITS,
  },
];
