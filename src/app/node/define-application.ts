/** An application that `tsoracle serve paxos --app` runs, with the options of a server. */
import { inThisRelease, shareClass } from "../../lib/base/copies.ts";
import { kindOf } from "../../lib/base/encoding/bytes.ts";
import { invalidOption } from "../../lib/base/errors.ts";
import { refuseUnknownOptions } from "../../lib/base/known-options.ts";
import { checkCoreNames } from "../../paxos/core/model/options.ts";
import type { AppNode } from "./node.ts";
import { type Machines, NODE_OPTIONS, type NodeOptions } from "./options.ts";

/** The options of `startNode` that belong to the deployment, and what sets them instead. */
const DEPLOYMENT_OPTIONS = {
  directory: "TSORACLE_DATA_DIR",
  init: "the flag init (--init), only for the first start",
  storage: "TSORACLE_STORAGE",
  id: "TSORACLE_NODE_ID",
  peers: "TSORACLE_PEERS",
  join: "TSORACLE_JOIN",
  peerListen: "TSORACLE_PEER_LISTEN",
  peerTls: "TSORACLE_PEER_TLS_CERT",
  peerTransport: "TSORACLE_PEER_TRANSPORT",
  allowInsecurePeer: "TSORACLE_ALLOW_INSECURE_PEER",
  oracle: "TSORACLE_LISTEN and the other server options",
  access: "TSORACLE_ACCESS",
  archive: "TSORACLE_ARCHIVE_DIR",
  allowRemoteCorrections: "TSORACLE_ALLOW_REMOTE_CORRECTIONS",
  eraseWithinDays: "TSORACLE_ERASE_WITHIN_DAYS",
  monitoring: "TSORACLE_METRICS_LISTEN",
  electionTimeoutMs: "TSORACLE_ELECTION_TIMEOUT",
  logger: "TSORACLE_LOG",
} as const satisfies Partial<Record<keyof NodeOptions, string>>;

/** The options of `startNode` that belong to the code, and the application's own work. */
export interface ApplicationOptions<M extends Machines = Machines>
  extends Omit<NodeOptions<M>, keyof typeof DEPLOYMENT_OPTIONS> {
  /**
   * Starts the application's servers and consumers. There may be no leader yet. The node is not
   * ready until this callback has finished, and the process exits if it fails.
   *
   * The callback can return a function that stops them. At a shutdown, the node keeps working until
   * that function has finished, or `--shutdown-grace` has passed.
   */
  readonly start?:
    | ((node: AppNode<M>) => void | (() => unknown) | Promise<void> | Promise<() => unknown>)
    | undefined;
}

/** The result of {@link defineApplication}. */
export class ApplicationDefinition<M extends Machines = Machines> {
  static {
    shareClass(ApplicationDefinition, inThisRelease("ApplicationDefinition"));
  }

  /** The options that were passed to `defineApplication`. */
  readonly options: ApplicationOptions<M>;

  /** @internal */
  constructor(options: ApplicationOptions<M>) {
    this.options = options;
  }
}

/**
 * Defines the default export of the module that `tsoracle serve paxos --app MODULE` runs. The
 * command starts the node with the server's flags, variables and configuration file, and stops it
 * on SIGTERM.
 *
 * @example
 * Save this module as `app.mjs`, and run `tsoracle serve paxos --app app.mjs --data-dir data --init`.
 * `tsoracle call tickets take` then returns the next number.
 *
 * ```ts
 * import { defineApplication, defineMachine } from "tsoracle/app";
 *
 * const tickets = defineMachine({
 *   state: {},
 *   commands: { take: (_tables, _input, tx) => tx.nextNumber("tickets") },
 * });
 *
 * export default defineApplication({
 *   machines: { tickets },
 *   expose: { tickets: ["take"] },
 *   start(node) {
 *     const timer = setInterval(() => console.log(node.status().role), 60_000);
 *     return () => clearInterval(timer);
 *   },
 * });
 * ```
 *
 * @throws OracleError TSO_INVALID_OPTION for an option that belongs to the deployment
 * @category Start here
 */
export function defineApplication<M extends Machines>(
  options: ApplicationOptions<M>,
): ApplicationDefinition<M> {
  if (typeof options !== "object" || options === null) {
    throw invalidOption(
      `the options of defineApplication are ${kindOf(options)}, but must be an object like { machines }`,
    );
  }
  for (const [name, setting] of Object.entries(DEPLOYMENT_OPTIONS)) {
    if (!Object.hasOwn(options, name)) continue;
    throw invalidOption(
      `${name} belongs to the deployment: remove it from defineApplication, and use ${setting}`,
    );
  }
  const known = Object.entries(NODE_OPTIONS).filter(([name]) => !(name in DEPLOYMENT_OPTIONS));
  refuseUnknownOptions<object>("defineApplication", options, {
    ...Object.fromEntries(known),
    start: true,
  });
  checkCoreNames(options.core);
  if (options.start !== undefined && typeof options.start !== "function") {
    throw invalidOption(`start is ${kindOf(options.start)}, but must be a function`);
  }
  return new ApplicationDefinition(options);
}
