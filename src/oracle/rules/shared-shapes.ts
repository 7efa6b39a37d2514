/** The encodings that are shared by commands in several formats. See `codec.ts`. */
import {
  empty,
  list,
  oneOf,
  record,
  text,
  u64,
  union,
  whole,
} from "../../lib/base/encoding/shape.ts";
import type { BlockRequest, GroupOutcome } from "./blocks.ts";
import { LIMIT_NAMES } from "./limits.ts";
import type { Refusal } from "./refusal.ts";
import { PHYSICAL_MS_MAX } from "./timestamp.ts";

export const physicalMs = whole(PHYSICAL_MS_MAX);
/** A requested value may exceed 46 bits, so that the state machine can refuse it with a reason. */
export const requestedMs = whole();

export const groupShape = list(record<BlockRequest>({ key: text, count: whole(0xffff_ffff) }));

export const refusalShape = union<Refusal, "reason">("reason", {
  malformed: [1, record({ detail: text })],
  "no-limits": [2, empty],
  "limits-differ": [3, record({ name: oneOf(LIMIT_NAMES), kept: whole(), asked: whole() })],
  "clock-too-far": [
    4,
    record({ now: requestedMs, highWater: physicalMs, maxClockJumpMs: requestedMs }),
  ],
  "out-of-range": [5, record({ value: requestedMs })],
  "invalid-key": [6, empty],
  "invalid-count": [7, record({ count: whole(), max: whole() })],
  "empty-group": [8, empty],
  "too-many-keys": [9, record({ count: whole(), max: whole() })],
  "duplicate-key": [10, record({ key: text })],
  "key-limit": [11, record({ limit: whole() })],
  "sequence-overflow": [12, record({ key: text, next: u64 })],
  "already-granted": [13, record({ key: text, first: u64, next: u64 })],
  "invalid-holder": [14, record({ length: whole(), max: whole() })],
  "lease-limit": [15, record({ limit: whole() })],
  "stale-holder-epoch": [16, record({ asked: u64, active: u64 })],
  "unknown-lease": [17, record({ id: requestedMs })],
  "lease-expired": [18, record({ id: requestedMs, expiresAtMs: requestedMs })],
  "lease-superseded": [19, record({ id: requestedMs, by: u64 })],
});

export const groupOutcomeShape = union<GroupOutcome, "type">("type", {
  granted: [1, record({ starts: list(u64) })],
  refused: [2, record({ refusal: refusalShape })],
});
