/**
 * Ballots: the totally ordered numbers under which nodes lead. A ballot contains its node's id, so
 * no two nodes use the same one. A node uses each ballot only once, because it makes the ballot
 * durable before sending it (rules E4 and W2).
 */

import { record, type Shape, whole } from "../../../lib/base/encoding/shape.ts";
import { type Epoch, epochFromParts } from "../../../lib/base/epoch.ts";
import type { NodeId } from "../../../lib/base/ids.ts";
import { nodeIdShape } from "./configuration.ts";

/** The number under which a node leads. Ballots are ordered by `round`, `prio`, then `node`. */
export interface Ballot {
  /** A non-negative safe integer. */
  readonly round: number;
  /** Breaks ties between nodes that campaign in the same round: 0 to 65535, and higher wins. */
  readonly prio: number;
  readonly node: NodeId;
}

/** Lower than every ballot that a node can campaign with. */
export const BALLOT_ZERO: Ballot = { round: 0, prio: 0, node: 0 as NodeId };

/** Negative if `a` is lower than `b`. Epochs have the same order. */
export function compareBallots(a: Ballot, b: Ballot): number {
  return a.round - b.round || a.prio - b.prio || a.node - b.node;
}

export function sameBallot(a: Ballot | undefined, b: Ballot | undefined): boolean {
  return (
    a === b ||
    (a !== undefined &&
      b !== undefined &&
      a.node === b.node &&
      a.round === b.round &&
      a.prio === b.prio)
  );
}

export function maxBallot(a: Ballot, b: Ballot): Ballot {
  return compareBallots(a, b) >= 0 ? a : b;
}

/**
 * The epoch of the leadership under `ballot`: `round` in the upper 64 bits, `prio << 48 | node <<
 * 16` in the lower. The lowest 16 bits are reserved.
 */
export function epochOf(ballot: Ballot): Epoch {
  return epochFromParts(
    BigInt(ballot.round),
    (BigInt(ballot.prio) << 48n) | (BigInt(ballot.node) << 16n),
  );
}

/** `round.prio.node`, for traces and logs. */
export function formatBallot(ballot: Ballot): string {
  return `${ballot.round}.${ballot.prio}.${ballot.node}`;
}

/** Accepts node 0, which `BALLOT_ZERO` uses. */
export const ballotShape: Shape<Ballot> = record<Ballot>({
  round: whole(),
  prio: whole(0xffff),
  node: nodeIdShape,
});
