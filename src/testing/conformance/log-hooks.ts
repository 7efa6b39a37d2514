/** The interface through which the log suite controls the nodes under test. */
import { AssertionError } from "node:assert";
import type { ReplicatedLog, StateMachine } from "../../log.ts";

/**
 * The nodes of one test, with new, empty state. One of them must already be the leader, or become
 * the leader without further calls.
 * @category Extension points
 */
export interface LogsUnderTest {
  /** The log of each node. Nodes are numbered 0, 1, 2 in this order. */
  readonly logs: readonly ReplicatedLog[];
  /** Closes a node's log, as the host application would. */
  close(node: number): void | Promise<void>;
  /**
   * Ends the current leadership and starts a new one, on another node if there are several. It may
   * return early, because the suite waits for the new leader.
   */
  readonly depose?: (() => void | Promise<void>) | undefined;
  /**
   * Silently stops delivering messages between this node and the others, as if its process were
   * paused or its network hung. All nodes keep running. If this node was the leader, another takes
   * over.
   */
  readonly isolate?: ((node: number) => void | Promise<void>) | undefined;
  /**
   * Reverses `isolate`, delivering the held messages before any new ones. Required if `isolate` is
   * provided.
   */
  readonly rejoin?: ((node: number) => void | Promise<void>) | undefined;
  /**
   * Stops these nodes abruptly, as in a power loss, and restarts them from their disks, each with a
   * new state machine. Returns their logs in the same order.
   */
  readonly restart?: ((nodes: readonly number[]) => Promise<readonly ReplicatedLog[]>) | undefined;
  /**
   * Takes a snapshot on this node, and deletes the entries that it or the previous one covers. It
   * returns when both are done. An isolated node must not receive those entries afterwards.
   */
  readonly compact?: ((node: number) => void | Promise<void>) | undefined;
  /**
   * Lets this node's next append succeed, but makes it fail for the node, as a timeout would. The
   * failure should arrive before the node reads the entry.
   */
  readonly loseReply?: ((node: number) => void | Promise<void>) | undefined;
  /**
   * Whether the logs must call the machine's `refuses`. Set it unless they are channels, because an
   * envelope does not call that method of its machines.
   */
  readonly refuses?: boolean | undefined;
  /** Closes everything that is still open. Called at the end of each test, even if it failed. */
  cleanUp(): void | Promise<void>;
}

/**
 * Creates the nodes. `machineOf` returns the state machine for a node's number. Call it each time
 * that node starts, and apply every decided entry to the result.
 * @category Extension points
 */
export type MakeLogs = (machineOf: (node: number) => StateMachine) => Promise<LogsUnderTest>;

/**
 * What a test needs beyond a single node: several nodes (`followers`), or an optional method of
 * `LogsUnderTest`.
 */
export type LogPower =
  "followers" | "depose" | "isolate" | "restart" | "compact" | "loseReply" | "refuses";

/** The reason why a test cannot run on these logs. */
export class MissingPower extends AssertionError {
  constructor(name: string) {
    super({ message: `this test needs \`${name}\`, which the logs under test do not provide` });
  }
}

export function requireMethod<T>(method: T | undefined, name: string): T {
  if (method === undefined) throw new MissingPower(name);
  return method;
}
