/** Deliberate bugs in exclusive leases, on the leader and in the client. */
import type { Mutant } from "./mutant.ts";

const COMPETITION = ["test/sim/client/lease-competition.test.ts"] as const;
const CASES = ["test/sim/client/exclusive-leases.test.ts"] as const;
const NESTING = ["test/sim/client/lease-nesting.property.test.ts"] as const;
const LOST = ["test/unit/server/lost-leases.property.test.ts"] as const;
const SERVER = "src/server/requests/leases.ts";

export const LEASE_MUTANTS: readonly Mutant[] = [
  {
    name: "exclusive lease: withLease takes over by default",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/with-lease.ts",
        find: '"wait-while-served" : "wait"',
        replace: '"take-over" : "take-over"',
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: acquireLease shares a holder epoch by default",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/oracle-client.ts",
        find: "if (options.holderEpoch === undefined) {",
        replace: "if (false) {",
      },
      {
        file: "src/client/oracle-client.ts",
        find: '"holderEpoch", options.holderEpoch)',
        replace: '"holderEpoch", options.holderEpoch ?? 0n)',
      },
    ],
    tests: CASES,
  },
  {
    name: "exclusive lease: a default call waits through an outage",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/with-lease.ts",
        find: '"wait-while-served" : "wait"',
        replace: '"wait" : "wait"',
      },
    ],
    tests: CASES,
  },
  {
    name: "exclusive lease: a failed caller's lease keeps its client out",
    breaks: ["exclusive-leases"],
    edits: [{ file: "src/client/exclusive-lease.ts", find: "this.#abandon();", replace: "" }],
    tests: CASES,
  },
  {
    name: "exclusive lease: a nested call through another client waits",
    breaks: ["exclusive-leases"],
    edits: [
      { file: "src/client/exclusive-lease.ts", find: "this.#refuseIfNested(answer);", replace: "" },
    ],
    tests: NESTING,
  },
  {
    name: "exclusive lease: a finished function still encloses calls",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/with-lease.ts",
        find: "isHeld: () => keeper.isHeld()",
        replace: "isHeld: () => true",
      },
    ],
    tests: NESTING,
  },
  {
    name: "exclusive lease: a repeated grant counts as new",
    breaks: ["exclusive-leases"],
    edits: [{ file: SERVER, find: "created: !isRepeated", replace: "created: true" }],
    tests: ["test/unit/server/lease-work.test.ts"],
  },
  {
    name: "exclusive lease: callers share a spare epoch",
    breaks: ["exclusive-leases"],
    edits: [{ file: "src/client/exclusive-lease.ts", find: "spare.next++", replace: "spare.next" }],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: spare epochs were never issued",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/exclusive-lease.ts",
        find: "return spare.next++",
        replace: "return 2n ** 40n + spare.next++",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: superseded leases are ignored",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: SERVER,
        find: " ?? superseded.find((lease) => !isExpired({ clock }, lease));",
        replace: ";",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: renewals are not queued",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: SERVER,
        find: "if (known === undefined) return work(leadership, undefined);",
        replace: "return work(leadership, known);",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: assertHeld passes after the release",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/with-lease.ts",
        find: "this.#lost ??= new OracleError(",
        replace: "void new OracleError(",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: a repeated grant is treated as new",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/exclusive-lease.ts",
        find: "const renewed = await client.renewLease(id, this.#limits());",
        replace: "const renewed = grant;",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: a newcomer overtakes the waiters",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: SERVER,
        find: "other ?? this.#queues.findReservation(visit, clock)",
        replace: "other",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: a vanished waiter blocks the queue",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/server/requests/lease-queues.ts",
        find: "visit.isWaiting ? PRESENT_MS : 0",
        replace: "ABSENT_MS",
      },
    ],
    tests: CASES,
  },
  {
    name: "exclusive lease: a short job releases immediately",
    breaks: ["exclusive-leases"],
    edits: [{ file: "src/client/with-lease.ts", find: "releaseAt += holdAtLeastMs;", replace: "" }],
    tests: CASES,
  },
  {
    name: "exclusive lease: closing does not wait for the release",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/lease-shutdown.ts",
        find: "if (this.#users.size === 0) return disconnect();",
        replace: "return disconnect();",
      },
    ],
    tests: CASES,
  },
  {
    name: "exclusive lease: a grant after a failed call counts as fresh",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/client/exclusive-lease.ts",
        find: "isFirst && !hasWaited",
        replace: "!hasWaited",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: renewals queue by ID instead of by name",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: SERVER,
        find: "this.#inTurn(known.holder,",
        replace: "this.#parts.commands.inTurn(String(id),",
      },
    ],
    tests: COMPETITION,
  },
  {
    name: "exclusive lease: one is granted while a lease that a restore has lost may be held",
    breaks: ["exclusive-leases"],
    edits: [{ file: SERVER, find: "hold ?? active ??", replace: "active ??" }],
    tests: LOST,
  },
  {
    name: "exclusive lease: a repeated import keeps the earlier end of the lost leases",
    breaks: ["exclusive-leases"],
    edits: [
      {
        file: "src/oracle/rules/import.ts",
        find: "ours.holderEpoch > theirs.holderEpoch ?",
        replace: "true ?",
      },
    ],
    tests: LOST,
  },
];
