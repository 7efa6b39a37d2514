/** Runs the application's code so that an endless loop or a stray promise fails only its own call. */

import { type Context, createContext, Script } from "node:vm";
import { OracleError } from "../base/errors.ts";
import { LogLimiter } from "../base/log-limiter.ts";
import type { Logger } from "../base/logger.ts";
import { describeThrown, type Thrown } from "../machine/transaction.ts";
import type { PeerTimers } from "../timers.ts";
import { checkDebugger } from "./host/debugger.ts";
import { runIgnoringPromises, StartedPromises } from "./started-promises.ts";

/** A call or a migration. */
export interface Task {
  readonly command: string;
}

/** Announces that a task is about to run. If it returns a reason, the task must fail instead. */
export type Enter = (task: Task) => Thrown | undefined;

export interface TimeLimit {
  readonly ms: number;
  /** Enforces the limit regardless of its cost. */
  readonly isRequired: boolean;
}

/** The shortest time after which a command is stopped. */
export const COMMAND_LIMIT_MS = 10_000;
/** Enforcing a time limit starts a thread, so optional ones are limited to this rate and burst. */
const GUARDS = { everyMs: 50, burst: 20 };
const REPORT_EVERY_MS = 1_000;

export class Supervisor {
  readonly #machine: string;
  readonly #timers: PeerTimers;
  readonly #logger: Logger;
  readonly #stopped = new WeakMap<Task, Thrown>();
  readonly #limiter = new LogLimiter(REPORT_EVERY_MS);
  #guardedUntil = Number.NEGATIVE_INFINITY;

  constructor(machine: string, { timers, logger }: { timers: PeerTimers; logger: Logger }) {
    this.#machine = machine;
    this.#timers = timers;
    this.#logger = logger;
  }

  /** Runs `work` again whenever one of its tasks has to be stopped. It must have no side effects. */
  async run<T>(limit: TimeLimit, work: (enter: Enter) => T): Promise<T> {
    for (;;) {
      const promises = new StartedPromises<Task>();
      try {
        const done = this.#guard(limit, () =>
          work((task) => {
            promises.task = task;
            return this.#stopped.get(task);
          }),
        );
        if (done === undefined && promises.task !== undefined) {
          const detail = `it was stopped after running for ${limit.ms} ms`;
          this.#stop(promises.task, new OracleError("TSO_DEADLINE", detail));
        }
        const hasRejected = promises.size > 0 && (await this.#stopRejected(promises));
        if (done !== undefined && !hasRejected) return done.value;
      } finally {
        promises.stop();
      }
    }
  }

  /** Runs code whose outcome is optional. Returns undefined if it had to be stopped. */
  attempt<T>(work: () => T): T | undefined {
    const limit = { ms: COMMAND_LIMIT_MS, isRequired: false };
    return runIgnoringPromises(() => this.#guard(limit, work)?.value).value;
  }

  /** Logs a fault of a command, at most once per second for each event and command. */
  report(event: string, { command }: Task, detail: string): void {
    if (!this.#limiter.admit(this.#timers.now(), `${event} ${command}`)) return;
    const machine = this.#machine;
    this.#logger.warn({ event, machine, command }, `machine ${machine}: ${detail}`);
  }

  #stop(task: Task, error: unknown): void {
    if (this.#stopped.has(task)) return;
    this.#stopped.set(task, { error });
    // The round may never be repeated on this node, so its failures may never be reported.
    this.report("command-stopped", task, `${task.command} failed: ${describeThrown(error)}`);
  }

  /** A rejection that comes after the current turn of the event loop is too late to fail its task. */
  async #stopRejected(promises: StartedPromises<Task>): Promise<boolean> {
    const rejections: [Task, unknown, isHandled: () => boolean][] = [];
    let isLate = false;
    promises.catchAll((task, error, isHandled) => {
      if (!isLate) rejections.push([task, error, isHandled]);
      else if (!isHandled())
        this.report(
          "command-promise-rejected",
          task,
          `a promise that ${task.command} started was rejected after it had returned: ${describeThrown(error)}`,
        );
    });
    await new Promise<void>((resolve) => this.#timers.soon(resolve));
    isLate = true;
    const unhandled = rejections.filter(
      ([task, , isHandled]) => !isHandled() && !this.#stopped.has(task),
    );
    for (const [task, error] of unhandled) this.#stop(task, error);
    return unhandled.length > 0;
  }

  #guard<T>({ ms, isRequired }: TimeLimit, work: () => T): { readonly value: T } | undefined {
    const now = this.#timers.now();
    if (!isRequired && this.#guardedUntil > now) return { value: work() };
    this.#guardedUntil =
      Math.max(this.#guardedUntil, now - GUARDS.burst * GUARDS.everyMs) + GUARDS.everyMs;
    return checkDebugger(this.#logger) ? { value: work() } : runWithin(ms, work);
  }
}

let sandbox: { readonly script: Script; readonly context: Context } | undefined;

/** Returns undefined if `work` was terminated, in which case its `finally` blocks have not run. */
function runWithin<T>(ms: number, work: () => T): { readonly value: T } | undefined {
  sandbox ??= { script: new Script("work()"), context: createContext() };
  const { script, context } = sandbox;
  context["work"] = work;
  try {
    return { value: script.runInContext(context, { timeout: ms }) };
  } catch (error) {
    if (Object(error).code === "ERR_SCRIPT_EXECUTION_TIMEOUT") return undefined;
    throw error;
  } finally {
    context["work"] = undefined;
  }
}
