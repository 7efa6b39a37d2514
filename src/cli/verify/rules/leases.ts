/**
 * Checks the guarantees of leases and of the safe frontier. Times are by this machine's clock. A
 * lease lasts for at least its TTL after its request was sent.
 */

import { isLeaseGone } from "../../../lib/base/protocol-wording.ts";
import { counted } from "../../../lib/platform/format.ts";
import {
  checkLeases,
  checkSafePoint,
  type LeaseViolation,
  type RecordedLeaseGrant,
} from "../../../testing/checkers/oracle.ts";
import { type Span, stepsBack } from "../../../testing/checkers/real-time.ts";
import { type Facts, mayHaveRun } from "./facts.ts";
import {
  type Call,
  type CallOf,
  type Finding,
  finding,
  formatDelay,
  type History,
} from "./history.ts";
import { withoutAnswers } from "./without-answers.ts";

/** Above every timestamp and every bound. */
const HIGHEST = 1n << 64n;

/** A lease keeps its bound and its id until it ends. */
export function verifyLeases(facts: Facts, history: History): Finding {
  if (!history.leases) {
    return { name: "leases", result: "absent", evidence: "skipped", violations: [] };
  }
  if (facts.leases.length === 0) return withoutAnswers("leases", history.calls, ["acquireLease"]);
  const found = leaseViolations(facts, history).filter(({ type }) => !isOfFrontier(type));
  const ids = new Set(facts.leases.map(({ id }) => id));
  return finding(
    "leases",
    [
      ...found.map(({ type, ...what }) => `${MEANING[type]}: ${formatDetails(what)}`),
      ...secondLeases(facts),
      ...lowBounds(facts, history),
    ],
    `${counted(ids.size, "lease")}, ${counted(facts.leases.length, "answer")}: bounds above every earlier timestamp, never lowered, kept until the release`,
  );
}

/** The safe frontier never goes down, and never passes the bound of a live lease. */
export function verifyFrontier(facts: Facts, history: History): Finding {
  const { frontiers, safePoints, timestamps } = facts;
  if (frontiers.length < 2) return withoutAnswers("frontier", history.calls, ["getSafeFrontier"]);
  const found = leaseViolations(facts, history).filter(({ type }) => isOfFrontier(type));
  const below = history.isRust ? [] : checkSafePoint(safePoints, timestamps);
  const above = history.isRust
    ? ""
    : `; timestamps above ${counted(safePoints.length, "earlier answer")} of GetCurrentMaxSafe`;
  return finding(
    "frontier",
    [
      ...found.map(({ type, ...what }) => `${MEANING[type]}: ${formatDetails(what)}`),
      ...below.map(
        ({ read, grant }) =>
          `${grant.call.endpoint} granted ${grant.first >> 18n} ms for a request sent ${formatDelay(read, grant)} ${read.call.endpoint} had answered GetCurrentMaxSafe with ${read.safePhysicalMs} ms`,
      ),
    ],
    `${counted(frontiers.length, "answer")}, never lower than before${facts.leases.length === 0 ? "" : ", never above a live lease"}${above}`,
  );
}

const MEANING: Readonly<Record<LeaseViolation["type"], string>> = {
  "id-twice": "two holders received the same lease ID",
  "came-back": "a lease was renewed after its release",
  forgotten: "a renewal was refused before the lease could end",
  "bound-fell": "the bound of a lease was lowered",
  "bound-not-covered": "the high water is below a lease",
  "frontier-above-bound": "the safe frontier passed a live lease",
  "frontier-fell": "the safe frontier went down",
  "high-water-fell": "the high water went down",
};

function isOfFrontier(type: LeaseViolation["type"]): boolean {
  return type === "frontier-above-bound" || type === "frontier-fell";
}

/** Formats the IDs and bounds in a violation. */
function formatDetails(what: object): string {
  return Object.entries(what)
    .map(([name, { id, bound, frontierMs }]) => {
      const values = [
        ...(id === undefined ? [] : [`lease ${id}`]),
        ...(bound === undefined ? [] : [`bound ${bound} ms`]),
        ...(frontierMs === undefined ? [] : [`frontier ${frontierMs} ms`]),
      ];
      return `${name}: ${values.join(", ")}`;
    })
    .join("; ");
}

