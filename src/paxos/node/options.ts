/** The options of a node, their defaults and their checks. */

import { randomInt } from "node:crypto";
import { kindOf } from "../../base/encoding/bytes.ts";
import { invalidOption } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Logger, silentLogger } from "../../base/logger.ts";
import { mustHave } from "../../base/options.ts";
import { createPrng, type Prng } from "../../base/prng.ts";
import type { StateMachine } from "../../log.ts";
import { type PeerTimers, realTimers } from "../../timers.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { ADDRESS_LENGTH_MAX } from "../core/model/configuration.ts";
import { type CoreOptions, resolveCoreOptions } from "../core/model/options.ts";
import { isAddress, type PeerList, resolvePeerList } from "../forming/member-list.ts";
import type { ListedNode } from "../forming/messages.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import {
  areChannelNames,
  CHANNEL_NAME_MAX,
  CHANNELS_MAX,
  type OpenTransport,
} from "../transport/transport.ts";
import { type DiskRoomLimits, type DiskRoomOptions, resolveDiskRoom } from "./disk-room.ts";

/** Options of `PaxosNode.start`. */
export interface PaxosNodeOptions {
  /**
   * The log on this node's disk: `await openWal({ directory, node })`. It was opened with the id of
   * this node. The node closes it, also if the start fails.
   */
  readonly storage: LogStorage;
  /**
   * Opens the connections to the peers: `grpcTransport({ listen })`, or a `MemoryNetwork`'s
   * `transport(address)` for nodes in one process. The node closes it.
   */
  readonly transport: OpenTransport;
  /**
   * Your state machine, empty. The node restores it from the newest snapshot on disk, if there is
   * one, and then applies the log.
   */
  readonly machine: StateMachine;
  /**
   * The nodes that form the cluster, including this one: `"1=HOST:PORT,2=HOST:PORT"`, or a list of
   * `{ id, address }`. At most 7, and the same list on each of them. A cluster that is formed
   * already keeps its own members, and ignores this list. Only a node that joins a running cluster
   * can go without.
   */
  readonly peers?: PeerList | undefined;
  /**
   * Lets this node join a running cluster if its disk belongs to none, or is new and empty. It
   * comes as a learner: it is sent everything, and counts in no quorum until it is promoted.
   * @defaultValue none: the node forms a cluster with its `peers`, or goes on in its own
   */
  readonly join?: JoinOptions | undefined;
  /**
   * HOST:PORT where clients reach this node. The others learn it, and refer clients to it.
   * @defaultValue unknown to the others
   */
  readonly endpoint?: string | undefined;
  /**
   * Allows a list of this node alone to form a cluster.
   * @defaultValue false, so that a node whose disk was lost does not start as an empty cluster
   */
  readonly init?: boolean | undefined;
  /**
   * Timeouts and limits of the protocol; timeouts are in ticks of `tickMs`. Use the same values on
   * every node of a cluster.
   * @defaultValue see the table in `docs/reference/replicated-log.md`
   */
  readonly core?: { readonly [Name in keyof CoreOptions]?: number | undefined } | undefined;
  /** How much free space counts as a nearly full disk, and as a full one. */
  readonly diskRoom?: DiskRoomOptions | undefined;
  /** Receives what an operator should read. @defaultValue none: nothing is logged */
  readonly logger?: Logger | undefined;
  /**
   * An existing directory. If an invariant breaks, the node saves the inputs that led to it there,
   * for `npm run sim -- --replay FILE`. They include proposed commands.
   * @defaultValue none: nothing is saved
   */
  readonly dumpDirectory?: string | undefined;
  /** The clock and the timers, for simulations. @defaultValue those of the system */
  readonly timers?: PeerTimers | undefined;
  /**
   * Randomness for election timeouts, for simulations.
   * @defaultValue seeded by the system
   */
  readonly random?: Prng | undefined;
}

/** How a node joins a running cluster. */
export interface JoinOptions {
  /**
   * HOST:PORT of members, where they listen for their peers: a list, or a text with commas. One
   * that answers is enough. Without any, the node waits until an operator adds it.
   * @defaultValue the addresses in `peers`
   */
  readonly through?: string | readonly string[] | undefined;
  /**
   * HOST:PORT where the others reach this node.
   * @defaultValue its address in `peers`
   */
  readonly address?: string | undefined;
}

export interface ResolvedJoin {
  readonly through: readonly string[];
  /** Always there for a disk that belongs to no cluster. */
  readonly address: string | undefined;
}

