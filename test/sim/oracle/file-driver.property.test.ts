/** The file driver is compared with a state machine in memory, while any disk operation can fail. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { ConsensusDriver } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { OracleMachine, type Transaction } from "../../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { anyProcessFaults, runProcess } from "../../support/disk/process-faults.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import {
  anyCommit,
  buildCommand,
  buildTakeOver,
  printState,
} from "../../support/stores/stored-commands.ts";

const OPTIONS = { directory: "/data", segmentBytes: 4_096 };
const reached = new Reached();

const anyProcess = fc.record({
  commits: fc.array(anyCommit, { maxLength: 20, size: "max" }),
  faults: anyProcessFaults,
  /** The number of microtasks by which each operation on a new base is delayed. */
  baseDelay: fc.constantFrom(0, 20, 60),
  isClosed: fc.boolean(),
});

property(
  "a restart recovers every acknowledged commit, and all or none of a commit with an unknown outcome",
  fc.property(fc.array(anyProcess, { maxLength: 8 }), async (processes) => {
    const expected = new Expected();
    let disk = new FaultyDisk();
    for (const { commits, faults, baseDelay, isClosed } of processes) {
      disk = await runProcess(disk, faults, async () => {
        delayBases(disk, baseDelay);
        const node = await expected.start(disk);
        let isWorking = await expected.commit(node, buildTakeOver(node.epoch, expected.state));
        for (const steps of commits) {
          if (!isWorking) break;
          const commands = steps.map((step) => buildCommand(step, expected.state));
          isWorking = await expected.commit(node, commands);
        }
        // "A node stops after a failed write". Its close loses nothing, which the next start
        // checks.
        if (isClosed) await node.driver.close().catch(() => undefined);
      });
    }
    await expected.start(disk);
  }),
  {
    runs: 80,
    quickRuns: 80,
    afterRuns: reached.require(80, ["unknown commit kept", "unknown commit lost", "base"]),
  },
);

property(
  "a base of several parts keeps the commits that arrive while it is written",
  fc.property(
    fc.array(fc.constantFrom(1, 990, 1_010), { minLength: 4, maxLength: 6 }),
    fc.constantFrom(0, 20, 60),
    async (sizes, baseDelay) => {
      const expected = new Expected();
      const disk = new FaultyDisk();
      delayBases(disk, baseDelay);
      const node = await expected.start(disk);
      await expected.commit(node, buildTakeOver(node.epoch, expected.state));
      for (const [at, length] of sizes.entries()) {
        const groups = Array.from({ length }, (_, key) => [{ key: `${at * 300 + key}`, count: 1 }]);
        assert.ok(await expected.commit(node, [{ type: "sequence", groups }]));
      }
      // The disk is in memory, so the base is complete by the next turn of the event loop.
      await new Promise(setImmediate);
      // Several restarts make the driver write another base.
      let restarted = disk.powerCut();
      for (let restarts = 0; restarts < 5; restarts++) {
        await (await fileDriver({ ...OPTIONS, disk: restarted })).close();
        restarted = restarted.powerCut();
      }
      await expected.start(restarted);
    },
  ),
  { runs: 4, quickRuns: 4 },
);

interface Node {
  readonly driver: ConsensusDriver;
  readonly epoch: Epoch;
}

/** The state that callers have been told about. */
class Expected {
  readonly #machine = new OracleMachine();
  readonly state = this.#machine.state;
  #unknown: Transaction | undefined;
  #epoch = 0n;

  async start(disk: FaultyDisk): Promise<Node> {
    // The first start is repeated until it succeeds.
    const driver = await fileDriver({ ...OPTIONS, disk, create: this.#epoch === 0n });
    const { value } = await driver.leadership()[Symbol.asyncIterator]().next();
    assert.ok(
      value?.role === "leader" && value.epoch > this.#epoch,
      "each start has a higher epoch",
    );
    this.#epoch = value.epoch;
    assert.ok(await driver.confirm(value.epoch, { view: true }));
    const found = printDriver(driver);
    if (this.#unknown !== undefined) {
      const isKept = found !== printState(this.state);
      reached.note(isKept ? "unknown commit kept" : "unknown commit lost");
      if (isKept) this.#unknown.commit();
      else this.#unknown.abandon();
      this.#unknown = undefined;
    }
    assert.equal(found, printState(this.state));
    return { driver, epoch: value.epoch };
  }

  /** Returns whether the commands were applied. */
  async commit({ driver, epoch }: Node, commands: readonly OracleCommand[]): Promise<boolean> {
    const transaction = this.#machine.begin({ epoch });
    for (const command of commands) transaction.apply(command);
    const answers = await Promise.all(commands.map((command) => driver.submit(command)));
    if (answers.every(({ type }) => type === "applied")) {
      transaction.commit();
      return true;
    }
    if (answers.every(({ type }) => type === "unknown")) this.#unknown = transaction;
    else transaction.abandon();
    assert.equal(printDriver(driver), printState(this.state), "a failed commit is not visible");
    const next = await driver.submit({ type: "sequence", groups: [[{ key: "a", count: 1 }]] });
    assert.equal(next.type, "not-applied", "no commit follows a failed one");
    assert.equal(await driver.confirm(epoch), false, "a failed driver does not lead");
    return false;
  }
}

function printDriver(driver: ConsensusDriver): string {
  const view = driver.view();
  assert.ok(view instanceof OracleTables);
  return printState(view);
}

function delayBases(disk: FaultyDisk, microtasks: number): void {
  const { before } = disk;
  disk.before = async (operation) => {
    if (operation.path.endsWith("wal-001fffffffffffff.tmp")) {
      reached.note("base");
      for (let waited = 0; waited < microtasks; waited++) await undefined;
    }
    await before?.(operation);
  };
}
