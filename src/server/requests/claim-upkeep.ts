/** Drops the claims and sessions that are old enough, a part at a time, while others are served. */

import type { Logger } from "../../base/logger.ts";
import { isoTime } from "../../format.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import { BATCH_MAX } from "../../oracle/rules/batches.ts";
import type { Claim } from "../../oracle/rules/claims/claim.ts";
import type { TidyCommand } from "../../oracle/rules/claims/commands.ts";
import { forgottenBounds, isOld, SESSION_MS } from "../../oracle/rules/claims/rules.ts";
import type { ClaimView } from "../../oracle/rules/claims/state.ts";
import type { ServerTimers } from "../../timers.ts";
import type { Gate } from "../leader/gate.ts";
import { TimeSlice } from "../shared/time-slice.ts";
import type { Claims } from "./claims.ts";

/** Also how often the clock is recorded while there is something that it ends, ms. */
const EVERY_MS = 60_000;
/** Claims and sessions in one command. */
const PART_ITEMS = 1_000;
const LOOKED_AT_PER_CHECK = 64;
/**
 * How far the stored clock may be ahead of the wall clock while claims are still dropped, as a
 * share of the retention. Without any tolerance, the smallest error would keep them forever.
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
  /** The stored clock, as the leader continues it. */
  readonly clock: number;
  readonly wallMs: number;
  readonly retentionMs: number;
}

interface Due extends Pick<TidyCommand, "claims" | "sessions"> {
  /** Whether the scan reached the end. */
  readonly isAll: boolean;
  /** Expired claims that cannot be dropped yet. */
  readonly kept: number;
}

/** Returns the function that stops it. */
export function startClaimUpkeep(parts: ClaimUpkeepParts): () => void {
  const { timers, logger } = parts;
  let isTidying = false;
  let warnedAt = Number.NEGATIVE_INFINITY;
  const onKept = (kept: number, times: Times): void => {
    if (timers.now() - warnedAt < WARN_EVERY_MS) return;
    warnedAt = timers.now();
    logger.warn({ event: "claims-kept", claims: kept, ...times }, keptMessage(kept, times));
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
  { gate, driver, claims }: ClaimUpkeepParts,
  onKept: (kept: number, times: Times) => void,
): Promise<void> {
  for (;;) {
    const { leadership } = gate;
    const wallMs = leadership && gate.clockToRecord();
    if (leadership === undefined || wallMs === undefined) return;
    // those on record may be an earlier server's, and forget what this one is to keep
    const hasSettings = driver.view().claims?.settings !== undefined;
    if (hasSettings && (await claims.prepare(leadership)) !== undefined) return;
    void claims.eviction.makeRoom(leadership);
    const view = driver.view().claims;
    const retentionMs = view?.settings?.retentionMs ?? 0;
    // If nothing can ever be due, an idle server writes nothing.
    if (view === undefined || !((retentionMs > 0 && view.count > 0) || view.sessionCount > 0))
      return;
    const { epoch, leaseClock } = leadership;
    const times = { clock: leaseClock.now(), wallMs, retentionMs };
    const { isAll, kept, ...part } = await findDue(view, times);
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

async function findDue(claims: ClaimView, times: Times): Promise<Due> {
  const { pause } = new TimeSlice();
  const sessions: number[] = [];
  const due: { readonly key: string; readonly name: string }[] = [];
  let [looked, units, kept] = [0, 0, 0];
  const isFull = (): boolean =>
    due.length + sessions.length >= PART_ITEMS || units >= BATCH_MAX.units;
  for (const [id, { usedAtMs }] of claims.sessions()) {
    looked += 1;
    if (looked % LOOKED_AT_PER_CHECK === 0) await pause();
    if (times.clock - usedAtMs >= SESSION_MS) sessions.push(id);
    if (isFull()) break;
  }
  if (times.retentionMs > 0 && !isFull())
    for (const claim of claims.claims()) {
      looked += 1;
      if (looked % LOOKED_AT_PER_CHECK === 0) await pause();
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
  return { claims: due, sessions, isAll: !isFull(), kept };
}

/**
 * Dropping a claim raises `forgottenMs`, and new claims with a date up to that time are refused.
 * Those dated within the last half of the retention must stay valid.
 */
function wouldRefuseFreshClaims(claim: Claim, claims: ClaimView, times: Times): boolean {
  const { byDate, byClock } = forgottenBounds(claim, times, claims);
  const latestMs = times.wallMs - times.retentionMs / 2;
  return byDate > latestMs || byClock > latestMs + CLOCK_TOLERANCE * times.retentionMs;
}

function keptMessage(kept: number, { clock, wallMs, retentionMs }: Times): string {
  const cause =
    clock - wallMs > CLOCK_TOLERANCE * retentionMs
      ? `The stored clock reads ${isoTime(clock)} and this machine's clock ${isoTime(wallMs)}, so one of them is or was wrong. They are kept until the difference is within a tenth of --claim-retention; raise that, or --claims-max`
      : "They are dropped once their dates are half of --claim-retention in the past. A claim without a date counts from when retention was turned on";
  return `${kept} expired claims are kept, because dropping them would make the server refuse new claims with recent dates. ${cause}`;
}
