import { isDeepStrictEqual } from "node:util";
import fc from "fast-check";
import { expect } from "vitest";
import { epoch } from "../../../src/base/epoch.ts";
import { UNDATED } from "../../../src/oracle/rules/claims/dates.ts";
import { TogetherCommand } from "../../../src/oracle/rules/claims/together.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { claimsTogether } from "../../support/oracle/together.ts";
import { property } from "../../support/property.ts";

const EPOCH = epoch(1n);
const LIMITS = {
  maxKeys: 3,
  maxKeyBytes: 5,
  maxCount: 10,
  maxBatchKeys: 3,
  maxLeases: 4,
  maxHolderBytes: 2,
};
const block = fc.record({
  key: fc.constantFrom("a", "a", "a", "b", "too long"),
  count: fc.constantFrom(1, 1, 1, 2, 11),
});
const HOUR_MS = 3_600_000;
const NOW = 10 * HOUR_MS;
/** Claims through this time were forgotten, where any were. */
const FORGOTTEN_MS = 5 * HOUR_MS;
/** The rules accept dates up to half an hour after the high water, `NOW + 1`. */
const LATEST_MS = NOW + 1 + HOUR_MS / 2;
const date = fc.constantFrom(undefined, FORGOTTEN_MS, FORGOTTEN_MS + 1, LATEST_MS, LATEST_MS + 1);
/** Claims that a call brings: mostly for the same block, and new. */
const call = fc
  .record({
    block,
    from: fc.nat({ max: 60 }),
    size: fc.integer({ min: 1, max: 30 }),
    since: fc.constantFrom(undefined, NOW),
    otherDate: fc.option(fc.record({ at: fc.nat({ max: 10 }), date }), { freq: 2 }),
    other: fc.option(fc.record({ at: fc.nat({ max: 30 }), block, name: fc.nat({ max: 60 }) })),
  })
  .map(({ block, from, size, other, since, otherDate }) =>
    Array.from({ length: size }, (_, index) => {
      const own = other?.at === index ? other : { block, name: from + index };
      const sinceMs = otherDate?.at === index ? otherDate.date : since;
      return {
        blocks: [own.block],
        name: own.name === 60 ? "" : `${own.name % 20 === 7 ? "pièce" : "order"}-${own.name}`,
        sinceMs,
      };
    }),
  );
/** Calls that one commit holds. */
const commit = fc.record({
  calls: fc.array(call, { minLength: 1, maxLength: 3 }),
  isAbandoned: fc.boolean(),
});

property(
  "claims that came together are answered as one after the other",
  fc.property(
    fc.array(commit, { minLength: 1, maxLength: 4 }),
    fc.oneof(fc.constant(1_000), fc.integer({ min: 8, max: 60 })),
    fc.bigInt({ min: 0n, max: 40n }),
    fc.constantFrom(0, HOUR_MS),
    fc.constantFrom(0, FORGOTTEN_MS),
    (commits, maxClaims, left, retentionMs, throughMs) => {
      const machines = [new OracleMachine(), new OracleMachine()] as const;
      const start = (machine: OracleMachine, commands: readonly OracleCommand[]) => {
        const transaction = machine.begin({ epoch: EPOCH });
        return { transaction, outcomes: commands.map((each) => transaction.apply(each)) };
      };
      const first = 2n ** 64n - 1n - left;
      const settings = { maxClaims, retentionMs, maxSessions: 1 };
      const now = NOW;
      for (const machine of machines)
        start(machine, [
          {
            type: "take-over",
            epoch: EPOCH,
            now,
            failoverAdvanceMs: 1,
            maxClockJumpMs: 1,
            limits: LIMITS,
          },
          { type: "claim-settings", epoch: EPOCH, now, settings },
          { type: "sequence-init", key: "a", first: left > 30n ? 5n : first },
        ]).transaction.commit();
      for (const { state } of machines) state.change({ type: "claims-forgotten", throughMs });
      for (const { calls, isAbandoned } of commits) {
        const [together, apart] = [true, false].map((isTogether, index) => {
          const under = { epoch: EPOCH, now };
          const commands = calls.map((requests): OracleCommand => {
            const [{ blocks }] = requests as [(typeof requests)[0]];
            const names = requests.map(({ name }) => name);
            const isDated = requests.some(({ sinceMs }) => sinceMs !== undefined);
            const dates = isDated ? requests.map(({ sinceMs }) => sinceMs ?? UNDATED) : undefined;
            return isTogether && requests.every((each) => isDeepStrictEqual(each.blocks, blocks))
              ? new TogetherCommand(claimsTogether(blocks, names, dates), under)
              : {
                  type: "claim-blocks",
                  ...under,
                  requests: requests.map((each) => ({ type: "claim", ...each })),
                };
          });
          return start(machines[index] as OracleMachine, commands);
        });
        const [ours, theirs] = [together, apart].map((each) =>
          each?.outcomes.map((outcome) => outcome.type === "claimed" && outcome.answers),
        );
        expect(ours).toEqual(theirs);
        for (const each of [together, apart])
          if (isAbandoned) each?.transaction.abandon();
          else each?.transaction.commit();
        const [first, second] = machines.map(({ state }) => [...state.capture()]);
        expect(first).toEqual(second);
      }
    },
  ),
  { runs: 500 },
);
