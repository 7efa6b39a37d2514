/**
 * Simulates a single node: the real server core, file driver, journal and rules with a virtual
 * clock and a faulty disk. The node is started several times; most of its lives end with a power
 * cut at a random operation of the disk. Checkers then judge the answers that clients got. The same
 * seed gives the same run.
 */

import { createHash } from "node:crypto";
import { createPrng, type Prng } from "../base/prng.ts";
import { DAY_MS } from "../format.ts";
import type { ConsensusDriver } from "../oracle/driver.ts";
import { fileDriver } from "../oracle/drivers/file.ts";
import { Serving } from "../server/requests/serving.ts";
import { resolveServerOptions } from "../server/shared/options.ts";
import type { ServerTimers } from "../timers.ts";
import { FaultyDisk, type PowerCut } from "./faulty-disk.ts";
import { type CallResult, OracleCallers, sampleState } from "./oracle-callers.ts";

const DIRECTORY = "/data";
const JUMPS_MS = [0, 1, 50, 5_000, DAY_MS, 30 * DAY_MS, -1, -100, -10_000, -30 * DAY_MS] as const;

/** Drawn from the seed. Limits are tiny, so that rare cases become common. */
export interface SingleNodeSettings {
  /** How often the node is started. */
  readonly lives: number;
  /** Rounds of calls in a life. */
  readonly rounds: number;
  /** How many calls are made at a time, at most. */
  readonly callers: number;
  readonly segmentBytes: number;
  readonly windowAheadMs: number;
  readonly failoverAdvanceMs: number;
  readonly clock: "steady" | "frozen" | "wild";
  readonly powerCut: "drops" | "keeps" | "tears";
  /** Probability that a life ends without a power cut. */
  readonly orderly: number;
  /** Disk operations until a power cut, on average. */
  readonly operationsPerLife: number;
}

export interface SingleNodeReport {
  readonly seed: number;
  readonly settings: SingleNodeSettings;
  readonly violations: readonly object[];
  readonly powerCuts: number;
  readonly requests: number;
  /** Requests without an answer that may have changed something. */
  readonly uncertain: number;
  readonly timestamps: number;
  readonly diskOperations: number;
  /** A hash of all events in their order. */
  readonly trace: string;
}

export async function simulateSingleNode(seed: number): Promise<SingleNodeReport> {
  const prng = createPrng(seed);
  const simulation = new Simulation(seed, prng, drawSettings(prng));
  for (let life = 0; life < simulation.settings.lives; life++)
    await simulation.runLife(life === simulation.settings.lives - 1);
  return simulation.report();
}

function drawSettings(prng: Prng): SingleNodeSettings {
  return {
    lives: 2 + prng.below(8),
    rounds: 5 + prng.below(30),
    callers: 1 + prng.below(12),
    segmentBytes: prng.pick([4096, 8192, 16_384]),
    windowAheadMs: prng.pick([1, 10, 100, 3_000]),
    failoverAdvanceMs: prng.pick([1, 5, 1_000]),
    clock: prng.pick(["steady", "frozen", "wild"]),
    powerCut: prng.pick(["drops", "keeps", "tears"]),
    orderly: prng.pick([0, 0.2, 0.8]),
    operationsPerLife: prng.pick([5, 30, 200]),
  };
}

class Simulation {
  readonly settings: SingleNodeSettings;
  readonly #seed: number;
  readonly #prng: Prng;
  readonly #trace = createHash("sha256");
  #disk = new FaultyDisk();
  #clockMs = 1_800_000_000_000;
  /** It runs on while the node is down. */
  #monotonicMs = 0;
  /** The highest clock on record that any life has shown. */
  #recordedClockMs = 0;
  /** The clock of the history: it counts calls and answers. */
  #moment = 0n;
  #powerCuts = 0;
  #requests = 0;
  #diskOperations = 0;
  /** The simulated process still runs after a power cut, but its answers reach no client. */
  #hasPower = true;
  readonly #callers: OracleCallers;

  /** The highest limit of sequences that a server has shown. */
  #maxKeys = 0;
  readonly #loweredLimits: object[] = [];