export interface ResolvedNodeOptions {
  readonly storage: LogStorage;
  readonly transport: OpenTransport;
  readonly machine: StateMachine;
  /** In order of the ids. Empty for a node that can only join. */
  readonly peers: readonly ListedNode[];
  readonly join: ResolvedJoin | undefined;
  readonly endpoint: string | undefined;
  readonly init: boolean | undefined;
  readonly core: CoreOptions;
  readonly logger: Logger;
  readonly timers: PeerTimers;
  readonly random: Prng;
  readonly dumpDirectory: string | undefined;
  readonly diskRoom: DiskRoomLimits;
}

const NAMES: Readonly<Record<keyof PaxosNodeOptions, true>> = {
  storage: true,
  transport: true,
  machine: true,
  peers: true,
  join: true,
  endpoint: true,
  init: true,
  core: true,
  diskRoom: true,
  logger: true,
  dumpDirectory: true,
  timers: true,
  random: true,
};

/**
 * Fills in defaults and checks every option.
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and what it must be.
 */
export function resolveNodeOptions(options: PaxosNodeOptions): ResolvedNodeOptions {
  const {
    storage,
    transport,
    machine,
    init,
    dumpDirectory,
    logger = silentLogger,
    timers = realTimers,
    random,
  } = options;
  const unknown = Object.keys(options).find((name) => !Object.hasOwn(NAMES, name));
  if (unknown !== undefined)
    throw invalidOption(
      `${unknown} is not an option of a node; the options are ${Object.keys(NAMES).join(", ")}`,
    );
  mustHave(
    "storage",
    storage,
    ["write", "read", "found", "recovered", "freeBytes", "close"],
    "an open LogStorage: await openWal({ directory, node })",
  );
  if (typeof transport !== "function")
    throw invalidOption(
      `transport is ${kindOf(transport)}, and must be a function: grpcTransport({ listen })`,
    );
  mustHave("machine", machine, ["apply", "capture", "stage"], "a StateMachine");
  const { channels = [] } = machine;
  if (!Array.isArray(channels) || !areChannelNames(channels)) {
    const limits = `at most ${CHANNELS_MAX} names, each of 1 to ${CHANNEL_NAME_MAX} characters`;
    throw invalidOption(
      `machine.channels is ${kindOf(channels)} of ${channels.length}, and must be a list of ${limits}`,
    );
  }
  const peers =
    options.peers === undefined && options.join !== undefined
      ? []
      : resolvePeerList(options.peers as PeerList, founderOf(options));
  mustHave("logger", logger, ["debug", "info", "warn", "error"], "a Logger");
  warnOfUnknownOptions("join", options.join, { through: true, address: true });
  warnOfUnknownOptions("diskRoom", options.diskRoom, { lowBytes: true, noneBytes: true });
  return {
    storage,
    transport,
    machine,
    init,
    dumpDirectory,
    logger,
    timers,
    peers,
    join: options.join && resolveJoin(options.join, peers, storage),
    endpoint: options.endpoint && addressOption("endpoint", options.endpoint),
    core: resolveCoreOptions(options.core),
    diskRoom: resolveDiskRoom(options.diskRoom, storage.reserveBytes),
    random: random ?? createPrng(randomInt(2 ** 32)),
  };
}

/** The node that must be in the list of peers. A node that has joined is in no list. */
function founderOf({ storage, join }: PaxosNodeOptions): NodeId | undefined {
  return join !== undefined && storage.founding.type === "formed" ? undefined : storage.node;
}

function resolveJoin(
  { through = [], address }: JoinOptions,
  peers: readonly ListedNode[],
  { node, founding }: Pick<LogStorage, "node" | "founding">,
): ResolvedJoin {
  // The id of a disk that has joined may not be in the list, and its cluster knows it by that id.
  const own = address ?? peers.find(({ id }) => id === node)?.address;
  if (own === undefined && (founding.type !== "formed" || peers.length === 0))
    throw invalidOption("join.address is missing: HOST:PORT where the other nodes reach this one");
  const given = typeof through === "string" ? through.split(",") : through;
  const members = given.map((each) => addressOption("join.through", each.trim()));
  return {
    address: own && addressOption("join.address", own),
    through: members.length > 0 ? members : peers.map((peer) => peer.address),
  };
}

function addressOption(name: string, value: string): string {
  if (isAddress(value)) return value;
  throw invalidOption(
    `${name} has "${value.slice(0, ADDRESS_LENGTH_MAX)}", which is not HOST:PORT`,
  );
}
