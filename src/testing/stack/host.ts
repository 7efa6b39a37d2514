/**
 * What runs in a simulated process besides the log: the real server code on the oracle's channel,
 * and the application on the channel of its ledger. All time comes from the simulation.
 */
import { type Channel, channel } from "../../channels/channel.ts";
import type { ReplicatedLog } from "../../log.ts";
import { logDriver } from "../../oracle/drivers/log.ts";
import type { GivenLimits } from "../../oracle/rules/limits.ts";
import { Serving } from "../../server/requests/serving.ts";
import { resolveServerOptions, type ServerClaimOptions } from "../../server/shared/options.ts";
import type { ServerTimers } from "../../timers.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { SimulatedLog } from "../cluster/log.ts";
import type { SimulatedProcess } from "../cluster/process.ts";
import type { VirtualTasks } from "../cluster/virtual-tasks.ts";
import type { RequestWatcher } from "../cluster/workload.ts";
import type { StackTime } from "./clock.ts";
import type { LeaseClockRecord } from "./lease-clock.ts";
import type { StackMachine } from "./machine.ts";

export interface HostSettings {
  readonly windowAheadMs: number;
  readonly failoverAdvanceMs: number;
  /**
   * How many commands of the oracle may be in the log undecided. Others wait in the host, some of
   * them until another node leads.
   */
  readonly windowEntries: number;
}

export interface HostParts {
  readonly cluster: Cluster;
  readonly time: StackTime;
  /** Runs the code that timers and answers wake. */
  readonly tasks: VirtualTasks;
  readonly process: SimulatedProcess;
  readonly machine: StackMachine;
  readonly watcher: RequestWatcher;
  readonly settings: HostSettings;
  readonly limits: GivenLimits | undefined;
  readonly claims: ServerClaimOptions | undefined;
  /** As `ReplicatedLog.membersWithoutFormat`; absent in an old release. */
  readonly membersWithoutFormat: ReplicatedLog["membersWithoutFormat"];
  readonly clock: () => number;
  readonly leaseClock: LeaseClockRecord;
  /** Time from a change of leadership until the server learns of it. */
  readonly newsUs: number;
  /** The server cannot serve any more. No simulated fault should cause that. */
  readonly onFault: (fault: unknown) => void;
}

export class Host {
  readonly process: SimulatedProcess;
  readonly machine: StackMachine;
  readonly log: SimulatedLog;
  readonly serving: Serving;
  readonly ledger: Channel;
  readonly newsUs: number;
  readonly #timers: HostTimers;
  /** Events that arrived while the process was paused, as in the buffers of its sockets. */
  #unread: (() => void)[] = [];

  constructor({
    cluster,
    time,
    tasks,
    process,
    machine,
    watcher,
    settings,
    limits,
    claims,
    membersWithoutFormat,
    clock,
    leaseClock,
    newsUs,
    onFault,
  }: HostParts) {
    this.newsUs = newsUs;
    this.process = process;
    this.machine = machine;
    this.log = new SimulatedLog(cluster, process, watcher, membersWithoutFormat);
    this.ledger = channel(this.log, "ledger");
    this.#timers = new HostTimers({ time, tasks, deliver: (run) => this.deliver(run) });
    const driver = logDriver({
      log: channel(this.log, "oracle", { windowEntries: settings.windowEntries }),
      machine: machine.oracle,
      endpointOf: (node) => `node-${node}`,
    });
    this.serving = new Serving(
      resolveServerOptions({
        ...settings,
        driver: leaseClock.watch(driver),
        clock,
        limits,
        claims,
        leaseTtlFloorMs: 1,
      }),
      this.#timers,
    );
    void this.serving.run().catch(onFault);
  }

  /** Runs an event now, or when the process resumes. Drops it if the process has ended. */
  deliver(run: () => void): void {
    if (!this.process.alive) return;
    if (this.process.paused) this.#unread.push(run);
    else run();
  }

  resumed(): void {
    const unread = this.#unread;
    this.#unread = [];
    for (const run of unread) run();
  }

  /** Hours have passed at once: runs what is due. */
  skipped(): void {
    this.#timers.skipped();
  }

  /**
   * Stops the server of a process that has ended. It can answer nothing any more, but would keep
   * waiting calls in memory until its signals are aborted.
   */
  end(): void {
    this.serving.stop();
  }

  /** Stops the timers that repeat. From now on the host only answers requests. */
  stopPeriodicWork(): void {
    this.#timers.canRepeat = false;
  }
}

class HostTimers implements ServerTimers {
  readonly #time: StackTime;
  readonly #tasks: VirtualTasks;
  readonly #deliver: (run: () => void) => void;
  /** Whether `every` still calls its functions. */
  canRepeat = true;
  /** What `every` calls. */
  readonly #repeated = new Set<() => void>();

  constructor({
    time,
    tasks,
    deliver,
  }: Pick<HostParts, "time" | "tasks"> & { readonly deliver: (run: () => void) => void }) {
    this.#time = time;
    this.#tasks = tasks;
    this.#deliver = deliver;
  }

  now(): number {
    return this.#time.nowMs;
  }

  soon(run: () => void): void {
    this.#after(0, run);
  }

  every(ms: number, run: () => void): () => void {
    this.#repeated.add(run);
    const next = (): void => {
      if (!this.#repeated.has(run) || !this.canRepeat) return;
      run();
      this.#after(ms, next);
    };
    this.#after(ms, next);
    return () => {
      this.#repeated.delete(run);
    };
  }

  skipped(): void {
    if (this.canRepeat) for (const run of this.#repeated) this.#deliver(run);
  }

  wait(ms: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      signal.addEventListener("abort", () => resolve(), { once: true });
      this.#after(ms, resolve);
    });
  }

  #after(ms: number, run: () => void): void {
    this.#tasks.after(ms * 1000, () => this.#deliver(run));
  }
}
