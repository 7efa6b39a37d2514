import { invalidOption } from "../../base/errors.ts";
import { integerOption } from "../../base/options.ts";
import { HOUR_MS } from "../../format.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

const DEFAULTS = {
  /**
   * Time for a connection attempt, from its start to the peer's welcome, ms. A listener waits as
   * long for the peer's hello.
   */
  connectTimeoutMs: 2_000,
  /**
   * Pause after the first failed attempt, ms. It doubles with each further one, and varies at
   * random by half. Also the shortest time between two attempts.
   */
  reconnectMinMs: 20,
  /** Longest pause between attempts, ms: a peer that comes back is found after about that time. */
  reconnectMaxMs: 1_000,
  /**
   * After a connection broke without a `bye`: time for the process to come back before it counts as
   * dead, ms (rule E6).
   */
  probeMs: 50,
  /**
   * A connection is closed if the peer does not acknowledge a message on the control lane for this
   * long, ms. The peer does not count as dead then.
   */
  silenceMs: 3_000,
  /** Time between two HTTP/2 pings of an idle connection, ms. */
  keepaliveMs: 10_000,
  /** Time for the answer to a ping, ms. Longer than a process is usually paused. */
  keepaliveTimeoutMs: 10_000,
  /** Bytes that may wait to be sent, on one lane to one peer. A single message always fits. */
  controlBytesMax: 4 * MIB,
  bulkBytesMax: 64 * MIB,
  transferBytesMax: 64 * MIB,
  /** With this many bytes waiting on the bulk lane, the leader stops sending entries (rule F2). */
  bulkBlockedBytes: 8 * MIB,
  /** With no more than this many bytes waiting, it goes on. */
  bulkFreeBytes: 2 * MIB,
  /** Messages that may wait on one lane to one peer. At half of it, the bulk lane is blocked. */
  laneMessagesMax: 8_192,
} as const;

/** Every option, with its value. */
export type PeerTransportSettings = { readonly [Name in keyof typeof DEFAULTS]: number };
/** Timeouts and limits of the connections to peers. */
export type PeerTransportOptions = {
  readonly [Name in keyof PeerTransportSettings]?: number | undefined;
};

const GIB = 1024 * MIB;

/**
 * Fills in defaults, and checks each value and those that depend on each other.
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and the limit.
 */
export function resolvePeerTransportOptions(
  options: PeerTransportOptions = {},
): PeerTransportSettings {
  const resolved: Record<keyof PeerTransportSettings, number> = { ...DEFAULTS };
  for (const [name, value] of Object.entries(options)) {
    if (!isName(name))
      throw invalidOption(
        `${name} is not an option of a peer transport; the options are ${Object.keys(DEFAULTS).join(", ")}`,
      );
    if (value !== undefined) resolved[name] = value;
  }
  const check = (name: keyof PeerTransportSettings, from: number, through: number): void => {
    integerOption(name, resolved[name], { from, through });
  };
  for (const name of [
    "connectTimeoutMs",
    "reconnectMinMs",
    "reconnectMaxMs",
    "probeMs",
    "silenceMs",
    "keepaliveMs",
    "keepaliveTimeoutMs",
  ] as const) {
    check(name, 1, HOUR_MS);
  }
  for (const name of ["controlBytesMax", "bulkBytesMax", "transferBytesMax"] as const)
    check(name, 1, GIB);
  check("laneMessagesMax", 2, 1_048_576);
  check("reconnectMaxMs", resolved.reconnectMinMs, HOUR_MS);
  // With a higher value, a new leader's first entries would be dropped instead of held back.
  check("bulkBlockedBytes", 1, resolved.bulkBytesMax);
  check("bulkFreeBytes", 0, resolved.bulkBlockedBytes - 1);
  return resolved;
}

function isName(name: string): name is keyof PeerTransportSettings {
  return Object.hasOwn(DEFAULTS, name);
}
