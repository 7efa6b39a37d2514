/**
 * The charter of a cluster consists of its id and its founding disks (rule I7). The cluster is
 * formed once all of these disks have pledged to the charter. A disk pledges only once, so two
 * formed clusters never share a disk.
 */

import {
  type Codec,
  createCodec,
  list,
  record,
  refined,
  type Shape,
} from "../../lib/base/encoding/shape.ts";
import { FOUNDER_ID_MAX, type NodeId } from "../../lib/base/ids.ts";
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
  /** The id of the disk: 128 random bits in hex, generated when its directory was created. */
  readonly storageId: string;
  /** The HOST:PORT on which the member listens for its peers. */
  readonly address: string;
}

/** The id of a cluster and its founding members (rule I7). */
export interface Charter {
  /** 128 random bits in hex, generated with the charter, so that every charter has a unique id. */
  readonly clusterId: string;
  /** The founding members, sorted by id. All of them become voters. */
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
  if (founders.some(({ id }, index) => id <= (founders[index - 1]?.id ?? 0))) {
    return "expected founders in the order of their ids, from 1";
  }
  if (founders.some(({ id }) => id > FOUNDER_ID_MAX)) return `expected ids up to ${FOUNDER_ID_MAX}`;
  return new Set(founders.map(({ storageId }) => storageId)).size < founders.length
    ? "expected a different disk for each founder"
    : undefined;
});

/** The versioned codec of a charter. */
export const charterCodec: Codec<Charter> = createCodec("a charter", 1, charterShape);
