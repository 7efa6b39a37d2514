/** The driver of one conformance test, its leadership subscription, and the commands it is sent. */
import assert from "node:assert/strict";
import type { Epoch } from "../../lib/base/epoch.ts";
import type {
  ConsensusDriver,
  OracleView,
  ServedLeadership,
  Submitted,
} from "../../oracle/driver.ts";
import type { OracleCommand, OracleOutcome } from "../../oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../oracle/rules/limits.ts";
import type { Lease } from "../../oracle/rules/state.ts";
import { assertEqual } from "./assertions.ts";
import { Waits } from "./waits.ts";

/**
 * A driver created for one test, on a new, empty store. It must already be the leader, or become
 * the leader without further calls.
 * @category Extension points
 */
export interface DriverUnderTest {
  readonly driver: ConsensusDriver;
  /**
   * Simulates a restart: closes the most recent driver and opens a new one on the same store.
   * Provide this if the driver's state is durable.
   */
  readonly reopen?: (() => Promise<ConsensusDriver>) | undefined;
  /**
   * Makes another node take over, so that commits under the driver's current epoch are rejected
   * from now on. The driver does not have to notice yet. Provide this if the test can control
   * leadership.
   */
  readonly depose?: (() => void | Promise<void>) | undefined;
  /** Makes this node the leader again, with a new epoch. Required if `depose` is provided. */
  readonly lead?: (() => void | Promise<void>) | undefined;
  /** Called at the end of each test, even if it failed. */
  readonly cleanUp?: (() => void | Promise<void>) | undefined;
}

/** The clock of the leader in every command, in ms since 1970. */
export const NOW = 1_700_000_000_000;
export const FAILOVER_ADVANCE_MS = 100;
export const HOLDER = Uint8Array.of(1, 2, 3);

export class DriverFixture {
  driver: ConsensusDriver;
  readonly #underTest: DriverUnderTest;
  readonly #waits: Waits;
  #events: AsyncIterator<ServedLeadership> | undefined;

  constructor(underTest: DriverUnderTest, waits = new Waits()) {
    this.#waits = waits;
    this.#underTest = waits.watch("hooks", underTest);
    this.driver = waits.watch("driver", underTest.driver);
  }

  /** Returns the single subscription to the driver's leadership, starting it on first use. */
  events(): AsyncIterator<ServedLeadership> {
    this.#events ??= this.driver.leadership()[Symbol.asyncIterator]();
    return this.#events;
  }

  /** Waits until the driver reports that it leads. @returns its epoch */
  async leaderEpoch(): Promise<Epoch> {
    for (;;) {
      const { done, value } = await this.#waits.track("the driver leads", this.events().next());
      assert.ok(done !== true, "leadership() must not end while the driver is open, but it did");
      if (value?.role === "leader") return value.epoch;
    }
  }

  /** Waits until the driver leads, and submits the take-over. @returns the leader's epoch */
  async takeOver(): Promise<Epoch> {
    const epoch = await this.leaderEpoch();
    await this.applied("taken-over", takeOverCommand(epoch));
    return epoch;
  }

  /** Submits a command that must be applied, with an outcome of this type. */
  async applied<Type extends OracleOutcome["type"]>(
    type: Type,
    command: OracleCommand,
  ): Promise<Extract<OracleOutcome, { type: Type }>> {
    const submitted: Submitted = await this.driver.submit(command);
    if (submitted.type !== "applied") {
      assert.fail(
        `"${command.type}" must be applied, but submit() returned ${formatJson(submitted)}`,
      );
    }
    const { outcome } = submitted;
    if (outcome.type !== type) {
      assert.fail(
        `"${command.type}" must have the outcome "${type}", but it had ${formatJson(outcome)}`,
      );
    }
    return outcome as Extract<OracleOutcome, { type: Type }>;
  }

  /** Allocates one block of a sequence. @returns its first value, in an array */
  async grant(key: string, count: number): Promise<readonly bigint[]> {
    const { groups } = await this.applied("sequence", {
      type: "sequence",
      groups: [[{ key, count }]],
    });
    assertEqual(
      groups.map(({ type }) => type),
      ["granted"],
      `answers to one request for ${count} numbers of "${key}"`,
    );
    return groups.flatMap((group) => (group.type === "granted" ? group.starts : []));
  }

  async unsubscribe(): Promise<void> {
    await this.#events?.return?.();
    this.#events = undefined;
  }

  async reopen(): Promise<void> {
    const reopen = requireMethod(this.#underTest.reopen, "reopen");
    await this.unsubscribe();
    this.driver = this.#waits.watch("driver", await reopen());
  }

  async depose(): Promise<void> {
    await requireMethod(this.#underTest.depose, "depose")();
  }

  async lead(): Promise<void> {
    await requireMethod(this.#underTest.lead, "lead")();
  }

  async end(): Promise<void> {
    try {
      await this.driver.close();
      await this.unsubscribe();
    } finally {
      await this.#underTest.cleanUp?.();
    }
  }
}

export function takeOverCommand(epoch: Epoch) {
  return {
    type: "take-over",
    epoch,
    now: NOW,
    failoverAdvanceMs: FAILOVER_ADVANCE_MS,
    maxClockJumpMs: 86_400_000,
    limits: DEFAULT_LIMITS,
  } as const;
}

export function acquireCommand(epoch: Epoch) {
  return {
    type: "lease-acquire",
    epoch,
    now: NOW,
    holder: HOLDER,
    holderEpoch: 1n,
    ttlMs: 60_000,
  } as const;
}

/** The sequences, leases and limits of a view, in a form that can be compared. */
export function contentsOf(view: OracleView) {
  return {
    sequences: [...view.sequences()]
      .map(([key, { first, next }]) => [key, first, next] as const)
      .sort(([a], [b]) => (a < b ? -1 : 1)),
    leases: [...view.leases()].map(comparable).sort((a, b) => (a?.id ?? 0) - (b?.id ?? 0)),
    limits: view.limits,
  };
}

/** Copies the holder's bytes to an array: a driver may return them as a Buffer. */
export function comparable(lease: Lease | undefined) {
  return lease === undefined ? undefined : { ...lease, holder: [...lease.holder] };
}

function requireMethod<T>(method: T | undefined, name: string): T {
  assert.ok(
    method !== undefined,
    `this test needs \`${name}\`, which the driver under test does not provide: skip the test`,
  );
  return method;
}

function formatJson(value: unknown): string {
  return JSON.stringify(value, (_, raw) => (typeof raw === "bigint" ? `${raw}` : raw));
}
