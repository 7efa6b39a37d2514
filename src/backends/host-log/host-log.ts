/** A `ReplicatedLog` on top of an ordered log that the application already runs. */
import type { Relay, ReplicatedLog } from "../../log.ts";
import type { LogStatus } from "../../log-status.ts";
import { createWorld } from "./context.ts";
import { HostLogNode } from "./node.ts";
import type { HostLogOptions } from "./options.ts";

/**
 * One node on a host's log, as returned by {@link openHostLog}.
 * @category Start here
 */
export interface HostLog extends ReplicatedLog, AsyncDisposable {
  /**
   * Resolves after `close()`. It rejects if the node has stopped, because the machine has thrown or
   * the log has lost entries. The process should then exit, but not earlier, because the node
   * first records a loss that it has noticed.
   */
  readonly done: Promise<void>;
  /** Carries the calls of `embedMachines` to the leader, as entries without an effect. */
  readonly relay: Relay;
  /**
   * Makes this node the leader, for example before the current one is stopped.
   * @throws OracleError TSO_NO_LEADER if another node was faster, or as `barrier`. After
   * TSO_DEADLINE, this node may still become the leader.
   */
  lead(): Promise<void>;
  /**
   * Saves a snapshot of everything that was decided before the call, and trims the log up to it.
   * This also frees a full log, after `deadlineMs`.
   * @throws an error of the backend, or as `barrier`
   */
  compact(): Promise<void>;
  /**
   * Returns a snapshot of everything that was decided before the call, for `recoverHostLog`. It
   * works on any node, and neither saves nor trims anything.
   * @throws as `barrier`
   */
  backup(): Promise<Uint8Array>;
  /**
   * Returns this node's role and the backend's current failures, for a server's `logStatus`. A
   * failing append, read, snapshot or trim is the finding `log-problem` until it works again. A
   * failed snapshot or trim is repeated every 30 seconds. If positions can have gaps, as on
   * PostgreSQL, the columns `DECIDED`, `APPLIED` and `LAG` of `tsoracle status` are always 0.
   */
  status(): LogStatus;
  /**
   * Stops without handing the leadership over. A leader first takes up to a second to append a record
   * that lets other nodes verify its last commands. Proposals that are still in flight then are
   * `unknown`. It is safe to call this twice.
   */
  close(): Promise<void>;
}

/**
 * Runs a state machine on a log that the application already has, such as a JetStream stream or a
 * table. It elects a leader, fences former ones, skips duplicates, takes snapshots and trims the log.
 * The promise resolves once this node has applied every existing entry.
 *
 * @example
 * Serve the oracle from your log. Each process passes its own `node`. On a new log, the first process
 * passes `init` once.
 *
 * ```ts
 * import { channel, envelope, type LogBackend, logDriver, OracleMachine, openHostLog } from "tsoracle";
 * import { OracleServer } from "tsoracle/server";
 *
 * export async function serve(backend: LogBackend, node: number, init: boolean) {
 *   const oracle = new OracleMachine();
 *   const log = await openHostLog({ backend, machine: envelope({ oracle }), node, init });
 *   log.done.catch((error: unknown) => {
 *     console.error(error);
 *     process.exit(1);
 *   });
 *   const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
 *   return OracleServer.start({ driver, listen: "127.0.0.1:50551", logStatus: () => log.status() });
 * }
 * ```
 *
 * @throws OracleError TSO_INVALID_OPTION, TSO_STORAGE if entries are missing or a recovery is
 * unfinished, TSO_WRONG_FORMAT or TSO_DEADLINE, or an error of the backend or the machine
 * @category Start here
 */
export function openHostLog(options: HostLogOptions): Promise<HostLog> {
  return HostLogNode.open(options, createWorld());
}
