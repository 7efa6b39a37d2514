/** The protocol's view of a snapshot. Its contents belong to the application's state machine. */

import { record, refined, type Shape, text, whole } from "../../../lib/base/encoding/shape.ts";
import type { Slot } from "../../../lib/base/ids.ts";
import { type Ballot, ballotShape } from "./ballot.ts";
import { type Configuration, configurationShape, randomId, slotShape } from "./configuration.ts";
import { chainShape } from "./entry.ts";

/** A point at which a log can begin: after the entry at `slot`. */
export interface LogPoint {
  readonly slot: Slot;
  /** The origin of the entry at `slot`. `chain` is that entry's checksum chain. */
  readonly origin: Ballot;
  readonly chain: number;
}

/** The point at which a snapshot ends, without its other fields. */
export function pointOf({ slot, origin, chain }: LogPoint): LogPoint {
  return { slot, origin, chain };
}

/** Describes a snapshot of the state machine, taken after the entry at `slot`. */
export interface SnapshotMeta extends LogPoint {
  /** 128 random bits in hex. Two snapshots of the same slot have different ids. */
  readonly id: string;
  /** The configuration as of `slot`. */
  readonly configuration: Configuration;
  readonly bytes: number;
  /** The SHA-256 of the snapshot's bytes, in hex. */
  readonly sha256: string;
}

const sha256: Shape<string> = refined(text, (value) =>
  /^[0-9a-f]{64}$/.test(value) ? undefined : "expected 64 hex digits",
);

export const snapshotMetaShape: Shape<SnapshotMeta> = record<SnapshotMeta>({
  id: randomId,
  slot: slotShape,
  origin: ballotShape,
  chain: chainShape,
  configuration: configurationShape,
  bytes: whole(),
  sha256,
});
