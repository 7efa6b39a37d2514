/**
 * Runs asynchronous code in virtual time, so that a simulated process can use the real code of
 * servers. When a response or a timer settles a promise, all code that awaits it runs before the
 * next event of the simulation. Therefore the same seed gives the same run.
 */
import { isError, messageOf } from "../../lib/base/errors.ts";
import { soon } from "../../lib/platform/schedulers.ts";
import type { Cluster } from "./cluster.ts";
import type { Run, RunReport } from "./run.ts";
import type { ClusterUsers } from "./users.ts";

export class VirtualTasks {
  readonly #cluster: Cluster;
  #awake = false;
  #fault: Error | undefined;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /**
   * Call this after settling a promise, so that the code that awaits it runs before the next event.
   */
  wake(): void {
    this.#awake = true;
  }

  after(us: number, run: () => void): void {
    this.#cluster.at(this.#cluster.now + us, {
      type: "call",
      run: () => {
        run();
        this.wake();
      },
    });
  }

  sleep(us: number): Promise<void> {
    return new Promise((resolve) => this.after(us, resolve));
  }

  /** Lets `work` run in the background. If it rejects, the simulation fails. */
  run(work: Promise<unknown>): void {
    void work.catch((error: unknown) => this.fail(error));
  }

  fail(fault: unknown): void {
    this.#fault ??= isError(fault) ? fault : new Error(messageOf(fault));
  }

  /** Implements `ClusterUsers.takeWake`. @throws the first error of such code */
  takeWake(): boolean {
    if (this.#fault !== undefined) throw this.#fault;
    const awake = this.#awake;
    this.#awake = false;
    return awake;
  }
}

/** Executes a run whose users have asynchronous code. @throws the error that ends the run */
export async function runWithTasks(run: Run<ClusterUsers>): Promise<RunReport> {
  const steps = run.run();
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    await new Promise<void>(soon); // lets all settled promises run their callbacks
  }
}
