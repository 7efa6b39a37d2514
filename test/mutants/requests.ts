/** Deliberate bugs in deadlines, leader hints, and the validation of requests. */
import type { Mutant } from "./mutant.ts";

const MODEL = ["test/unit/client/model.property.test.ts"] as const;
const SEARCH = ["test/unit/client/search.test.ts"] as const;

export const REQUEST_MUTANTS: readonly Mutant[] = [
  {
    name: "requests: INTERNAL is treated as a definite failure",
    breaks: ["one-block"],
    edits: [
      {
        file: "src/client/routing/verdict.ts",
        find: "case Status.INVALID_ARGUMENT:",
        replace: 'case Status.INTERNAL: return "TSO_SERVER_ERROR";\ncase Status.INVALID_ARGUMENT:',
      },
    ],
    tests: SEARCH,
  },
  {
    name: "requests: deadlines fire 400 ms late",
    breaks: ["deadlines"],
    edits: [
      {
        file: "src/client/deadline-timer.ts",
        find: "this.#timers.after(delayMs,",
        replace: "this.#timers.after(delayMs + 400,",
      },
    ],
    tests: MODEL,
  },
  {
    name: "requests: an attempt is not cancelled",
    breaks: ["deadlines"],
    edits: [
      { file: "src/client/routing/attempt.ts", find: "this.#cancel?.(connection);", replace: "" },
    ],
    tests: MODEL,
  },
  {
    name: "requests: an http:// hint is followed while TLS is on",
    breaks: ["hints"],
    edits: [
      {
        file: "src/client/routing/search.ts",
        find: 'scheme !== undefined && (scheme === "https") !== secure',
        replace: 'scheme === "https" && !secure',
      },
    ],
    tests: SEARCH,
  },
  {
    name: "requests: the number of hints in a search is unlimited",
    breaks: ["hints"],
    edits: [{ file: "src/client/routing/search.ts", find: "this.#redirects += 1;", replace: "" }],
    tests: SEARCH,
  },
  {
    name: "requests: invalid UTF-8 is accepted",
    breaks: ["bad-requests"],
    edits: [
      { file: "src/lib/base/encoding/bytes.ts", find: "fatal: true", replace: "fatal: false" },
    ],
    tests: ["test/process/server/rows.test.ts"],
  },
  {
    name: "requests: the server's queue has no bound",
    breaks: ["bad-requests"],
    edits: [
      {
        file: "src/server/requests/pending-requests.ts",
        find: "this.#count < this.#max",
        replace: "true",
      },
    ],
    tests: ["test/unit/server/requests.test.ts"],
  },
  {
    name: "requests: abandoned timestamps go to later callers",
    breaks: ["fresh-timestamps"],
    edits: [
      {
        file: "src/client/timestamp-queue.ts",
        find: "for (const waiter of this.#batch) {\n      if (!waiter.isSettled) {",
        replace:
          "for (const waiter of [...this.#batch, ...this.#waiting]) {\nif (waiter.isSettled) continue;\nif (next + BigInt(waiter.count - 1) > this.#last) break;\n{",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "requests: the claims of a shared block assume equal counts",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/sequences/shared-blocks.ts",
        find: "{ skip, count }));\n        skip += count;",
        replace: "{ skip: skip * count, count }));\n        skip += 1;",
      },
    ],
    tests: ["test/sim/client/failover-client.property.test.ts"],
  },
  {
    name: "requests: a session's request may declare itself done",
    edits: [
      {
        file: "src/server/rpc/claim-seq.ts",
        find: "if (done >= serial)",
        replace: "if (done > serial)",
      },
    ],
    tests: ["test/unit/server/claim-seq.test.ts"],
  },
];
