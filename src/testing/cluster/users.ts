/** The interface between a simulated run and the machines and clients that use its log. */
import type { ClusterHandlers } from "./cluster.ts";
import type { SimulatedProcess } from "./process.ts";

/** The nodes' machines, the clients that send requests, and the checks on their responses. */
export interface ClusterUsers
  extends Pick<
    ClusterHandlers,
    "machine" | "started" | "resumed" | "led" | "settled" | "answered"
  > {
  /** Called when the process has exited, which stops all code that ran on it. */
  stopped(process: SimulatedProcess): void;
  /** Starts the clients. */
  start(): void;
  /** Stops the clients. Pending requests may still complete. */
  stop(): void;
  /**
   * Starts a new client for each of these nodes, which repeats its proposal until one is decided.
   * @param patienceUs how long it waits for each response
   */
  probe(nodes: readonly number[], patienceUs: number): void;
  /** Whether any of the clients that `probe` started has not succeeded yet. */
  readonly probing: boolean;
  /**
   * The longest that any of those clients has waited for a leader to answer one of its requests,
   * including redirects. Absent if each client ends with its first such answer.
   */
  readonly longestWaitUs?: number;
  readonly openRequests: number;
  /**
   * Announces a pause if the process leads, and ends it after `takesUs` (rule E7). Absent if the
   * users never pause.
   */
  pause?(process: SimulatedProcess, announcedUs: number, takesUs: number): void;
  /**
   * Whether these processes are in the same state, with no work pending. They have applied the same
   * entries.
   */
  agree(processes: readonly SimulatedProcess[]): boolean;
  /**
   * Whether asynchronous code of the users has to run before the next event. Called once after each
   * event. Absent if all of that code is synchronous.
   */
  takeWake?(): boolean;
}
