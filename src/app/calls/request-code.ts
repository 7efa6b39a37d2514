/**
 * Runs the queries and schemas that the requests of other processes start. They run in short
 * slices, between which the node serves commands and heartbeats. The steps of a slice share one
 * time limit, because each limit starts a thread.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { FAILURE_WORDS } from "../../lib/base/protocol-wording.ts";
import { runDetached } from "../../lib/platform/context.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import { describeThrown } from "../../machine/transaction.ts";
import type { Enter, Supervisor, Task } from "../process/supervisor.ts";
import { markRaisedIn } from "./concealment.ts";
import { type QueuedRequest, RequestQueue } from "./request-queue.ts";

/** A request of another process. */
export interface RemoteRequest extends QueuedRequest {
  /** How long it may wait for a leader, an index and its turn, in ms. */
  readonly waitMs: number;
  /** The time after which a query or a schema is stopped, in ms. */
  readonly limitMs: number;
}

/** One run of a query or a schema. It must have no side effects, because it can be stopped. */
export interface Step<T> extends Task {
  readonly run: () => T;
}

export type StepOutcome<T> =
  | { readonly status: "returned"; readonly value: T }
  | { readonly status: "threw"; readonly error: unknown };

export interface RequestCodeParts {
  readonly supervisor: Supervisor;
  readonly timers: PeerTimers;
  readonly onFault: (error: unknown) => void;
}

interface Job extends RemoteRequest {
  readonly steps: readonly Step<unknown>[];
  /** The outcomes of the steps that have run. */
  readonly outcomes: StepOutcome<unknown>[];
  readonly finish: () => void;
  readonly reject: (error: OracleError) => void;
}

const JOBS_MAX = 16_384;
/** The target duration of a slice, which ends after the step that reaches it. */
const SLICE_MS = 10;
/**
 * The break after a full slice, as a share of that slice's duration. It has a bound, because that
 * duration includes a suspension of the process.
 */
const BREAK = { share: 1 / 8, maxMs: 250 };

export class RequestCode {
  readonly #parts: RequestCodeParts;
  readonly #jobs = new RequestQueue<Job>();
  #isRunning = false;
  #failure: OracleError | undefined;

  constructor(parts: RequestCodeParts) {
    this.#parts = parts;
  }

  /**
   * Runs one step in the caller's turn.
   * @throws what the step throws, OracleError TSO_COMMAND_FAILED if it was stopped, or as `runSome`
   */
  async run<T>(step: Step<T>, request: RemoteRequest): Promise<T> {
    const [outcome] = await this.runSome([step], request);
    if (outcome?.status === "returned") return outcome.value;
    throw outcome?.error;
  }

  /**
   * Runs the first step, and as many of the others as fit into the caller's turn.
   * @throws OracleError TSO_OVERLOADED, TSO_DEADLINE or TSO_CLOSED, if no step has run
   */
  runSome<T>(steps: readonly Step<T>[], request: RemoteRequest): Promise<StepOutcome<T>[]> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#jobs.size === JOBS_MAX) {
        const detail = `${JOBS_MAX} requests are waiting to run a query or a schema, which is the limit`;
        throw new OracleError("TSO_OVERLOADED", detail);
      }
      const outcomes: StepOutcome<T>[] = [];
      const finish = (): void => resolve(outcomes);
      this.#jobs.add({ steps, outcomes, finish, reject, ...request });
      if (!this.#isRunning) runDetached(() => this.#run()).catch(this.#parts.onFault);
    });
  }

  /** Rejects the waiting requests and all later ones. */
  fail(error: OracleError): void {
    this.#failure = error;
    for (const { reject } of this.#jobs.list()) reject(error);
    this.#jobs.clear();
  }

  async #run(): Promise<void> {
    const { timers } = this.#parts;
    this.#isRunning = true;
    while (this.#jobs.size > 0) {
      await new Promise<void>((resolve) => timers.soon(resolve));
      const began = timers.now();
      await this.#runSlice(began);
      const tookMs = timers.now() - began;
      if (tookMs < SLICE_MS) continue;
      const breakMs = Math.min(BREAK.share * tookMs, BREAK.maxMs);
      await new Promise<void>((resolve) => timers.after(breakMs, resolve));
    }
    this.#isRunning = false;
  }

  async #runSlice(began: number): Promise<void> {
    const { supervisor, timers } = this.#parts;
    this.#rejectExpired(began);
    const waiting = this.#jobs.list();
    const [first] = waiting;
    if (first === undefined) return;
    const jobs = waiting.filter(({ limitMs }) => limitMs === first.limitMs);
    const isLate = (): boolean => first.outcomes.length > 0 && timers.now() - began >= SLICE_MS;
    await supervisor.run({ ms: first.limitMs, isRequired: true }, (enter) => {
      for (const job of jobs) if (!runSteps(job, enter, isLate)) return;
    });
    for (const job of jobs.filter(({ outcomes }) => outcomes.length > 0)) {
      this.#jobs.delete(job);
      job.finish();
    }
    this.#jobs.endTurn(first);
  }

  #rejectExpired(now: number): void {
    for (const job of this.#jobs.takeExpired(now)) {
      const detail = `${job.steps[0]?.command} did not start in time, because this node was running the queries or schemas of other requests`;
      job.reject(new OracleError("TSO_DEADLINE", detail));
    }
  }
}

/**
 * Runs the steps that have no outcome. The supervisor calls this again after it has stopped one.
 * Returns false if the slice has ended.
 */
function runSteps({ steps, outcomes }: Job, enter: Enter, isLate: () => boolean): boolean {
  for (const [at, step] of steps.entries()) {
    const stopped = enter(step);
    if (stopped !== undefined) {
      const detail = `${step.command} ${FAILURE_WORDS.failed}: ${describeThrown(stopped.error)}`;
      const error = new OracleError("TSO_COMMAND_FAILED", detail, { cause: stopped.error });
      outcomes[at] = { status: "threw", error: markRaisedIn(step.command, error) };
    } else if (at === outcomes.length) {
      if (isLate()) return false;
      outcomes[at] = attempt(step.run);
    }
  }
  return true;
}

export function attempt<T>(run: () => T): StepOutcome<T> {
  try {
    return { status: "returned", value: run() };
  } catch (error) {
    return { status: "threw", error };
  }
}
