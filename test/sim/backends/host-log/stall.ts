/** A connection that holds every copy of a record until its sender has given up on it. */
import * as fc from "fast-check";
import type { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import type { Hosts } from "../../../support/host-log/hosts.ts";

export const anyStall = fc.record({
  /** The number of consecutive records that are held. */
  records: fc.constantFrom(1, 1, 1, 2),
  /** The number of later records that reach the log first. */
  overtakenBy: fc.constantFrom(0, 0, 1, 2),
  isReversed: fc.boolean(),
  /** Whether a held append fails immediately. Otherwise, it returns once it has arrived. */
  fails: fc.boolean(),
  /** The time between the arrival of the held records and that of the next one. */
  leadMs: fc.constantFrom(0, 30),
});
type StallPlan = typeof anyStall extends fc.Arbitrary<infer T> ? T : never;

export class Stall {
  isReleased = false;
  readonly #hosts: Hosts;
  readonly #process: FaultyProcess;
  readonly #plan: StallPlan;
  readonly #records = new Set<Uint8Array>();
  readonly #held: (() => void)[] = [];

  constructor(hosts: Hosts, process: FaultyProcess, plan: StallPlan) {
    this.#hosts = hosts;
    this.#process = process;
    this.#plan = plan;
  }

  async append(bytes: Uint8Array): Promise<number> {
    const { records, overtakenBy, leadMs } = this.#plan;
    const { size } = this.#records.add(bytes);
    if (size <= records) return this.#hold(bytes);
    if (size > records + overtakenBy) {
      this.release();
      await this.#hosts.pass(leadMs);
    }
    return this.#process.append(bytes);
  }

  release(): void {
    this.isReleased = true;
    if (this.#plan.isReversed) this.#held.reverse();
    for (const arrive of this.#held.splice(0)) arrive();
  }

  #hold(bytes: Uint8Array): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#held.push(() => {
        const appending = this.#hosts.backend.append(bytes);
        this.#process.timers.after(1, () => resolve(appending));
      });
      if (this.#plan.fails) reject(new Error("the connection was lost"));
    });
  }
}
