/**
 * Derives the timeouts of the protocol and of the peer connections from the election timeout. They
 * affect only availability, so nodes with different values can share a cluster.
 */
import { integerOption } from "../../lib/base/options.ts";
import { type CoreOptions, resolveCoreOptions } from "../core/model/options.ts";
import { type PeerTransportOptions, resolvePeerTransportOptions } from "../transport/options.ts";

/** The minimum is the shortest timeout whose heartbeat interval is a whole tick. */
export const ELECTION_TIMEOUT_MS_RANGE = { from: 100, through: 60_000 } as const;

/** The options that follow from an election timeout. */
export interface Timeouts {
  readonly core: Partial<CoreOptions>;
  readonly transport: PeerTransportOptions;
}

/**
 * Scales the default timeouts by the ratio of `electionTimeoutMs` to its default. The timeouts that
 * detect a silent peer scale in both directions. Those that wait for a disk, a handshake or a busy
 * process only grow, because a fast network does not make these faster. The tick is unchanged.
 *
 * @returns no options if `electionTimeoutMs` is undefined.
 * @throws OracleError TSO_INVALID_OPTION if the value is out of range.
 */
export function deriveTimeouts(electionTimeoutMs: number | undefined): Timeouts {
  if (electionTimeoutMs === undefined) return { core: {}, transport: {} };
  integerOption("electionTimeoutMs", electionTimeoutMs, ELECTION_TIMEOUT_MS_RANGE);
  const core = resolveCoreOptions();
  const transport = resolvePeerTransportOptions();
  const ratio = electionTimeoutMs / (core.electionTicks * core.tickMs);
  const scale = (value: number): number => Math.round(value * ratio);
  const grow = (value: number): number => Math.max(value, scale(value));
  return {
    core: {
      heartbeatTicks: scale(core.heartbeatTicks),
      electionTicks: scale(core.electionTicks),
      checkQuorumTicks: scale(core.checkQuorumTicks),
      graceTicks: scale(core.graceTicks),
      rebidTicks: scale(core.rebidTicks),
      retransmitTicks: scale(core.retransmitTicks),
      campaignTicks: grow(core.campaignTicks),
      transferTicks: grow(core.transferTicks),
      diskStallTicks: grow(core.diskStallTicks),
      progressTicks: grow(core.progressTicks),
      probationTicks: grow(core.probationTicks),
      readTicks: grow(core.readTicks),
      hintTicks: grow(core.hintTicks),
      snapshotTicks: grow(core.snapshotTicks),
    },
    transport: {
      stallMs: scale(transport.stallMs),
      // A long election timeout is no reason to notice the return of a peer later.
      reconnectMaxMs: Math.min(transport.reconnectMaxMs, scale(transport.reconnectMaxMs)),
      silenceMs: grow(transport.silenceMs),
      connectTimeoutMs: grow(transport.connectTimeoutMs),
      probeMs: grow(transport.probeMs),
      keepaliveTimeoutMs: grow(transport.keepaliveTimeoutMs),
    },
  };
}