  constructor(seed: number, prng: Prng, settings: SingleNodeSettings) {
    this.#seed = seed;
    this.#prng = prng;
    this.settings = settings;
    this.#callers = new OracleCallers({
      prng,
      clockMs: () => this.#recordedClockMs,
      note: (...what) => this.#note(...what),
    });
  }

  /**
   * Runs the node from its start to a power cut or its close. The last life has no power cut, and
   * ends with a read of the whole state.
   */
  async runLife(isLast: boolean): Promise<void> {
    const { rounds, orderly, operationsPerLife } = this.settings;
    this.#hasPower = true;
    const cutAt =
      isLast || this.#prng.chance(orderly)
        ? Number.POSITIVE_INFINITY
        : 1 + this.#prng.below(operationsPerLife * 2);
    const disk = this.#disk;
    disk.before = ({ number, name }) => {
      this.#note("disk", number, name);
      if (number >= cutAt && this.#hasPower) this.#cutPower();
    };
    const driver = await this.#open(disk);
    if (driver !== undefined) {
      const timers = new VirtualTimers(() => this.#monotonicMs);
      const options = {
        driver,
        clock: () => this.#clockMs,
        windowAheadMs: this.settings.windowAheadMs,
        leaseTtlFloorMs: 1,
        limits: { maxKeys: this.#prng.pick([2, 3, 4]) },
      };
      const serving = new Serving(
        resolveServerOptions({ ...options, failoverAdvanceMs: this.settings.failoverAdvanceMs }),
        timers,
      );
      const ended = serving.run().catch((error: unknown) => this.#onEnd(error));
      for await (const state of serving.states()) if (state.type === "serving") break;
      this.#checkLimit(serving);
      for (let round = 0; round < rounds && this.#hasPower; round++)
        await this.#round(serving, timers);
      this.#checkLimit(serving);
      if (isLast) await this.#readState(serving);
      serving.stop();
      await ended;
      await driver.close().catch(() => undefined); // fails without power
    }
    this.#diskOperations += disk.operations;
    if (this.#hasPower) this.#disk = disk.kill();
  }

  /** A limit that a server has shown is durable, so later ones show at least this. */
  #checkLimit({ view, state }: Serving): void {
    const { maxKeys = 0 } = view.limits ?? {};
    if (state.type === "serving" && maxKeys < this.#maxKeys)
      this.#loweredLimits.push({ type: "limit-lowered", from: this.#maxKeys, to: maxKeys });
    this.#maxKeys = Math.max(this.#maxKeys, maxKeys);
  }

  report(): SingleNodeReport {
    const { timestamps, uncertain } = this.#callers.counts;
    const { violations: found, undecided } = this.#callers.judge();
    const violations = [...found, ...this.#loweredLimits];
    return {
      seed: this.#seed,
      settings: this.settings,
      violations: undecided ? [...violations, { type: "undecided" }] : violations,
      powerCuts: this.#powerCuts,
      requests: this.#requests,
      uncertain,
      timestamps,
      diskOperations: this.#diskOperations,
      trace: this.#trace.digest("hex"),
    };
  }

  #cutPower(): void {
    const { powerCut } = this.settings;
    const what: PowerCut = powerCut === "tears" ? this.#prng : powerCut;
    this.#hasPower = false;
    this.#powerCuts += 1;
    this.#note("power cut");
    this.#disk = this.#disk.powerCut(what);
  }

  async #open(disk: FaultyDisk): Promise<ConsensusDriver | undefined> {
    try {
      return await fileDriver({
        directory: DIRECTORY,
        disk,
        segmentBytes: this.settings.segmentBytes,
      });
    } catch (error) {
      if (!this.#hasPower) return undefined;
      throw error; // every disk that a power cut leaves must open
    }
  }

  #onEnd(error: unknown): void {
    if (this.#hasPower) throw error;
  }

  /** Makes some calls at once, and moves the clock while they wait. */
  async #round(serving: Serving, timers: VirtualTimers): Promise<void> {
    const calls = Array.from({ length: 1 + this.#prng.below(this.settings.callers) }, () =>
      this.#call(serving),
    );
    if (this.#prng.chance(0.3)) timers.fire();
    this.#moveClock();
    await Promise.all(calls);
  }

  #call(serving: Serving): Promise<void> {
    this.#requests += 1;
    return this.#callers.callAny((request) => this.#observe(serving, () => request(serving)));
  }

  async #readState(serving: Serving): Promise<void> {
    const { answer, fate: _, ...times } = await this.#observe(serving, () => serving.readView());
    if (!answer?.ok) throw new Error("the node serves until the end of its last life");
    this.#callers.recordState(sampleState(answer.value.view), times);
  }

  /** The answer is missing where the power was cut before it. */
  async #observe<T>(serving: Serving, request: () => Promise<T>): Promise<CallResult<T>> {
    const invokedAt = this.#nextMoment();
    const answer = await request();
    this.#recordedClockMs = Math.max(this.#recordedClockMs, serving.view.clock);
    return {
      invokedAt,
      respondedAt: this.#nextMoment(),
      answer: this.#hasPower ? answer : undefined,
      fate: "ended",
    };
  }

  #nextMoment(): bigint {
    this.#moment += 1n;
    return this.#moment;
  }

  /** A wild clock jumps, but less than `maxClockJumpMs`, which servers refuse to follow. */
  #moveClock(): void {
    const { clock } = this.settings;
    this.#monotonicMs += 10;
    if (clock === "steady") this.#clockMs += this.#prng.below(20);
    if (clock === "wild") this.#clockMs += this.#prng.pick(JUMPS_MS);
  }

  #note(...what: readonly unknown[]): void {
    this.#trace.update(`${what.join(" ")}\n`);
  }
}

/** Repeated work runs when the simulation calls `fire`; other waits end at once. */
class VirtualTimers implements ServerTimers {
  readonly #repeating = new Set<() => void>();
  readonly now: () => number;
  readonly soon = setImmediate;

  constructor(now: () => number) {
    this.now = now;
  }

  every(_ms: number, run: () => void): () => void {
    this.#repeating.add(run);
    return () => this.#repeating.delete(run);
  }

  wait(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve));
  }

  fire(): void {
    for (const run of this.#repeating) run();
  }
}
