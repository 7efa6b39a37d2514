/**
 * Deliberate bugs in what hands out timestamps, sequences and leases, in who may, and in how the
 * client shares a request: replacements in the sources, of texts that stand there exactly once.
 * Each is found by the tests it names, and also where the assertions in `src` are off: then a
 * test's own check must tell.
 */
import type { Edit, Mutant } from "./mutant.ts";

const RULES = "src/oracle/rules/";
const CLIENT = "src/client/";
const TAKE_OVER = {
  file: "src/oracle/drivers/rust/migration.ts",
  tests: ["test/sim/take-over.test.ts"],
} as const;

/** Before the commit has returned. */
export const ANSWERED_EARLY: Edit = {
  file: "src/oracle/drivers/store.ts",
  find: "    const mustCommit = ",
  replace: `    for (const answer of answers) answer();
    const mustCommit = `,
};

export const ORACLE_MUTANTS: readonly Mutant[] = [
  {
    name: "allocator: a millisecond that is used up begins again with its first number",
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
    name: "allocator: a grant takes one number more than 18 bits can say",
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
    name: "allocator: grants go back with the clock",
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
    name: "allocator: what is compared with the end of the window is where the last grant ended",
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
    name: "window: an extension whose outcome is unknown is taken for done",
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
    name: "sequence: groups of one command count from what was there before all of them",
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
    name: "sequence: a group is refused after its first keys were counted up",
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
    name: "sequence: a server submits a command once more when its outcome is unknown",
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
    name: "sequence: what is in memory is granted from after a commit whose answer was lost",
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
    edits: [ANSWERED_EARLY],
    tests: ["test/unit/oracle/drivers/store-driver.test.ts"],
  },
  {
    name: "sequence: a client asks again for a block whose request got no answer",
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
    name: "lease: it is renewed as long as it is on record, though its time has passed",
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
    name: "lease: an acquire is answered with the holder's lease though its time has passed",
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
    name: "lease: it lives a millisecond longer than it was given",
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
    name: "lease: the clock on record goes back with a leader's, and a lease that has expired is alive again",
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
    name: "lease: one that is superseded is renewed, and two believe that they hold it",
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
    name: "lease: one that is superseded is dropped, and the frontier passes it while its holder may still stamp",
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
    name: "lease: the frontier looks at the leases that can be renewed, and no others",
    edits: [
      {
        file: `${RULES}state.ts`,
        find: "for (const lease of state.leases()) frontier = Math.min(frontier, lease.bound);",
        replace:
          "for (const lease of state.leases()) if (lease.supersededBy === undefined) frontier = Math.min(frontier, lease.bound);",
      },
    ],
    tests: ["test/unit/oracle/lease.test.ts"],
  },
  {
    name: "lease: a renewal makes the bound what the clock gives, lower than it was",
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
    name: "lease: a renewal promises a bound above the high water that is durable",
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
    name: "lease: the bound of a new one is the high water, which is another's id or was granted already",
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
    name: "lease: its holder reckons its time from the answer to the renewal",
    edits: [
      {
        file: `${CLIENT}with-lease.ts`,
        find: "this.#renewed = began;",
        replace: "this.#renewed = momentOf(this.#context.timers);",
      },
    ],
    tests: ["test/unit/client/with-lease.test.ts"],
  },
  {
    name: "fence: a command of an epoch that has not taken over is applied",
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
    name: "fence: a command counts in the entry of another leader",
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
    name: "fence: epochs that differ in their upper half alone look alike",
    edits: [
      {
        file: "src/base/epoch.ts",
        find: "return ((hi << 64n) | lo) as Epoch;",
        replace: "return lo as Epoch;",
      },
    ],
    tests: ["test/unit/base/base.test.ts"],
  },
  {
    name: "fence: the window of a new leader begins with the last millisecond of the one before",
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
    name: "fence: a take-over leaves it where it was",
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
    name: "fence: the answer to an extension of an earlier reign raises the window of this one",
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
    name: "fence: the window stays open when its reign ends, for requests that are under way",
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
    name: "fence: a leader answers from its window without asking whether it still leads",
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "const confirmed = await this.#options.driver.confirm(leadership.epoch, options);",
        replace: "const confirmed = leadership.epoch > 0n;",
      },
    ],
    tests: ["test/process/cluster/paused-leader.test.ts"],
  },
  {
    name: "fence: a confirmation counts for timestamps that are asked for while it is under way",
    edits: [
      {
        file: "src/server/requests/timestamp-batcher.ts",
        find: `    const batch = this.#waiting;
    this.#waiting = [];
    const leadership = await this.#gate.confirmed();
`,
        replace: `    const leadership = await this.#gate.confirmed();
    const batch = this.#waiting;
    this.#waiting = [];
`,
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "fence: a confirmation that comes when the reign has ended counts",
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "return confirmed && this.#leadership === leadership ? leadership : undefined;",
        replace: "return confirmed ? leadership : undefined;",
      },
    ],
    tests: ["test/unit/server/window.test.ts"],
  },
  {
    name: "fence: a take-over whose leadership was lost meanwhile begins to serve",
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
    name: "fence: one proof of leadership serves all who ask later in the same epoch",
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
    name: "fence: a commit that the store fenced is taken for done",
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
    name: "client: the shares of callers who want several overlap",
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
    name: "client: who comes while a request is under way joins the list of those inRequest, and has a share beyond the block",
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
    name: "client: of a block that was handed out it remembers the first timestamp as the highest",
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
    name: "client: an answer may begin with the timestamp that was handed out last",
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
    name: "client: an answer of an earlier epoch is told of and handed out",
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
    name: "claims: a name that is not ASCII is not found again",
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
    name: "claims: one that is dropped is missing from an open snapshot",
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
    name: "queue: a request that leaves a call in flight is said to have taken nothing",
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
    edits: [
      {
        file: "src/server/requests/session-eviction.ts",
        find: "return sessions > this.#sessionsKept || answers",
        replace: "return sessions < 0 || answers",
      },
    ],
    tests: ["test/sim/aborted-calls.property.test.ts"],
  },
  {
    name: "sessions: a refused session is an error",
    edits: [
      {
        file: "src/client/sequences/sessions.ts",
        find: "if (result.isUncertain) throw result.sessionError(shown);",
        replace: "if (result.isUncertain || result.isOfSession) throw result.sessionError(shown);",
      },
    ],
    tests: ["test/sim/aborted-calls.property.test.ts"],
  },
  {
    name: "sessions: a request that may have been granted is sent in a new session",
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
    name: "sessions: an upgraded cluster turns claims on",
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: " || driver.view().limits !== undefined)",
        replace: ")",
      },
    ],
    tests: ["test/sim/first-claim.test.ts"],
  },
  {
    name: "client: a frontier of an earlier epoch is told, which may lie below the one before",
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
    name: "client: an answer with fewer timestamps than were asked for is shared out",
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
    name: "client: an answer whose end does not fit 18 bits is shared out into the next millisecond",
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
    name: "take-over: the original's state is gone for a moment",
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
    name: "take-over: our journal is there before the original is certainly locked out",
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
    name: "take-over: the seal is there before the old state's second name",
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
    name: "take-over: a repeated one goes on from what the first has read",
    edits: [
      {
        file: "src/oracle/drivers/rust/directory.ts",
        find: 'const stateName = stage === "sealed" ? kept(STATE) : STATE;',
        replace: "const stateName = kept(STATE);",
      },
    ],
    tests: TAKE_OVER.tests,
  },
];
