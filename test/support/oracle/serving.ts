/**
 * A `Serving` without gRPC. The test controls its driver, and the commands that the driver receives
 * are recorded.
 */
import { expect } from "vitest";
import type { LogFields } from "../../../src/lib/base/logger.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { ServerTimers } from "../../../src/lib/platform/timers.ts";
import type { ConsensusDriver, Submitted } from "../../../src/oracle/driver.ts";
import {
  type MemoryDriver,
  type MemoryDriverOptions,
  memoryDriver,
} from "../../../src/oracle/drivers/memory.ts";
import type { OracleCommand, OracleOutcome } from "../../../src/oracle/rules/command.ts";
import { type GrantedTimestamps, Serving } from "../../../src/server/requests/serving.ts";
import type { Answer } from "../../../src/server/shared/answer.ts";
import {
  type OracleServerOptions,
  resolveServerOptions,
} from "../../../src/server/shared/options.ts";
import { type Hint, packed, readHint, START_MS } from "./served.ts";

export const DAY_MS = 86_400_000;
export const NOT_LEADER = {
  ok: false,
  failure: { code: Status.FAILED_PRECONDITION, details: "not leader", trailers: expect.anything() },
};
export const LEASE = { holder: new Uint8Array([1]), holderEpoch: 5n, ttlMs: 10_000n };

/** The largest step by which `elapse` advances the clock. */
const STEP_MS = 50;

export interface ServingWorldOptions extends Partial<OracleServerOptions> {
  readonly memory?: MemoryDriverOptions | undefined;
  /** The driver of an earlier world, to be served again. */
  readonly on?: MemoryDriver | undefined;
}

export interface ServingWorld {
  readonly serving: Serving;
  readonly driver: MemoryDriver;
  readonly clock: { now: number };
  /** Every command that was submitted, in order. */
  readonly commands: OracleCommand[];
  readonly log: { readonly level: string; readonly message: string; readonly fields: LogFields }[];
  /** Advances the timers and the monotonic clock, but not `clock`. */
  pass(ms: number): Promise<void>;
  /** Lets time pass: `clock` and the timers advance together. */
  elapse(ms: number): Promise<void>;
  /** Resolves when the timers have advanced by `ms`. */
  later(ms: number): Promise<void>;
  /** Resolves with the outcome of `run()`. */
  readonly ended: Promise<{ readonly error?: unknown }>;
  /** The submitted commands of one type, in order. */
  commandsOf<Type extends OracleCommand["type"]>(
    type: Type,
  ): Extract<OracleCommand, { type: Type }>[];
}

/**
 * Runs a `Serving`. The clock stands still until the test moves it; no event has been handled yet.
 */
export function runServing({ memory, on, ...options }: ServingWorldOptions = {}): ServingWorld {
  const clock = { now: START_MS };
  const commands: OracleCommand[] = [];
  const log: ServingWorld["log"] = [];
  const write = (level: string) => (fields: LogFields, message: string) =>
    void log.push({ level, message, fields });
  const driver = on ?? memoryDriver(memory);
  const recorded: ConsensusDriver = {
    ...driver,
    submit: (command) => {
      commands.push(command);
      return driver.submit(command);
    },
  };
  const timers = new ManualTimers();
  const serving = new Serving(
    resolveServerOptions({
      driver: recorded,
      clock: () => clock.now,
      logger: {
        debug: write("debug"),
        info: write("info"),
        warn: write("warn"),
        error: write("error"),
      },
      ...options,
    }),
    timers,
  );
  const ended = serving.run().then(
    () => ({}),
    (error: unknown) => ({ error }),
  );
  return {
    serving,
    driver,
    clock,
    commands,
    log,
    pass: (ms) => timers.pass(ms),
    elapse: async (ms) => {
      for (let left = ms; left > 0; left -= STEP_MS) {
        clock.now += Math.min(left, STEP_MS);
        await timers.pass(Math.min(left, STEP_MS));
      }
    },
    later: (ms) => timers.wait(ms, new AbortController().signal),
    ended,
    commandsOf: <Type extends OracleCommand["type"]>(type: Type) =>
      commands.filter(
        (command): command is Extract<OracleCommand, { type: Type }> => command.type === type,
      ),
  };
}

/** ServerTimers that the test advances. */
export class ManualTimers implements ServerTimers {
  readonly soon = setImmediate;
  #now = 0;
  readonly #due = new Set<{ at: number; readonly run: () => void; readonly everyMs?: number }>();

  /** The number of pending timers. */
  get count(): number {
    return this.#due.size;
  }

  now(): number {
    return this.#now;
  }

  every(ms: number, run: () => void): () => void {
    const timer = { at: this.#now + ms, run, everyMs: ms };
    this.#due.add(timer);
    return () => this.#due.delete(timer);
  }

  wait(ms: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        this.#due.delete(timer);
        signal.removeEventListener("abort", end);
        resolve();
      };
      const timer = { at: this.#now + ms, run: end };
      this.#due.add(timer);
      signal.addEventListener("abort", end);
    });
  }

  /** Pauses the process: timers that become due run only once, in the next `pass`. */
  freeze(ms: number): void {
    this.#now += ms;
    for (const timer of this.#due) timer.at = Math.max(timer.at, this.#now);
  }

  async pass(ms: number): Promise<void> {
    const until = this.#now + ms;
    for (;;) {
      const next = [...this.#due].sort((a, b) => a.at - b.at)[0];
      if (next === undefined || next.at > until) break;
      this.#now = next.at;
      if (next.everyMs === undefined) this.#due.delete(next);
      else next.at += next.everyMs;
      next.run();
      await settle();
    }
    this.#now = until;
  }
}

/** Starts a `Serving` with a window of one second, and waits until it serves its first epoch. */
export async function startServing(options: ServingWorldOptions = {}): Promise<ServingWorld> {
  const world = runServing({ windowAheadMs: 1_000, failoverAdvanceMs: 1_000, ...options });
  await settle();
  expect(world.serving.state.type).toBe("serving");
  return world;
}

/** Runs the pending work that does not wait for a timer. */
export async function settle(): Promise<void> {
  for (let turns = 0; turns < 5; turns++) await new Promise((resolve) => setImmediate(resolve));
}

/** The decoded trailer of a refusal. */
export function hintOf(answer: Answer<unknown>): Hint | "absent" {
  const [trailer] = answer.ok ? [] : (answer.failure.trailers ?? []);
  if (trailer === undefined) return "absent";
  const [name, value] = trailer;
  expect(name).toBe("tsoracle-leader-hint-bin");
  return readHint(new Uint8Array(Buffer.from(value, "base64")));
}

/** Returns the value of an answer, or throws if it is a refusal. */
export function value<T>(answer: Answer<T>): T {
  if (!answer.ok) {
    throw new Error(`answered with ${answer.failure.code}: ${answer.failure.details}`);
  }
  return answer.value;
}

export async function takeTimestamp({ serving }: ServingWorld): Promise<bigint> {
  return firstOf(value(await serving.getTs(1)));
}

export const applied = (outcome: Exclude<OracleOutcome, { type: "fenced" }>): Submitted => ({
  type: "applied",
  outcome,
});

/** The first timestamp of a grant, packed. */
export function firstOf({ grant }: GrantedTimestamps): bigint {
  return packed(grant.physicalMs, grant.logicalStart);
}
