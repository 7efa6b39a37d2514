/**
 * Slows a revert down, so that its batches neither grow the feed towards its limit, nor make a
 * consumer rebuild.
 */
import { listBacklogs } from "../../machine/backlog.ts";
import { CONSUMER_LIMITS } from "../../server/rpc/machine-diagnosis.ts";
import type { Pace } from "../calls/reads.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import type { RepairParts } from "./repair.ts";

/**
 * The shares of the retention that one batch, and a consumer's lag with that batch, may take. The
 * rest is for the application's commands.
 */
const SHARE = { batch: 0.5, lag: 0.75 };
const POLL_MS = 50;

interface Lagging {
  readonly name: string;
  readonly position: number;
}

export class ConsumerPace {
  readonly #machine: DefinedMachine;
  readonly #parts: RepairParts;
  /** The last position of each consumer that a batch has waited for, and when it was first seen. */
  readonly #seen = new Map<string, { readonly position: number; readonly at: number }>();
  /** The consumer for which the revert is waiting. */
  awaited: string | undefined;

  constructor(machine: DefinedMachine, parts: RepairParts) {
    this.#machine = machine;
    this.#parts = parts;
  }

  /** The size of the largest batch that is safe for a current consumer. */
  get batchBytes(): number {
    const hasConsumers = listBacklogs(this.#machine.state.tables).length > 0;
    return hasConsumers ? SHARE.batch * this.#retentionBytes : Number.POSITIVE_INFINITY;
  }

  /** Waits until the feed has room for a batch. The deadline of the revert ends the wait. */
  async waitForRoom(bytes: number, pace: Pace): Promise<void> {
    for (;;) {
      const lagging = this.#listLagging(Math.min(bytes, this.batchBytes));
      const [first] = lagging.filter((each) => this.#isMoving(each));
      this.awaited = first?.name;
      if (first === undefined) return;
      await new Promise<void>((resolve) => this.#parts.timers.after(POLL_MS, resolve));
      await pace();
    }
  }

  get #retentionBytes(): number {
    return this.#machine.state.catalog.feed?.retentionBytes ?? 0;
  }

  #listLagging(bytes: number): readonly Lagging[] {
    return listBacklogs(this.#machine.state.tables)
      .filter((backlog) => backlog.bytes + bytes > SHARE.lag * this.#retentionBytes)
      .map(({ name, cursor }) => ({ name, position: cursor.position }));
  }

  /**
   * Whether a consumer has advanced recently. A stuck one would hold the revert until its deadline,
   * so it is ignored after the time at which the status reports it as lagging.
   */
  #isMoving({ name, position }: Lagging): boolean {
    const now = this.#parts.timers.now();
    const seen = this.#seen.get(name);
    if (seen?.position === position) return now - seen.at < CONSUMER_LIMITS.lagMs;
    this.#seen.set(name, { position, at: now });
    return true;
  }
}
