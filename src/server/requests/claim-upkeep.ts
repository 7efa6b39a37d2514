/** Drops expired claims and sessions in batches, while the server continues to serve requests. */

import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import { counted, isoTime } from "../../lib/platform/format.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import { BATCH_MAX } from "../../oracle/rules/batches.ts";
import type { Claim } from "../../oracle/rules/claims/claim.ts";
import type { TidyCommand } from "../../oracle/rules/claims/commands.ts";
import { forgottenBounds, isOld, SESSION_MS } from "../../oracle/rules/claims/rules.ts";
import type { ClaimView } from "../../oracle/rules/claims/state.ts";
import type { Gate } from "../leader/gate.ts";
import { TimeSlice } from "../shared/time-slice.ts";
import type { Claims } from "./claims.ts";

/**
 * Interval between runs, in ms. Each run also stores the clock if any claim or session can expire.
 */
const EVERY_MS = 60_000;
/** Maximum number of claims and sessions in one command. */
const PART_ITEMS = 1_000;
const ITEMS_PER_CHECK = 64;
/**
 * How far the stored clock may be ahead of the wall clock before claims are no longer dropped, as a
 * fraction of the retention. Without a tolerance, the smallest clock error would keep them forever.
 */
const CLOCK_TOLERANCE = 0.1;
const WARN_EVERY_MS = 3_600_000;

export interface ClaimUpkeepParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly timers: ServerTimers;
  readonly claims: Claims;
  readonly logger: Logger;
}

interface Times {
  /** The stored clock, as advanced by the leader. */
  readonly clock: number;
  readonly wallMs: number;
  readonly retentionMs: number;
}

interface Due extends Pick<TidyCommand, "claims" | "sessions"> {
  /** Whether the scan reached the end. */
  readonly isAll: boolean;
  /** The number of expired claims that cannot be dropped yet. */
  readonly kept: number;
}

/** Starts the periodic cleanup, and returns a function that stops it. */
export function startClaimUpkeep(parts: ClaimUpkeepParts): () => void {
  const { timers, logger } = parts;
  let isTidying = false;
  const limiter = new LogLimiter(WARN_EVERY_MS);
  const onKept = (kept: number, times: Times): void => {
    if (!limiter.admit(timers.now())) return;
    logger.warn({ event: "claims-kept", claims: kept, ...times }, formatKeptMessage(kept, times));
  };
  return timers.every(EVERY_MS, () => {
    if (isTidying) return;
    isTidying = true;
    void tidy(parts, onKept).finally(() => {
      isTidying = false;
    });
  });
}

async function tidy(
  { gate, driver, claims, timers }: ClaimUpkeepParts,
  onKept: (kept: number, times: Times) => void,
): Promise<void> {
  for (;;) {
    const { leadership } = gate;
    const wallMs = leadership && gate.clockToRecord();
    if (leadership === undefined || wallMs === undefined) return;
    // The stored settings may be an earlier server's, with a shorter retention than this one's.
    const hasSettings = driver.view().claims?.settings !== undefined;
    if (hasSettings && (await claims.prepare(leadership)) !== undefined) return;
    void claims.eviction.makeRoom(leadership);
    const view = driver.view().claims;
    const retentionMs = view?.settings?.retentionMs ?? 0;
    // If nothing can expire, an idle server writes nothing.
    if (view === undefined || !((retentionMs > 0 && view.count > 0) || view.sessionCount > 0)) {
      return;
    }
    const { epoch, leaseClock } = leadership;
    const times = { clock: leaseClock.now(), wallMs, retentionMs };
    const { isAll, kept, ...part } = await findDue(view, times, timers);
    if (kept > 0) onKept(kept, times);
    const submitted = await driver.submit({
      type: "claims-tidy",
      epoch,
      now: leaseClock.now(),
      ...part,
    });
    if (submitted.type === "fenced") return leadership.stepDown(submitted.by);
    if (submitted.type !== "applied" || submitted.outcome.type !== "tidied" || isAll) return;
  }
}

async function findDue(claims: ClaimView, times: Times, timers: ServerTimers): Promise<Due> {
  const { pause } = new TimeSlice(timers);
  const sessions: number[] = [];
  const due: { readonly key: string; readonly name: string }[] = [];
  let scanned = 0;
  let units = 0;
  let kept = 0;
  const isFull = (): boolean =>
    due.length + sessions.length >= PART_ITEMS || units >= BATCH_MAX.units;
  for (const [id, { usedAtMs }] of claims.sessions()) {
    scanned += 1;
    if (scanned % ITEMS_PER_CHECK === 0) await pause();
    if (times.clock - usedAtMs >= SESSION_MS) sessions.push(id);
    if (isFull()) break;
  }
  if (times.retentionMs > 0 && !isFull()) {
    for (const claim of claims.claims()) {
      scanned += 1;
      if (scanned % ITEMS_PER_CHECK === 0) await pause();
      if (!isOld(claim, times)) continue;
      if (wouldRefuseFreshClaims(claim, claims, times)) {
        kept += 1;
        continue;
      }
      const { key, name } = claim;
      units += key.length + name.length;
      due.push({ key, name });
      if (isFull()) break;
    }
  }
  return { claims: due, sessions, isAll: !isFull(), kept };
}

/**
 * Dropping a claim raises `forgottenMs`, and new claims dated at or before that time are refused.
 * Claims dated within the most recent half of the retention period must remain valid.
 */
function wouldRefuseFreshClaims(claim: Claim, claims: ClaimView, times: Times): boolean {
  const { byDate, byClock } = forgottenBounds(claim, times, claims);
  const latestMs = times.wallMs - times.retentionMs / 2;
  return byDate > latestMs || byClock > latestMs + CLOCK_TOLERANCE * times.retentionMs;
}

function formatKeptMessage(kept: number, { clock, wallMs, retentionMs }: Times): string {
  const cause =
    clock - wallMs > CLOCK_TOLERANCE * retentionMs
      ? `The stored clock reads ${isoTime(clock)} and this machine's clock reads ${isoTime(wallMs)}, so one of them is or was wrong. The claims are kept until the difference is within a tenth of ${nameOption("--claim-retention")}; raise that option or ${nameOption("--claims-max")}`
      : `They are dropped once their dates are half of ${nameOption("--claim-retention")} in the past. A claim without a date counts from when retention was turned on`;
  return `${counted(kept, "expired claim is", "expired claims are")} kept, because dropping them would make the server refuse new claims with recent dates. ${cause}`;
}
