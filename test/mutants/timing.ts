/** Deliberate bugs in the timeouts, retries and holds outside the replicated log. */
import type { Mutant } from "./mutant.ts";

const CLIENT = ["test/unit/client/leader-watch.test.ts"] as const;
const CONNECTIONS = ["test/process/lib/grpc/slow-connections.test.ts"] as const;
const ETCD_ELECTION = ["test/unit/backends/stores/etcd-election.test.ts"] as const;
const ETCD_MEMBERS = ["test/unit/backends/stores/etcd-members.test.ts"] as const;
const HOST_LOG = ["test/unit/backends/host-log/operations.test.ts"] as const;
const LOOKUPS = ["test/unit/lib/net/lookup.test.ts"] as const;
const OVERDUE = ["test/unit/lib/net/overdue.test.ts"] as const;
const SILENT_NODES = ["test/sim/app/silent-nodes.test.ts"] as const;
const SLOW_STEPS = ["test/sim/app/slow-steps.test.ts"] as const;

export const TIMING_MUTANTS: readonly Mutant[] = [
  {
    name: "timing: each callback sends a separate sequence request",
    edits: [
      {
        file: "src/client/sequences/queue.ts",
        find: "this.#parts.context.timers.soon(",
        replace: "process.nextTick(",
      },
    ],
    tests: ["test/unit/client/shared-blocks.test.ts"],
  },
  {
    name: "timing: the attempts for a block do not grow",
    edits: [{ file: "src/client/routing/calls.ts", find: "deadlineMs - leftMs", replace: "0" }],
    tests: CLIENT,
  },
  {
    name: "timing: the attempts for a timestamp do not grow",
    edits: [
      {
        file: "src/client/timestamp-queue.ts",
        find: "timers.now() - search.startedAt",
        replace: "0",
      },
    ],
    tests: CLIENT,
  },
  {
    name: "timing: the attempts of connect do not grow",
    edits: [
      {
        file: "src/client/app/nodes.ts",
        find: "lengthen(this.#context, ageMs)",
        replace: "this.#context",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: every request probes its node's role",
    edits: [
      { file: "src/client/routing/node-roles.ts", find: "age < AGES.refresh", replace: "false" },
    ],
    tests: SILENT_NODES,
  },
  {
    name: "timing: an old role is never discarded",
    edits: [
      { file: "src/client/routing/node-roles.ts", find: "age >= AGES.discard", replace: "false" },
    ],
    tests: SILENT_NODES,
  },
  {
    name: "timing: a window is extended only for the oldest request",
    edits: [
      {
        file: "src/server/leader/window.ts",
        find: "Math.max(askedMs, this.#wantedMs)",
        replace: "askedMs",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: a request awaits the archives' check in the log",
    breaks: ["sequences"],
    edits: [
      { file: "src/server/requests/batcher.ts", find: "if (this.#isHeld) return;", replace: "" },
    ],
    tests: ["test/unit/app/archive/outdated.test.ts"],
  },
  {
    name: "timing: an archiver abandons a slow barrier",
    edits: [
      {
        file: "src/app/archive/writing/barrier.ts",
        find: "deadlineMs: SLOW_BARRIER_MS",
        replace: "deadlineMs: BARRIER_MS",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: each step of an archiver begins a new barrier",
    edits: [
      {
        file: "src/app/archive/writing/run.ts",
        find: "this.#confirming ??=",
        replace: "this.#confirming =",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: a hold begins at the conflict instead of the retry",
    edits: [
      {
        file: "src/app/leader/rounds.ts",
        find: "this.#hasConflict = true;",
        replace: "this.#holdUntil = this.#parts.timers.now() + HOLD_MS;",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: a round gives up behind a backlog",
    edits: [
      {
        file: "src/app/leader/appender.ts",
        find: 'if (outcome.reason === "disk-low") {',
        replace:
          'if (++retries > RETRY.count) return { status: "lost" }; if (outcome.reason === "disk-low") {',
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: calls are resent during their transfer",
    edits: [
      {
        file: "src/app/calls/resend-timer.ts",
        find: "bytesInFlight / BYTES_PER_MS.first",
        replace: "0",
      },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: a resend does not lengthen the expected transfer",
    edits: [
      { file: "src/app/calls/resend-timer.ts", find: "2 * Math.floor(transferMs)", replace: "0" },
    ],
    tests: SLOW_STEPS,
  },
  {
    name: "timing: the calls of one iteration share no batch",
    edits: [{ file: "src/app/calls/calls.ts", find: "this.size > 1", replace: "false" }],
    tests: ["test/unit/app/call-batches.test.ts"],
  },
  {
    name: "timing: a frame waits for all of the preallocation",
    edits: [
      {
        file: "src/lib/disk/spare-segment.ts",
        find: "this.#awaitedBytes = bytesMin;",
        replace: "",
      },
    ],
    tests: ["test/sim/lib/disk/journal-growth.property.test.ts"],
  },
  {
    name: "timing: each caller begins its own lookup",
    edits: [
      {
        file: "src/lib/net/lookup.ts",
        find: "this.#pending.get(name) ?? this.#begin(name)",
        replace: "this.#begin(name)",
      },
    ],
    tests: LOOKUPS,
  },
  {
    name: "timing: names that time out do not take turns",
    edits: [{ file: "src/lib/net/lookup.ts", find: "this.#timedOut.add(name);", replace: "" }],
    tests: LOOKUPS,
  },
  {
    name: "timing: an overdue connection attempt gets no more time",
    edits: [{ file: "src/lib/net/overdue.ts", find: "OVERDUE_FACTOR * timeoutMs", replace: "0" }],
    tests: OVERDUE,
  },
  {
    name: "timing: a newer overdue attempt replaces one that is as far",
    edits: [
      {
        file: "src/lib/net/overdue.ts",
        find: "STEPS.indexOf(step) >=",
        replace: "STEPS.indexOf(step) >",
      },
    ],
    tests: OVERDUE,
  },
  {
    name: "timing: a client cancels its overdue connection attempt",
    edits: [
      {
        file: "src/lib/grpc/channel.ts",
        find: "this.#overdue.offer(this.#attempt)",
        replace: "this.#attempt.cancel()",
      },
    ],
    tests: CONNECTIONS,
  },
  {
    name: "timing: a slow address is abandoned for the next one",
    edits: [
      {
        file: "src/lib/net/addresses.ts",
        find: "const socket = new Socket()",
        replace:
          'for (const slow of connecting) slow.destroy(new Error("slow")); const socket = new Socket()',
      },
    ],
    tests: CONNECTIONS,
  },
  {
    name: "timing: a store's late response does not count",
    edits: [
      {
        file: "src/backends/stores/shared/resend.ts",
        find: "send(Math.max(leftMs, nextCopyMs))",
        replace: "send(nextCopyMs)",
      },
    ],
    tests: ETCD_MEMBERS,
  },
  {
    name: "timing: copies do not wait longer after a slow commit",
    edits: [
      {
        file: "src/backends/stores/shared/resend.ts",
        find: "this.#answeredMs = afterMs;",
        replace: "",
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "timing: a slow login to etcd is abandoned",
    edits: [
      {
        file: "src/backends/stores/etcd/members.ts",
        find: "LOGIN_MS = 10_000",
        replace: "LOGIN_MS = 1_000",
      },
    ],
    tests: ETCD_MEMBERS,
  },
  {
    name: "timing: a slow read of etcd's head is abandoned",
    edits: [
      {
        file: "src/backends/stores/etcd/history.ts",
        find: "timeoutMs: 5_000, retryMs",
        replace: "timeoutMs: 2_000, retryMs",
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "timing: a slow page of etcd's keys is abandoned",
    edits: [
      {
        file: "src/backends/stores/etcd/contents.ts",
        find: "timeoutMs: 60_000",
        replace: "timeoutMs: 15_000",
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "timing: a host tries only once to record a loss",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/lost-tail.ts",
        find: "timers.now() >= endsAt",
        replace: "true",
      },
    ],
    tests: HOST_LOG,
  },
  {
    name: "timing: an idle host does not check the tail",
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "now - this.#tailCheckedAt < TAIL_CHECK_MS",
        replace: "true",
      },
    ],
    tests: HOST_LOG,
  },
  {
    name: "timing: a replacement does not wait for a lagging voter",
    edits: [
      {
        file: "src/cli/admin/voter-check.ts",
        find: "Math.min(CATCH_UP_MS, cluster.timeoutMs)",
        replace: "0",
      },
    ],
    tests: ["test/unit/cli/admin.test.ts"],
  },
];
