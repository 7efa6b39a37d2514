/** Reads on a replica that lags behind its cluster, and whose barriers are slow or fail. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { Reads } from "../../../src/app/calls/reads.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { kind } from "../../support/app-run.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const reached = new Reached();
const afterRuns = reached.require(60, ["an answer", "a failed read", "a failed barrier"]);

const step = fc.oneof(
  kind(6, "read", {
    method: fc.constantFrom("read", "read", "waitFor", "loop"),
    deadlineMs: fc.constantFrom(40, 1_000, 1_000),
  }),
  kind(5, "pass", { ms: fc.constantFrom(0, 0, 60) }),
  kind(2, "apply", { isMigration: fc.constantFrom(false, false, true) }),
  kind(4, "confirm", { barrier: fc.nat(1) }),
  kind(2, "fail", { code: fc.constantFrom("TSO_NO_LEADER", "TSO_OVERLOADED", "TSO_CLOSED") }),
);

property(
  "a read sees every entry that was decided before it began, and no unfinished migration",
  fc.property(fc.noBias(fc.array(step, { maxLength: 40, size: "max" })), async (steps) => {
    const timers = new IdleTimers();
    const pass = (ms: number) => new Promise<void>((resolve) => timers.after(ms, resolve));
    let decided = 0;
    let applied = 0;
    let isMigrating = false;
    const barriers: { slot: number; resolve: () => void; reject: (error: Error) => void }[] = [];
    const barrier = () =>
      new Promise<void>((resolve, reject) => barriers.push({ slot: decided, resolve, reject }));
    const reads = new Reads({ barrier }, timers, () => isMigrating);
    const violations: string[] = [];
    let waiting = 0;

    const begin = async (method: string, deadlineMs: number): Promise<void> => {
      const needed = decided;
      const read = (): number => {
        if (applied < needed) violations.push(`a ${method} saw slot ${applied} of ${needed}`);
        if (isMigrating) violations.push(`a ${method} ran during a migration`);
        return applied;
      };
      const accepts = (slot: number) => slot >= needed + (method === "waitFor" ? 3 : 0);
      const limits = { deadlineMs, signal: undefined };
      const result =
        method === "loop" ? reads.startLoop(read, limits) : reads.until(read, accepts, limits);
      waiting += 1;
      try {
        if (!accepts(await result)) violations.push(`a ${method} returned too early`);
        reached.note("an answer");
      } catch {
        reached.note("a failed read");
      }
      waiting -= 1;
    };

    for (const each of steps) {
      decided += 1;
      if (each.type === "read") {
        void begin(each.method, each.deadlineMs);
      } else if (each.type === "pass") {
        await pass(each.ms);
      } else if (each.type === "apply") {
        applied += 1;
        isMigrating = each.isMigration;
        reads.onChange();
      } else if (each.type === "confirm") {
        const [confirmed] = barriers.splice(each.barrier, 1);
        applied = Math.max(applied, confirmed?.slot ?? 0);
        reads.onChange();
        confirmed?.resolve();
      } else if (barriers.length > 0) {
        reached.note("a failed barrier");
        barriers.shift()?.reject(new OracleError(each.code, "the barrier has failed"));
      }
    }
    await pass(1_001);
    timers.freeze();
    expect(violations).toEqual([]);
    expect(waiting, "every read ends by its deadline").toBe(0);
  }),
  { runs: 300, quickRuns: 200, afterRuns },
);
