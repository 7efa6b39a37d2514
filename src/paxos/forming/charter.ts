/**
 * The charter of a cluster: its id, and the disks that it begins with (rule I7). The cluster is
 * formed once all of these disks have pledged themselves to the charter. A disk pledges only once,
 * so two formed clusters never share a disk.
 */

import {
  type Codec,
  createCodec,
  list,
  record,
  refined,
  type Shape,
} from "../../base/encoding/shape.ts";
import { FOUNDER_ID_MAX, type NodeId } from "../../base/ids.ts";
import {
  addressShape,
  type Configuration,
  nodeIdShape,
  randomId,
  VOTERS_MAX,
} from "../core/model/configuration.ts";

/** A founding member and its disk. */
export interface Founder {
  readonly id: NodeId;
  /** 128 random bits in hex, drawn when the disk was formatted. */
  readonly storageId: string;
  /** HOST:PORT of its peer listener. */
  readonly address: string;
}

export interface Charter {
  /** 128 random bits in hex, drawn with the charter, so no two charters have the same. */
  readonly clusterId: string;
  /** Ascending by id. All become voters. */
  readonly founders: readonly Founder[];
}

/** The members of the cluster's first configuration (rule I7.5). */
export function membersOf({ founders }: Charter): Configuration["members"] {
  return founders.map(({ id, storageId, address }) => ({
    id,
    storageId,
    role: "voter",
    address,
    prio: 0,
  }));
}

/** Whether all fields are equal. */
export function sameCharter(a: Charter, b: Charter): boolean {
  return (
    a.clusterId === b.clusterId &&
    a.founders.length === b.founders.length &&
    a.founders.every((founder, index) => {
      const other = b.founders[index];
      return (
        founder.id === other?.id &&
        founder.storageId === other.storageId &&
        founder.address === other.address
      );
    })
  );
}

const fields = record<Charter>({
  clusterId: randomId,
  founders: list(
    record<Founder>({ id: nodeIdShape, storageId: randomId, address: addressShape }),
    VOTERS_MAX,
  ),
});

export const charterShape: Shape<Charter> = refined(fields, ({ founders }) => {
  if (founders.length === 0) return "expected a founder";
  if (founders.some(({ id }, index) => id <= (founders[index - 1]?.id ?? 0)))
    return "expected founders in the order of their ids, from 1";
  if (founders.some(({ id }) => id > FOUNDER_ID_MAX)) return `expected ids up to ${FOUNDER_ID_MAX}`;
  return new Set(founders.map(({ storageId }) => storageId)).size < founders.length
    ? "expected a disk of its own for each founder"
    : undefined;
});

/** Codec of a charter, with a format version. */
export const charterCodec: Codec<Charter> = createCodec("a charter", 1, charterShape);
