/** Runs a fault schedule on real nodes under load, and checks the client history. */
import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../../../src/lib/base/errors.ts";
import type { Seen } from "../../../test/support/processes/client-history.ts";
import { ClusterRun } from "../../../test/support/processes/cluster-run.ts";
import { ProcessorWaits } from "../../../test/support/processes/processor-waits.ts";
import { changeAnswers, changeRecovery } from "./injections.ts";
import { ChangingMembers } from "./members.ts";
import { Meter, type Second } from "./meter.ts";
import { StressedNodes, type StruckNodes } from "./nodes.ts";
import {
  type FaultTimes,
  findRecoveryViolations,
  type Recovery,
  type RecoveryHistory,
} from "./recovery.ts";
import { type Fault, hasNewMembers, leavesMajority, QUIET_MS, type Schedule } from "./schedule.ts";

const LOAD = { processes: 2, callers: 24, progress: 40 };

/** A fault as it occurred. Times are in seconds since clients were first served. */
export interface Happened extends Recovery {
  readonly name: string;
  readonly fromS: number;
  readonly toS: number;
}

export interface StressResult {
  readonly seconds: readonly Second[];
  /** The first entry is the startup, which is checked like a fault. */
  readonly faults: readonly Happened[];
  readonly violations: readonly unknown[];
  /** A human-readable summary of the calls by kind and outcome. */
  readonly figures: string;
}

export interface Watcher {
  /** Called once per second. `fault` is the active fault, if any. */
  readonly onSecond: (index: number, second: Second, fault: string | undefined) => void;
}

/**
 * @param injected the names of the violations that the checkers must detect
 * @param nodeArgs further flags of every node
 */
export async function runSchedule(
  schedule: Schedule,
  injected: readonly string[],
  watcher: Watcher,
  nodeArgs: readonly string[],
): Promise<StressResult> {
  const knowsAll = hasNewMembers(schedule); // no node stays a member for long
  const nodes: StruckNodes = await (knowsAll ? ChangingMembers : StressedNodes).start(nodeArgs);
  const run = await ClusterRun.on(nodes, schedule.seed, { ...LOAD, knowsAll });
  const waits = new ProcessorWaits(() => [...nodes.pids, ...run.pids]);
  try {
    const stress = new Stress(nodes, run, watcher);
    const errors = await stress.suffer(schedule).then(
      () => [],
      (error: unknown) => [messageOf(error)],
    );
    const result = await stress.findViolations(errors, injected, (from, to) =>
      waits.between(from, to),
    );
    if (result.violations.length > 0 && injected.length === 0) run.save();
    return result;
  } finally {
    waits.stop();
    await run.end();
  }
}

class Stress {
  readonly #nodes: StruckNodes;
  readonly #run: ClusterRun<StruckNodes>;
  readonly #startedAt = process.hrtime.bigint();
  readonly #meter = new Meter(this.#startedAt);
  readonly #timer: NodeJS.Timeout;
  readonly #faults: Omit<FaultTimes, "quietUntil">[] = [];
  #fault: string | undefined;

  constructor(nodes: StruckNodes, run: ClusterRun<StruckNodes>, { onSecond }: Watcher) {
    this.#nodes = nodes;
    this.#run = run;
    const at = this.#startedAt;
    this.#faults.push({ name: "start", beganAt: at, endedAt: at, leavesMajority: true });
    let told = 0;
    this.#timer = setInterval(() => {
      this.#meter.read(run.seen);
      // Clients report their results with a short delay.
      for (; told + 1 < this.#seconds(); told++) {
        onSecond(told, this.#meter.second(told), this.#fault);
      }
    }, 500);
  }

  /** @throws Error if a node exits unexpectedly or the cluster does not recover */
  async suffer({ seconds, faults }: Schedule): Promise<void> {
    for (const fault of faults) {
      await this.#passUntil(fault.atMs);
      await this.#meet(fault);
    }
    await this.#passUntil(seconds * 1_000);
  }

  /** Stops the load and checks the history. */
  async findViolations(
    errors: readonly unknown[],
    injected: readonly string[],
    waitedMs: RecoveryHistory["waitedMs"],
  ): Promise<StressResult> {
    const until = process.hrtime.bigint();
    clearInterval(this.#timer);
    const { seen } = this.#run;
    for (const { grants } of seen) grants.splice(0, grants.length, ...grants.map(inRealTime));
    for (const one of seen.slice(0, 1)) changeAnswers(injected, one);
    const told = await this.#run.findViolations().catch((error: unknown) => [messageOf(error)]);
    this.#meter.read(seen);
    const faults = this.#faults.map(
      (fault, index): FaultTimes => ({
        ...fault,
        quietUntil: this.#faults[index + 1]?.beganAt ?? until,
      }),
    );
    const history: RecoveryHistory = {
      failed: seen.flatMap(({ failed }) => failed),
      answeredAt: this.#meter.answeredAt(),
      waitedMs,
    };
    const recovery = changeRecovery(injected, history, faults);
    const happened = faults.map(
      (fault): Happened => ({
        name: fault.name,
        fromS: this.#secondsAt(fault.beganAt),
        toS: this.#secondsAt(fault.endedAt),
        ...findRecoveryViolations(fault, recovery),
      }),
    );
    return {
      seconds: this.#meter.seconds().slice(0, this.#secondsAt(until)),
      faults: happened,
      violations: [...errors, ...told, ...happened.flatMap(({ violations }) => violations)],
      figures: this.#run.figures(),
    };
  }

  async #meet(fault: Fault): Promise<void> {
    const { forMs, blows } = fault;
    this.#fault = blows.join(" and ");
    const beganAt = process.hrtime.bigint();
    const suffer = async (): Promise<() => Promise<boolean>> => {
      const end = await this.#nodes.strike(blows);
      if (blows.includes("rush")) await delay(forMs);
      return end;
    };
    const end = await this.#run.strike(suffer); // every caller has a call in flight
    await delay(forMs - Number(process.hrtime.bigint() - beganAt) / 1e6);
    const hasHappened = await end();
    const name = hasHappened ? this.#fault : `${this.#fault} (a failpoint was not reached)`;
    const endedAt = process.hrtime.bigint();
    this.#faults.push({ name, beganAt, endedAt, leavesMajority: leavesMajority(fault) });
    this.#fault = undefined;
    await this.#run.settle();
    await this.#nodes.waitForCatchUp();
    await this.#passUntil(this.#secondsAt(endedAt) * 1_000 + QUIET_MS);
  }

  async #passUntil(ms: number): Promise<void> {
    for (let left = 1; left > 0;) {
      this.#nodes.checkNodes();
      left = ms - this.#seconds() * 1_000;
      await delay(Math.max(0, Math.min(left, 250)));
    }
  }

  #seconds(): number {
    return this.#secondsAt(process.hrtime.bigint());
  }

  #secondsAt(time: bigint): number {
    return Number(time - this.#startedAt) / 1e9;
  }
}

const DAY_MS = 86_400_000n;

/**
 * A leader reports the expiry of a lease by its own clock, which may have jumped three days ahead.
 * The checker compares the expiry with the clients' clock.
 */
function inRealTime(grant: Seen["grants"][number]): Seen["grants"][number] {
  const { expiresAtMs } = grant;
  return expiresAtMs > BigInt(Date.now()) + DAY_MS
    ? { ...grant, expiresAtMs: expiresAtMs - 3n * DAY_MS }
    : grant;
}
