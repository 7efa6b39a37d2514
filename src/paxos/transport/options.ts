import { type OptionNames, refuseUnknownOptions } from "../../lib/base/known-options.ts";
import { integerOption } from "../../lib/base/options.ts";
import { HOUR_MS } from "../../lib/platform/format.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

const DEFAULTS = {
  /**
   * The timeout of a connection attempt, from the end of the DNS lookup to the peer's welcome, in
   * milliseconds. If the answer arrives late, but within 15 times this value, the next attempt is
   * given more time (rule F8). A listener waits for 15 times this value for the peer's hello.
   * @defaultValue 2000
   */
  connectTimeoutMs: 2_000,
  /**
   * The pause after the first failed connection attempt, in milliseconds. It doubles with each
   * further failure, with a jitter of 50%. It is also the minimum time between two attempts.
   * @defaultValue 20
   */
  reconnectMinMs: 20,
  /**
   * The maximum pause between connection attempts, in milliseconds. A peer that restarts is
   * reconnected within about this time.
   * @defaultValue 1000
   */
  reconnectMaxMs: 1_000,
  /**
   * The time that a process has to reconnect after its connection broke without a `bye`, in
   * milliseconds. After that, it is considered dead (rule E6).
   * @defaultValue 50
   */
  probeMs: 50,
  /**
   * A connection is closed if the peer does not acknowledge a message on the control lane within
   * this many milliseconds, or longer on a slow link (rule F8). The peer is not considered dead in
   * this case.
   * @defaultValue 3000
   */
  silenceMs: 3_000,
  /**
   * A lane is redialled if the peer is evidently running, but acknowledges nothing on that lane for
   * this many milliseconds (rule F7). A large frame is given more time.
   * @defaultValue 500
   */
  stallMs: 500,
  /**
   * The interval between HTTP/2 pings on an idle connection, in milliseconds.
   * @defaultValue 10000
   */
  keepaliveMs: 10_000,
  /**
   * The timeout of a ping, in milliseconds. It is longer than a typical process pause.
   * @defaultValue 10000
   */
  keepaliveTimeoutMs: 10_000,
  /**
   * The maximum number of bytes queued for one peer on the control lane. A single message always
   * fits.
   * @defaultValue 4 MiB
   */
  controlBytesMax: 4 * MIB,
  /**
   * The maximum number of bytes queued for one peer on the bulk lane. A single message always fits.
   * @defaultValue 64 MiB
   */
  bulkBytesMax: 64 * MIB,
  /**
   * The maximum number of bytes queued for one peer on the transfer lane. A single message always
   * fits.
   * @defaultValue 64 MiB
   */
  transferBytesMax: 64 * MIB,
  /**
   * The leader stops sending entries when this many bytes are queued on the bulk lane (rule F2).
   * @defaultValue 8 MiB
   */
  bulkBlockedBytes: 8 * MIB,
  /**
   * The leader resumes sending entries when at most this many bytes are queued.
   * @defaultValue 2 MiB
   */
  bulkFreeBytes: 2 * MIB,
  /**
   * The maximum number of messages queued for one peer on one lane. The bulk lane is blocked at
   * half this number.
   * @defaultValue 8192
   */
  laneMessagesMax: 8_192,
} as const;

/** The transport options with all defaults filled in. */
export type PeerTransportSettings = { readonly [Name in keyof typeof DEFAULTS]: number };
/** Timeouts and limits of the connections to peers. @interface */
export type PeerTransportOptions = {
  readonly [Name in keyof PeerTransportSettings]?: number | undefined;
};

export const PEER_TRANSPORT_OPTIONS: OptionNames<PeerTransportOptions> = DEFAULTS;

const GIB = 1024 * MIB;

/**
 * Fills in defaults, and validates each value and the constraints between values.
 * @param defaults replace the built-in defaults
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and the limit.
 */
export function resolvePeerTransportOptions(
  options: PeerTransportOptions = {},
  defaults: PeerTransportOptions = {},
): PeerTransportSettings {
  refuseUnknownOptions("a peer transport", options, DEFAULTS);
  const resolved: Record<keyof PeerTransportSettings, number> = { ...DEFAULTS };
  for (const [name, value] of [...Object.entries(defaults), ...Object.entries(options)]) {
    if (isName(name) && value !== undefined) resolved[name] = value;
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
    "stallMs",
    "keepaliveMs",
    "keepaliveTimeoutMs",
  ] as const) {
    check(name, 1, HOUR_MS);
  }
  for (const name of ["controlBytesMax", "bulkBytesMax", "transferBytesMax"] as const) {
    check(name, 1, GIB);
  }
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
