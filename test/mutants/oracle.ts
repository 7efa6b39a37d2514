/** Deliberate bugs in timestamps, sequences, leases and fencing, on servers and in the client. */
import type { Edit, Mutant } from "./mutant.ts";

const RULES = "src/oracle/rules/";
const CLIENT = "src/client/";
const TAKE_OVER = {
  file: "src/oracle/drivers/rust/migration.ts",
  tests: ["test/sim/oracle/migrate-rust-directory.test.ts"],
} as const;

/** Responds before the commit has returned. */
export const ANSWERED_EARLY: Edit = {
  file: "src/oracle/drivers/store.ts",
  find: "    const mustCommit = ",
  replace: `    for (const answer of answers) answer();
    const mustCommit = `,
};

export const ORACLE_MUTANTS: readonly Mutant[] = [
  {
    name: "allocator: an exhausted millisecond restarts at its first logical value",
    breaks: ["timestamps"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: "window.nextPhysicalMs = end === GRANT_COUNT_MAX ? physicalMs + 1 : physicalMs;",
        replace: "window.nextPhysicalMs = physicalMs;",
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "allocator: a grant overflows the 18 logical bits by one",
    breaks: ["timestamps"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: "if (logicalStart + count > GRANT_COUNT_MAX) {",
        replace: "if (logicalStart + count > GRANT_COUNT_MAX + 1) {",
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "allocator: grants follow the clock backwards",
    breaks: ["timestamps"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: "if (now > physicalMs) {",
        replace: "if (now !== physicalMs) {",
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "allocator: the window is checked against the previous grant instead of the new one",
    breaks: ["timestamps"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: "if (physicalMs > window.highWater) return",
        replace: "if (window.nextPhysicalMs > window.highWater) return",
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "allocator: a safe point follows the clock, and the next grant does not",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: `      window.nextPhysicalMs = reachable;
      window.nextLogical = 0;
    }
    return Math.max(0, Math.min(window.highWater - aheadMs - 1, window.nextPhysicalMs - 1));`,
        replace: `      return Math.max(0, Math.min(window.highWater - aheadMs - 1, reachable - 1));
    }
    return Math.max(0, Math.min(window.highWater - aheadMs - 1, window.nextPhysicalMs - 1));`,
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "window: it is raised before its extension is durable",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/server/leader/window.ts",
        find: `const submitted = await driver.submit({
      type: "advance"`,
        replace: `this.#allocator.extend(epoch, atLeast);
    const submitted = await driver.submit({
      type: "advance"`,
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "window: an extension with an unknown outcome counts as durable",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/server/leader/window.ts",
        find: `const answer = notApplied(submitted, "persist: ");`,
        replace: `if (submitted.type === "unknown") this.#allocator.extend(epoch, atLeast);
    const answer = notApplied(submitted, "persist: ");`,
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "sequence: a block begins with the last value of the one before",
    breaks: ["sequences"],
    edits: [
      {
        file: `${RULES}sequence.ts`,
        find: "next: next + BigInt(count) });",
        replace: "next: next + BigInt(count) - 1n });",
      },
    ],
    tests: ["test/unit/oracle/sequence.test.ts"],
  },
  {
    name: "sequence: all groups of a command start from the same counter",
    breaks: ["sequences"],
    edits: [
      {
        file: `${RULES}state.ts`,
        find: "return this.#sequences.get(key)?.state ?? this.#base.sequence(key);",
        replace: "return this.#base.sequence(key) ?? this.#sequences.get(key)?.state;",
      },
    ],
    tests: ["test/unit/oracle/sequence.test.ts"],
  },
  {
    name: "sequence: a group is refused after its first keys were advanced",
    breaks: ["atomic-batch"],
    edits: [
      {
        file: "src/oracle/rules/sequence.ts",
        find: `  const refusal = validateState(draft, limits, group);
  if (refusal !== undefined) return { type: "refused", refusal };
  const starts = group.map(({ key, count }) => {
    const { first, next } = draft.sequence(key) ?? { first: 0n, next: 0n };
    draft.change({ type: "sequence", key, first, next: next + BigInt(count) });
    return next;
  });`,
        replace: `  const starts: bigint[] = [];
  for (const { key, count } of group) {
    const full = validateState(draft, limits, [{ key, count }]);
    if (full !== undefined) return { type: "refused", refusal: full };
    const { first, next } = draft.sequence(key) ?? { first: 0n, next: 0n };
    draft.change({ type: "sequence", key, first, next: next + BigInt(count) });
    starts.push(next);
  }`,
      },
    ],
    tests: ["test/unit/oracle/sequence.test.ts"],
  },
  {
    name: "sequence: its first value can be moved up after grants, which leaves a gap",
    breaks: ["sequences"],
    edits: [
      {
        file: `${RULES}sequence.ts`,
        find: "if (sequence !== undefined && sequence.next !== sequence.first)",
        replace:
          "if (sequence !== undefined && sequence.next !== sequence.first && first < sequence.next)",
      },
    ],
    tests: ["test/unit/oracle/sequence.test.ts"],
  },
  {
    name: "sequence: a server resubmits a command whose outcome is unknown",
    breaks: ["sequences", "one-block"],
    edits: [
      {
        file: "src/server/requests/batcher.ts",
        find: "    const submitted = await this.#parts.driver.submit(command);",
        replace: `    let submitted = await this.#parts.driver.submit(command);
    if (submitted.type === "unknown") submitted = await this.#parts.driver.submit(command);`,
      },
    ],
    tests: ["test/unit/server/requests.test.ts"],
  },
  {
    name: "sequence: grants continue from memory after the response to a commit was lost",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/oracle/drivers/store.ts",
        find: "this.#opened = undefined; // the contents of the store are unknown now",
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/drivers/store-driver.test.ts"],
  },
  {
    name: "sequence: a command is answered before its commit has returned",
    breaks: ["sequences", "durability"],
    edits: [ANSWERED_EARLY],
    tests: ["test/unit/oracle/drivers/store-driver.test.ts"],
  },
  {
    name: "sequence: a client retries a request that received no response",
    breaks: ["one-block"],
    edits: [
      {
        file: `${CLIENT}routing/verdict.ts`,
        find: `getSeq: "once",`,
        replace: `getSeq: "repeatable",`,
      },
    ],
    tests: ["test/unit/client/scenarios.test.ts"],
  },
  {
    name: "lease: an expired lease can be renewed while it is still stored",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: `  if (isExpired(draft, lease)) {
    return refused({ reason: "lease-expired", id, expiresAtMs: lease.expiresAtMs });
  }
`,
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: an acquire returns the holder's expired lease",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: "const active = last !== undefined && !isExpired(draft, last) ? last : undefined;",
        replace: "const active = last;",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a lease expires 1 ms late",
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: "return state.clock >= lease.expiresAtMs;",
        replace: "return state.clock > lease.expiresAtMs;",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: the stored clock moves backwards, which revives an expired lease",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}machine.ts`,
        find: "if (now > draft.clock) draft.change(",
        replace: "if (now !== draft.clock) draft.change(",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a superseded lease can be renewed",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: `  if (lease.supersededBy !== undefined) {
    return refused({ reason: "lease-superseded", id, by: lease.supersededBy });
  }
`,
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a superseded lease is dropped before it expires",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: `draft.change({ type: "lease", lease: { ...active, supersededBy: holderEpoch } });`,
        replace: `draft.change({ type: "lease-dropped", id: active.id });`,
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: the frontier ignores superseded leases",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: `${RULES}lease-index.ts`,
        find: "this.#byBound.set(lease, true);",
        replace: "if (lease.supersededBy === undefined) this.#byBound.set(lease, true);",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a renewal computes the bound from the clock alone",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: "const bound = Math.max(draft.highWater, draft.clock + lease.ttlMs);",
        replace: "const bound = draft.clock + lease.ttlMs;",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a renewal promises a bound above the durable high water",
    breaks: ["one-lease"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: `  if (bound > draft.highWater) draft.change({ type: "high-water", highWater: bound });\n`,
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a new lease reuses the high water as its ID",
    breaks: ["one-lease", "fencing-tokens"],
    edits: [
      {
        file: `${RULES}lease.ts`,
        find: "Math.max(draft.highWater + 1, draft.clock + ttlMs)",
        replace: "Math.max(draft.highWater, draft.clock + ttlMs)",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: the holder measures the time to live from the response",
    breaks: ["lease-expiry"],
    edits: [
      {
        file: `${CLIENT}with-lease.ts`,
        find: "this.#renewed = began;",
        replace: "this.#renewed = readClocks(this.#context.timers);",
      },
    ],
    tests: ["test/unit/client/with-lease.test.ts"],
  },
  {
    name: "lease: the holder omits the safety margin",
    breaks: ["lease-expiry"],
    edits: [
      {
        file: "src/client/with-lease.ts",
        find: "heldMs: ttlMs - marginMs,",
        replace: "heldMs: ttlMs,",
      },
    ],
    tests: ["test/unit/client/with-lease.test.ts"],
  },
  {
    name: "fence: a command of an epoch that has not taken over is applied",
    breaks: ["failover"],
    edits: [
      {
        file: "src/oracle/rules/machine.ts",
        find: `const isCurrent =
    command.type === "take-over" ? command.epoch >= draft.fence : command.epoch === draft.fence;`,
        replace: "const isCurrent = command.epoch >= draft.fence;",
      },
    ],
    tests: ["test/unit/oracle/machine.property.test.ts"],
  },
  {
    name: "fence: a command takes effect in another leader's entry",
    breaks: ["failover"],
    edits: [
      {
        file: "src/oracle/rules/machine.ts",
        find: "if (isCurrent && command.epoch === entryEpoch) return undefined;",
        replace: "if (isCurrent) return undefined;",
      },
    ],
    tests: ["test/unit/oracle/machine.property.test.ts"],
  },
  {
    name: "fence: the upper half of an epoch is ignored in comparisons",
    breaks: ["failover"],
    edits: [
      {
        file: "src/lib/base/epoch.ts",
        find: "return ((hi << 64n) | lo) as Epoch;",
        replace: "return lo as Epoch;",
      },
    ],
    tests: ["test/unit/lib/base/base.test.ts"],
  },
  {
    name: "fence: the window of a new leader begins with the last millisecond of the one before",
    breaks: ["timestamps", "failover"],
    edits: [
      {
        file: `${RULES}machine.ts`,
        find: "Math.max(draft.highWater + 1, draft.clock, now)",
        replace: "Math.max(draft.highWater, draft.clock, now)",
      },
    ],
    tests: ["test/unit/oracle/machine.property.test.ts"],
  },
  {
    name: "fence: a takeover does not raise it",
    isFundamental: true,
    breaks: ["failover"],
    edits: [
      {
        file: `${RULES}machine.ts`,
        find: `  draft.change({ type: "fence", fence: epoch });\n`,
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/machine.property.test.ts"],
  },
  {
    name: "fence: an extension from an earlier epoch raises the current window",
    breaks: ["failover"],
    edits: [
      {
        file: `${RULES}allocator.ts`,
        find: `if (window === undefined || window.epoch !== epoch || highWater <= window.highWater) {
      return false;
    }`,
        replace: "if (window === undefined || highWater <= window.highWater) return false;",
      },
    ],
    tests: ["test/unit/oracle/allocator.test.ts"],
  },
  {
    name: "fence: the window stays open for requests in flight after the leadership ends",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "    this.#leadership?.window.close();\n",
        replace: "",
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "fence: a leader grants from its window without confirming its leadership",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "const confirmed = await this.#options.driver.confirm(leadership.epoch, options);",
        replace: "const confirmed = leadership.epoch > 0n;",
      },
    ],
    tests: ["test/process/paxos/cluster/paused-leader.test.ts"],
  },
  {
    name: "fence: a confirmation covers requests that arrive while it is in flight",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/requests/timestamp-batcher.ts",
        find: `    const batch = this.#waiting;
    this.#waiting = [];
    const leadership = await this.#confirm(batch.length);
`,
        replace: `    const leadership = await this.#confirm(1);
    const batch = this.#waiting;
    this.#waiting = [];
`,
      },
    ],
    tests: ["test/unit/server/monotonic.property.test.ts"],
  },
  {
    name: "take-over: a write with an unknown outcome opens the first window",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: '  if (advanced.type !== "applied") return advanced;',
        replace: `  if (advanced.type === "unknown") {
    return { type: "taken-over", floor, highWater: asked.wallMs + failoverAdvanceMs, leaseClock };
  }
  if (advanced.type !== "applied") return advanced;`,
      },
    ],
    tests: ["test/unit/server/monotonic.property.test.ts"],
  },
  {
    name: "take-over: a leadership that resumes in the same epoch starts another lease clock",
    breaks: ["claims"],
    edits: [{ file: "src/server/leader/take-over.ts", find: "earlierClock ??", replace: "" }],
    tests: ["test/unit/server/lease-time.test.ts"],
  },
  {
    name: "fence: a confirmation is accepted after the leadership has ended",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "isConfirmed && this.#leadership === leadership",
        replace: "isConfirmed",
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "fence: a node serves although it lost the leadership during its takeover",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: `      if (this.#announced !== announced) return;
      if (result.type === "taken-over")`,
        replace: `      if (result.type === "taken-over")`,
      },
    ],
    tests: ["test/unit/server/serving.test.ts"],
  },
  {
    name: "fence: a takeover reads a view that lacks the writes of earlier leaders",
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: "driver.confirm(epoch, { view: true })",
        replace: "driver.confirm(epoch)",
      },
    ],
    tests: ["test/unit/server/clock-limit.test.ts"],
  },
  {
    name: "fence: one confirmation is reused for the whole epoch",
    breaks: ["failover"],
    edits: [
      {
        file: "src/oracle/drivers/store.ts",
        find: `this.#proof = undefined;
      try {`,
        replace: "try {",
      },
    ],
    tests: ["test/unit/oracle/drivers/store-driver.test.ts"],
  },
  {
    name: "fence: a fenced commit counts as successful",
    breaks: ["failover"],
    edits: [
      {
        file: "src/oracle/drivers/store.ts",
        find: `: { type: "fenced" };
    } catch`,
        replace: `: "committed";
    } catch`,
      },
    ],
    tests: ["test/unit/oracle/drivers/store-driver.test.ts"],
  },
  {
    name: "client: the timestamp ranges of callers overlap",
    breaks: ["timestamps"],
    edits: [
      {
        file: `${CLIENT}timestamp-queue.ts`,
        find: "next += waiter.count === 1 ? 1n : BigInt(waiter.count);",
        replace: "next += 1n;",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "client: a caller is served by a request that was already in flight",
    breaks: ["fresh-timestamps"],
    edits: [
      {
        file: `${CLIENT}timestamp-queue.ts`,
        find: "this.#waiting = taken === this.#waiting.length ? [] : this.#waiting.slice(taken);",
        replace: "if (taken < this.#waiting.length) this.#waiting = this.#waiting.slice(taken);",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "client: the first timestamp of a block is remembered as the highest",
    breaks: ["fresh-timestamps"],
    edits: [
      {
        file: `${CLIENT}timestamp-queue.ts`,
        find: "this.#last = next + BigInt(answer.count) - 1n;",
        replace: "this.#last = next;",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "client: a response may repeat the last timestamp",
    breaks: ["fresh-timestamps"],
    edits: [
      {
        file: "src/client/timestamp-queue.ts",
        find: "if (first <= this.#last)",
        replace: "if (first < this.#last)",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "client: a response from a deposed leader is accepted",
    breaks: ["fresh-timestamps"],
    edits: [
      {
        file: "src/client/timestamp-queue.ts",
        find: 'if (leaders.epoch !== undefined && epoch < leaders.epoch) return { type: "stale", epoch };',
        replace: "",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "claims: the dates of a batch of format 5 are ignored",
    breaks: ["claims"],
    edits: [
      {
        file: "src/oracle/rules/claims/batch-formats.ts",
        find: "return stored === 0 ? { name }",
        replace: "return stored >= 0 ? { name }",
      },
    ],
    tests: ["test/unit/oracle/claim-model.property.test.ts"],
  },
  {
    name: "claims: a non-ASCII name is not found",
    breaks: ["claims"],
    edits: [
      {
        file: "src/oracle/rules/claims/page.ts",
        find: "if (length > name.length) return isEqual(",
        replace: "if (length > name.length) return !isEqual(",
      },
    ],
    tests: ["test/unit/oracle/claim-model.property.test.ts"],
  },
  {
    name: "claims: a dropped claim is missing from an open snapshot",
    breaks: ["claims"],
    edits: [
      {
        file: "src/oracle/rules/claims/store.ts",
        find: "    this.#keep(order);\n    this.#index.delete",
        replace: "    this.#index.delete",
      },
    ],
    tests: ["test/unit/oracle/claim-model.property.test.ts"],
  },
  {
    name: "queue: a request that abandons a call in flight is reported as not applied",
    breaks: ["one-block"],
    edits: [
      {
        file: "src/client/sequences/queue.ts",
        find: "waiting.reject(call.errorOnLeaving(reason, why));",
        replace: "waiting.reject(reason);",
      },
    ],
    tests: ["test/unit/client/sessions.property.test.ts"],
  },
  {
    name: "sessions: none is evicted",
    breaks: ["aborted-calls"],
    edits: [
      {
        file: "src/server/requests/session-eviction.ts",
        find: "return sessions > this.#sessionsKept || answers",
        replace: "return sessions < 0 || answers",
      },
    ],
    tests: ["test/sim/client/aborted-calls.property.test.ts"],
  },
  {
    name: "sessions: a refused session is an error",
    breaks: ["aborted-calls"],
    edits: [
      {
        file: "src/client/sequences/sessions.ts",
        find: "if (result.isUncertain) throw result.sessionError(shown);",
        replace: "if (result.isUncertain || result.isOfSession) throw result.sessionError(shown);",
      },
    ],
    tests: ["test/sim/client/aborted-calls.property.test.ts"],
  },
  {
    name: "sessions: a new client does not retry an ambiguous refusal",
    edits: [
      {
        file: "src/client/sequences/sessions.ts",
        find: "maxMs: 1_000,",
        replace: "maxMs: 0,",
      },
    ],
    tests: ["test/unit/client/sessions.test.ts"],
  },
  {
    name: "sessions: an ambiguous refusal is retried for the whole deadline",
    edits: [
      {
        file: "src/client/sequences/sessions.ts",
        find: "deadlineShare: 0.25",
        replace: "deadlineShare: 1",
      },
    ],
    tests: ["test/unit/client/sessions.test.ts"],
  },
  {
    name: "sessions: a request that may have been granted is sent in a new session",
    breaks: ["one-block"],
    edits: [
      {
        file: "src/client/sequences/sessions.ts",
        find: "      if (result.isUncertain) throw result.sessionError(shown);\n",
        replace: "",
      },
    ],
    tests: ["test/unit/client/sessions.test.ts"],
  },
  {
    name: "sessions: a compaction keeps only the latest response of a session",
    breaks: ["one-block"],
    edits: [
      {
        file: "src/oracle/drivers/file-base.ts",
        find: "{change.serial}",
        replace: "{change.id}",
      },
    ],
    tests: ["test/unit/oracle/drivers/file-base.test.ts"],
  },
  {
    name: "sessions: the take-over of an existing state turns claims on",
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: " || driver.view().limits !== undefined)",
        replace: ")",
      },
    ],
    tests: ["test/sim/client/first-claim.test.ts"],
  },
  {
    name: "client: a frontier from an earlier epoch is accepted",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: "src/client/routing/calls.ts",
        find: 'return isStale && isRead ? { type: "stale", epoch } : reading;',
        replace: "return reading;",
      },
    ],
    tests: ["test/unit/client/scenarios.test.ts"],
  },
  {
    name: "client: a response with too few timestamps is accepted",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/client/answers.ts",
        find: "if (count !== requested) return",
        replace: "if (count > requested) return",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "client: a response that overflows the 18 logical bits is accepted",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/client/answers.ts",
        find: "logicalStart + count > GRANT_COUNT_MAX)",
        replace: "logicalStart >= GRANT_COUNT_MAX)",
      },
    ],
    tests: ["test/unit/client/timestamp-queue.test.ts"],
  },
  {
    name: "takeover: the state file of Rust tsoracle is briefly missing",
    breaks: ["migration"],
    edits: [
      {
        file: TAKE_OVER.file,
        find: "  await disk.rename(text, state);",
        replace: "  await disk.remove(state);\n  await disk.rename(text, state);",
      },
    ],
    tests: TAKE_OVER.tests,
  },
  {
    name: "takeover: the journal is created before Rust tsoracle is durably locked out",
    breaks: ["migration"],
    edits: [
      {
        file: TAKE_OVER.file,
        find: '  await disk.syncDirectory(directory);\n  if (failpointsArmed()) await failpoint("takeover/sealed");',
        replace: "",
      },
    ],
    tests: TAKE_OVER.tests,
  },
  {
    name: "takeover: the seal is written before the old state has its second link",
    breaks: ["migration"],
    edits: [
      {
        file: TAKE_OVER.file,
        find: '  await disk.syncDirectory(directory);\n  if (failpointsArmed()) await failpoint("takeover/kept");',
        replace: "",
      },
    ],
    tests: TAKE_OVER.tests,
  },
  {
    name: "takeover: a repeated takeover resumes from the state that the first one read",
    breaks: ["migration"],
    edits: [
      {
        file: "src/oracle/drivers/rust/directory.ts",
        find: 'const stateName = stage === "sealed" ? kept(STATE) : STATE;',
        replace: "const stateName = kept(STATE);",
      },
    ],
    tests: TAKE_OVER.tests,
  },
  {
    name: "state: a snapshot is merged into the state that it should replace",
    edits: [
      {
        file: `${RULES}machine.ts`,
        find: "      this.#tables = tables;",
        replace: "      for (const change of tables.capture()) this.#tables.change(change);",
      },
    ],
    tests: ["test/unit/oracle/snapshot.property.test.ts"],
  },
  {
    name: "state: an abandoned transaction is published",
    breaks: ["atomic-batch"],
    edits: [
      {
        file: "src/oracle/rules/machine.ts",
        find: "abandon: close,",
        replace:
          "abandon: () => { close(); for (const each of draft.changes) this.#tables.change(each); },",
      },
    ],
    tests: ["test/unit/oracle/transaction.property.test.ts"],
  },
  {
    name: "state: a snapshot omits the leases",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: "src/oracle/rules/state.ts",
        find: 'for (const [, lease] of leases) yield { type: "lease", lease } as const;',
        replace: "",
      },
    ],
    tests: ["test/unit/oracle/snapshot.property.test.ts"],
  },
  {
    name: "state: a backup changes while it is being read",
    breaks: ["backup"],
    edits: [
      {
        file: "src/oracle/rules/state.ts",
        find: "const sequences = this.#sequences.freeze();",
        replace: "const sequences = Object.assign(this.sequences(), { release() {} });",
      },
    ],
    tests: ["test/process/recovery/backup.test.ts"],
  },
  {
    name: "state: the safe point is 2 ms too high",
    breaks: ["safe-frontier"],
    edits: [
      {
        file: "src/oracle/rules/allocator.ts",
        find: "window.nextPhysicalMs - 1));",
        replace: "window.nextPhysicalMs - 1)) + 2;",
      },
    ],
    tests: ["test/unit/oracle/allocator.property.test.ts"],
  },
  {
    name: "state: a request in an unknown session is granted",
    breaks: ["one-block"],
    edits: [
      {
        file: "src/oracle/rules/claims/rules.ts",
        find: 'return refused({ reason: "unknown-session", id });',
        replace: "return toAnswer(grantGroup(draft, limits, blocks), false);",
      },
    ],
    tests: ["test/unit/oracle/claims.property.test.ts"],
  },
  {
    name: "state: an import accepts a sequence with a different first value",
    breaks: ["import"],
    edits: [
      {
        file: "src/oracle/rules/import.ts",
        find: "hasGranted(ours) && ours.first !== theirs.first",
        replace: "false",
      },
    ],
    tests: ["test/unit/oracle/import.property.test.ts"],
  },
];
