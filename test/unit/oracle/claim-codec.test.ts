/** Bytes that later releases must read: see `codec.test.ts`. */
import { expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { ClaimChange } from "../../../src/oracle/rules/claims/claim.ts";
import type { ClaimCommand, ClaimOutcome } from "../../../src/oracle/rules/claims/commands.ts";
import { changesCodec, commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import { fromHex, toHex } from "../../support/decoding.ts";

const LEADER = epoch(2n);
const settings = { maxClaims: 1_000_000, retentionMs: 3_600_000, maxSessions: 100_000 };
const blocks = [{ key: "a", count: 2 }];

const COMMANDS: readonly (readonly [ClaimCommand, hex: string])[] = [
  [
    { type: "claim-settings", epoch: LEADER, now: 5, settings },
    "9203920a9392d30000000000000000d300000000000000020593ce000f4240ce0036ee80ce000186a0",
  ],
  [
    {
      type: "claim-blocks",
      epoch: LEADER,
      now: 5,
      requests: [
        { type: "claim", blocks, name: "x", sinceMs: 4 },
        { type: "session", blocks, id: 1, serial: 3, done: 2 },
      ],
    },
    "9203920b9392d30000000000000000d3000000000000000205929201939192c4016102c40178049202949192c4016102010302",
  ],
  [
    { type: "claim-blocks", requests: [{ type: "claim", blocks, name: "x" }] },
    "9201920b91919201939192c4016102c40178c0",
  ],
  [
    { type: "session-open", epoch: LEADER, now: 5 },
    "9203920c9292d30000000000000000d3000000000000000205",
  ],
  [
    { type: "session-close", epoch: LEADER, id: 7 },
    "9203920d9292d30000000000000000d3000000000000000207",
  ],
  [
    {
      type: "claims-tidy",
      epoch: LEADER,
      now: 5,
      claims: [{ key: "a", name: "x" }],
      sessions: [7],
    },
    "9203920e9492d30000000000000000d30000000000000002059192c40161c401789107",
  ],
];

const OUTCOMES: readonly (readonly [ClaimOutcome, hex: string])[] = [
  [{ type: "claim-settings", settings }, "9203920b9193ce000f4240ce0036ee80ce000186a0"],
  [
    {
      type: "claimed",
      answers: [
        { type: "granted", starts: [1n], isRepeated: true },
        { type: "refused", refusal: { reason: "empty-group" } },
        { type: "claim-refused", refusal: { reason: "claims-off" } },
        { type: "claim-refused", refusal: { reason: "invalid-claim", max: 256 } },
        {
          type: "claim-refused",
          refusal: { reason: "claim-differs", key: "a", first: 1n, count: 2 },
        },
        { type: "claim-refused", refusal: { reason: "claim-too-old", forgottenMs: 4 } },
        { type: "claim-refused", refusal: { reason: "claim-undated" } },
        {
          type: "claim-refused",
          refusal: { reason: "claim-from-future", sinceMs: 9, latestMs: 8 },
        },
        { type: "claim-refused", refusal: { reason: "claim-limit", limit: 3 } },
        { type: "claim-refused", refusal: { reason: "unknown-session", id: 7 } },
        { type: "claim-refused", refusal: { reason: "serial-done", serial: 1, done: 2 } },
        { type: "claim-refused", refusal: { reason: "answer-limit", limit: 3 } },
      ],
    },
    "9203920c919c92019291d30000000000000001c3920291920890920391920190920391920291cd0100920391920393c40161d300000000000000010292039192049104920391920590920391920692090892039192079103920391920891079203919209920102920391920a9103",
  ],
  [{ type: "session-opened", id: 7 }, "9203920d9107"],
  [{ type: "session-closed" }, "9203920e90"],
  [{ type: "tidied", claims: 1, sessions: 2 }, "9203920f920102"],
  [
    { type: "claims-refused", refusal: { reason: "session-limit", limit: 3 } },
    "9203921091920b9103",
  ],
];

const CHANGES: readonly (readonly [ClaimChange, hex: string])[] = [
  [
    { type: "claim-settings", settings, undatedUntilMs: 4 },
    "92039192089293ce000f4240ce0036ee80ce000186a004",
  ],
  [
    { type: "claim", key: "a", name: "x", claim: { first: 1n, count: 2, atMs: 5, sinceMs: 4 } },
    "920391920993c40161c4017894d30000000000000001020504",
  ],
  [{ type: "claim-dropped", key: "a", name: "x" }, "920391920a92c40161c40178"],
  [{ type: "claims-forgotten", throughMs: 4 }, "920391920b9104"],
  [{ type: "session", id: 7, session: { done: 2, usedAtMs: 5 } }, "920391920c9207920205"],
  [
    { type: "session-answer", id: 7, serial: 3, outcome: { type: "granted", starts: [1n] } },
    "920391920d93070392019191d30000000000000001",
  ],
  [{ type: "session-dropped", id: 7 }, "920391920e9107"],
  [{ type: "sessions-opened", through: 7 }, "920391920f9107"],
];

test.each(COMMANDS)("command %$, of type $type, has the expected bytes", (command, hex) => {
  expect(toHex(commandCodec.encode(command))).toBe(hex);
  expect(commandCodec.decode(fromHex(hex))).toEqual(command);
});

test.each(OUTCOMES)("outcome %$, of type $type, has the expected bytes", (outcome, hex) => {
  expect(toHex(outcomeCodec.encode(outcome))).toBe(hex);
  expect(outcomeCodec.decode(fromHex(hex))).toEqual(outcome);
});

test.each(CHANGES)("change %$, of type $type, has the expected bytes", (change, hex) => {
  expect(toHex(changesCodec.encode([change]))).toBe(hex);
  expect(changesCodec.decode(fromHex(hex))).toEqual([change]);
});
