/** Format 3 of commands, outcomes and changes: claims and sessions. */
import {
  boolean,
  empty,
  epochShape,
  list,
  optional,
  record,
  text,
  u64,
  union,
  whole,
} from "../../../lib/base/encoding/shape.ts";
import {
  groupOutcomeShape,
  groupShape,
  physicalMs,
  refusalShape,
  requestedMs,
} from "../shared-shapes.ts";
import type { Claim, ClaimChange, ClaimSettings, Session } from "./claim.ts";
import type {
  ClaimAnswer,
  ClaimCommand,
  ClaimOutcome,
  ClaimRefusal,
  ClaimRequest,
} from "./commands.ts";

const count = whole(0xffff_ffff);

const settings = record<ClaimSettings>({
  maxClaims: whole(),
  retentionMs: whole(),
  maxSessions: whole(),
});

const request = union<ClaimRequest, "type">("type", {
  claim: [1, record({ blocks: groupShape, name: text, sinceMs: optional(requestedMs) })],
  session: [2, record({ blocks: groupShape, id: whole(), serial: whole(), done: whole() })],
});

/** The requests of a `claim-blocks` command. Compound entries use the same shape. */
export const claimRequestsShape = list(request);

export const claimCommandShape = union<ClaimCommand, "type">("type", {
  "claim-settings": [10, record({ epoch: epochShape, now: requestedMs, settings })],
  "claim-blocks": [
    11,
    record({
      epoch: optional(epochShape),
      now: optional(requestedMs),
      requests: claimRequestsShape,
    }),
  ],
  "session-open": [12, record({ epoch: epochShape, now: requestedMs })],
  "session-close": [13, record({ epoch: epochShape, id: whole() })],
  "claims-tidy": [
    14,
    record({
      epoch: epochShape,
      now: requestedMs,
      claims: list(record<{ key: string; name: string }>({ key: text, name: text })),
      sessions: list(whole()),
    }),
  ],
});

const refusal = union<ClaimRefusal, "reason">("reason", {
  "claims-off": [1, empty],
  "invalid-claim": [2, record({ max: whole() })],
  "claim-differs": [3, record({ key: text, first: u64, count })],
  "claim-too-old": [4, record({ forgottenMs: requestedMs })],
  "claim-undated": [5, empty],
  "claim-from-future": [6, record({ sinceMs: requestedMs, latestMs: requestedMs })],
  "claim-limit": [7, record({ limit: whole() })],
  "unknown-session": [8, record({ id: whole() })],
  "serial-done": [9, record({ serial: whole(), done: whole() })],
  "answer-limit": [10, record({ limit: whole() })],
  "session-limit": [11, record({ limit: whole() })],
});

const answer = union<ClaimAnswer, "type">("type", {
  granted: [1, record({ starts: list(u64), isRepeated: boolean })],
  refused: [2, record({ refusal: refusalShape })],
  "claim-refused": [3, record({ refusal })],
});

export const claimOutcomeShape = union<ClaimOutcome, "type">("type", {
  "claim-settings": [11, record({ settings })],
  claimed: [12, record({ answers: list(answer) })],
  "session-opened": [13, record({ id: whole() })],
  "session-closed": [14, empty],
  tidied: [15, record({ claims: whole(), sessions: whole() })],
  "claims-refused": [16, record({ refusal })],
});

/** The lowest tag of a claim change. All changes in format 1 have lower tags. */
export const FIRST_CLAIM_TAG = 8;

export const claimChangeShape = union<ClaimChange, "type">("type", {
  "claim-settings": [8, record({ settings, undatedUntilMs: requestedMs })],
  claim: [
    9,
    record({
      key: text,
      name: text,
      claim: record<Claim>({ first: u64, count, atMs: physicalMs, sinceMs: optional(requestedMs) }),
    }),
  ],
  "claim-dropped": [10, record({ key: text, name: text })],
  "claims-forgotten": [11, record({ throughMs: requestedMs })],
  session: [
    12,
    record({ id: whole(), session: record<Session>({ done: whole(), usedAtMs: physicalMs }) }),
  ],
  "session-answer": [13, record({ id: whole(), serial: whole(), outcome: groupOutcomeShape })],
  "session-dropped": [14, record({ id: whole() })],
  "sessions-opened": [15, record({ through: whole() })],
});
