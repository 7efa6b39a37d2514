import { describe, expect, test } from "vitest";
import { listScenarios, runScenario } from "../../support/data-driven.ts";
import { PaxosWorld } from "../../support/paxos/paxos-world.ts";

describe("scenarios (UPDATE=1 rewrites them)", () => {
  for (const { name, file } of listScenarios()) {
    test(name, () => {
      const world = new PaxosWorld();
      const { written, happened } = runScenario(file, (command) => world.run(command));
      expect(happened).toBe(written);
    });
  }
});
