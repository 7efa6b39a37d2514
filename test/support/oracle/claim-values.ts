/** Generates commands, outcomes and changes of claims and sessions, as `oracle-values.ts` does. */
import * as fc from "fast-check";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { ClaimChange } from "../../../src/oracle/rules/claims/claim.ts";
import type {
  ClaimCommand,
  ClaimOutcome,
  ClaimRefusal,
  ClaimRequest,
} from "../../../src/oracle/rules/claims/commands.ts";

const is = <const Name extends string>(name: Name): fc.Arbitrary<Name> => fc.constant(name);
/** The values are often small, so that they collide. */
const whole = fc.oneof(fc.nat(3), fc.nat(2 ** 31 - 1));
const u64 = whole.map(BigInt);
const text = fc.constantFrom("a", "b", "order é", "x".repeat(256), "");
const leader = fc.constantFrom(epoch(1n), epoch(2n ** 64n));
const blocks = fc.array(fc.record({ key: text, count: fc.nat(3) }), { minLength: 1, maxLength: 2 });
const settings = fc.record({ maxClaims: whole, retentionMs: whole, maxSessions: whole });

const anyRequest: fc.Arbitrary<ClaimRequest> = fc.oneof(
  fc.record(
    { type: is("claim"), blocks, name: text, sinceMs: whole },
    { requiredKeys: ["type", "blocks", "name"] },
  ),
  fc.record({ type: is("session"), blocks, id: whole, serial: whole, done: whole }),
);
const requests = fc.array(anyRequest, { maxLength: 3 });

export const anyClaimCommand: fc.Arbitrary<ClaimCommand> = fc.oneof(
  fc.record({ type: is("claim-settings"), epoch: leader, now: whole, settings }),
  fc.record({ type: is("claim-blocks"), epoch: leader, now: whole, requests }),
  fc.record({ type: is("claim-blocks"), requests }),
  fc.record({ type: is("session-open"), epoch: leader, now: whole }),
  fc.record({ type: is("session-close"), epoch: leader, id: whole }),
  fc.record({
    type: is("claims-tidy"),
    epoch: leader,
    now: whole,
    claims: fc.array(fc.record({ key: text, name: text }), { maxLength: 2 }),
    sessions: fc.array(whole, { maxLength: 2 }),
  }),
);

const anyRefusal: fc.Arbitrary<ClaimRefusal> = fc.oneof(
  fc.record({ reason: is("claims-off") }),
  fc.record({ reason: is("claim-differs"), key: text, first: u64, count: whole }),
  fc.record({ reason: is("claim-from-future"), sinceMs: whole, latestMs: whole }),
  fc.record({ reason: is("serial-done"), serial: whole, done: whole }),
);

export const anyClaimOutcome: fc.Arbitrary<ClaimOutcome> = fc.oneof(
  fc.record({ type: is("claim-settings"), settings }),
  fc.record({
    type: is("claimed"),
    answers: fc.array(
      fc.oneof(
        fc.record({ type: is("granted"), starts: fc.array(u64), isRepeated: fc.boolean() }),
        fc.record({ type: is("claim-refused"), refusal: anyRefusal }),
      ),
      { maxLength: 3 },
    ),
  }),
  fc.record({ type: is("session-opened"), id: whole }),
  fc.record({ type: is("session-closed") }),
  fc.record({ type: is("tidied"), claims: whole, sessions: whole }),
  fc.record({ type: is("claims-refused"), refusal: anyRefusal }),
);

export const anyClaimChange: fc.Arbitrary<ClaimChange> = fc.oneof(
  fc.record({ type: is("claim-settings"), settings, undatedUntilMs: whole }),
  fc.record({
    type: is("claim"),
    key: text,
    name: text,
    claim: fc.record(
      { first: u64, count: whole, atMs: whole, sinceMs: whole },
      { requiredKeys: ["first", "count", "atMs"] },
    ),
  }),
  fc.record({ type: is("claim-dropped"), key: text, name: text }),
  fc.record({ type: is("claims-forgotten"), throughMs: whole }),
  fc.record({
    type: is("session"),
    id: whole,
    session: fc.record({ done: whole, usedAtMs: whole }),
  }),
  fc.record({
    type: is("session-answer"),
    id: whole,
    serial: whole,
    outcome: fc.record({ type: is("granted"), starts: fc.array(u64, { maxLength: 2 }) }),
  }),
  fc.record({ type: is("session-dropped"), id: whole }),
  fc.record({ type: is("sessions-opened"), through: whole }),
);
