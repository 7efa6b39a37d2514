import * as fc from "fast-check";
import { expect } from "vitest";
import { LIMIT_NAMES } from "../../../src/oracle/rules/limits.ts";
import { applyBytes, OracleLife, observe } from "../../support/oracle/oracle-life.ts";
import { OracleModel } from "../../support/oracle/oracle-model.ts";
import { anyLeaseLife, anyLife, type Step } from "../../support/oracle/oracle-steps.ts";
import { property } from "../../support/property.ts";

property(
  "the machine returns the model's outcome for every command, and then holds the same state",
  fc.property(anyLife, (steps) => compareWithModel(steps)),
  { quickRuns: 100, coreRuns: 25 },
);

property(
  "the machine and the model agree on leases, through changes of leader",
  fc.property(anyLeaseLife, (steps) => compareWithModel(steps)),
  { quickRuns: 100, coreRuns: 25 },
);

property(
  "a fenced command changes nothing, and a refused command changes only the clock",
  fc.property(anyLife, (steps) => {
    const life = new OracleLife();
    for (const step of steps) {
      const before = observe(life.machine.state);
      const issued = life.issue(step);
      const { type } = life.apply(issued);
      const after = observe(life.machine.state);
      const mayMoveClock = type === "refused" && issued.command.type !== "take-over";
      // Which leases are expired depends on the clock alone.
      if (mayMoveClock) {
        expect({ ...after, clock: before.clock, liveIds: before.liveIds }).toEqual(before);
      } else if (type === "fenced" || type === "refused") {
        expect(after).toEqual(before);
      }
    }
  }),
);

property(
  "the clock, the high water, the fence and the limits never go back",
  fc.property(anyLife, (steps) => {
    const life = new OracleLife();
    for (const step of steps) {
      const { limits, clock, highWater, fence } = life.machine.state;
      life.apply(life.issue(step));
      expect(life.machine.state.clock).toBeGreaterThanOrEqual(clock);
      expect(life.machine.state.highWater).toBeGreaterThanOrEqual(highWater);
      expect(life.machine.state.fence >= fence).toBe(true);
      for (const name of LIMIT_NAMES) {
        expect(life.machine.state.limits?.[name] ?? 0).toBeGreaterThanOrEqual(limits?.[name] ?? 0);
      }
    }
  }),
);

property(
  "a command from a superseded leader is always fenced",
  fc.property(anyLife, (steps) => {
    const life = new OracleLife();
    for (const step of steps) {
      const issued = life.issue(step);
      const { fence } = life.machine.state;
      const { type } = applyBytes(life.machine, issued);
      const { epoch } = issued.command;
      if (epoch !== undefined && (epoch < fence || epoch !== issued.epoch)) {
        expect(type).toBe("fenced");
      }
    }
  }),
);

function compareWithModel(steps: readonly Step[]): void {
  const life = new OracleLife();
  const model = new OracleModel();
  for (const step of steps) {
    const issued = life.issue(step);
    const expected = model.apply(issued.command, issued.epoch);
    const outcome = life.apply(issued);
    expect(outcome, `the outcome of a ${issued.command.type}`).toEqual(expected);
    expect(observe(life.machine.state), `the state after a ${issued.command.type}`).toEqual(
      model.observe(),
    );
  }
}
