/**
 * The *scope* of a flush: everything other than the feeds' changes on which its commands can depend.
 * A flush continues a base only if their scopes are equal.
 */
import { crc32 } from "node:zlib";
import type { Base } from "./bases.ts";
import { listChangedAfter } from "./supplement.ts";

export interface FlushScope {
  readonly clusterId: string;
  /** The number of origins, which an acceptance raises. */
  readonly origins: number;
  readonly feeds: readonly { readonly seed: number }[];
  readonly unfedRounds: number;
  /** The number of hand-written machines that have had a command since the backup. */
  readonly outdatedMachines: number;
}

/** Returns the scope of the flushes that continue a base. */
export function findScope({ clusterId, entry, machines, history, supplement }: Base): number {
  return hashScope({
    clusterId,
    origins: history?.origins.length ?? 0,
    feeds: machines,
    unfedRounds: history?.unfedRounds ?? 0,
    outdatedMachines: listChangedAfter(supplement, entry).length,
  });
}

/** Returns a number above 0, because 0 is stored for a record without a mark. */
export function hashScope({ feeds, ...scope }: FlushScope): number {
  const seeds = feeds.map(({ seed }) => seed).sort((a, b) => a - b);
  const { clusterId, origins, unfedRounds, outdatedMachines } = scope;
  return 1 + crc32(JSON.stringify([clusterId, origins, seeds, unfedRounds, outdatedMachines]));
}