function leaseViolations(
  { leases, releases, frontiers }: Facts,
  { calls }: History,
): readonly LeaseViolation[] {
  const acquired = new Map<bigint, CallOf<"acquireLease">["request"]>();
  for (const { id, call } of leases) {
    if (call.method === "acquireLease" && !acquired.has(id)) acquired.set(id, call.request);
  }
  // Expiry is 10% early, to allow for clock drift.
  const grants = leases.map((lease): RecordedLeaseGrant => {
    const { holder, ttlMs = 0n } = acquired.get(lease.id) ?? {};
    const asked = lease.call.method === "acquireLease" ? lease.call.request.holder : holder;
    return {
      ...lease,
      holder: String(asked),
      expiresAtMs: lease.invokedAt / 1_000_000n + (ttlMs * 9n) / 10n,
    };
  });
  const endOf = ({ respondedAt }: { readonly respondedAt: bigint }): bigint =>
    respondedAt / 1_000_000n + 1n;
  const renewals = calls.filter(
    (call): call is CallOf<"renewLease"> =>
      call.method === "renewLease" && call.reply.type !== "answer",
  );
  return checkLeases({
    grants,
    releases,
    uncertainRenewals: renewals
      .filter(mayHaveRun)
      .map(({ request, invokedAt }) => ({ id: request.leaseId, invokedAt })),
    unknown: renewals
      .filter(({ reply }) => reply.type === "status" && isLeaseGone(reply.details))
      .map(({ request, invokedAt, respondedAt }) => ({
        id: request.leaseId,
        atMs: endOf({ respondedAt }),
        invokedAt,
        respondedAt,
      })),
    frontiers: frontiers.map(({ frontierMs, call: { invokedAt, respondedAt } }) => ({
      frontierMs,
      atMs: endOf({ respondedAt }),
      invokedAt,
      respondedAt,
    })),
    highWaters: [],
  });
}

/** Checks that a holder with a live lease receives the same lease when it acquires again. */
function secondLeases({ leases, releases }: Facts): readonly string[] {
  const live = new Map<string, Facts["leases"][number]>();
  const found: string[] = [];
  for (const lease of leases.toSorted((a, b) => (a.invokedAt < b.invokedAt ? -1 : 1))) {
    if (lease.call.method !== "acquireLease") continue;
    const { holder, ttlMs } = lease.call.request;
    const earlier = live.get(String(holder));
    live.set(String(holder), lease);
    if (earlier === undefined || earlier.id === lease.id) continue;
    const mayHaveEnded =
      lease.respondedAt - earlier.invokedAt > ttlMs * 900_000n ||
      releases.some(({ id, invokedAt }) => id === earlier.id && invokedAt < lease.respondedAt);
    if (!mayHaveEnded) {
      found.push(`a holder received lease ${lease.id} while it had lease ${earlier.id}`);
    }
  }
  return found;
}

/** Checks that a new lease's bound is above every timestamp granted before its request. */
function lowBounds({ leases, timestamps }: Facts, { calls }: History): readonly string[] {
  /** The first request of each holder. Responses to later ones repeat its bound. */
  const first = new Map<string, Call>();
  for (const call of calls) {
    if (call.method !== "acquireLease") continue;
    const holder = String(call.request.holder);
    const known = first.get(holder);
    if (known === undefined || call.invokedAt < known.invokedAt) first.set(holder, call);
  }
  const spans: (Span & { readonly text: string })[] = timestamps.map(
    ({ first, invokedAt, respondedAt }) => ({
      start: HIGHEST,
      end: (first >> 18n) + 1n,
      invokedAt,
      respondedAt,
      text: `a timestamp of ${first >> 18n} ms`,
    }),
  );
  for (const { call, id, bound, invokedAt, respondedAt } of leases) {
    if (call.method !== "acquireLease" || first.get(String(call.request.holder)) !== call) continue;
    const text = `lease ${id} with the bound ${bound} ms`;
    spans.push({ start: bound, end: 0n, invokedAt, respondedAt, text });
  }
  return stepsBack(spans).map(
    ({ earlier, later: lease }) => `${lease.text} came after ${earlier.text}`,
  );
}
