/**
 * Finds the commands in a node's archive that the restore or the recovery of its cluster has not
 * read. Nobody has chosen to give them up, so a cluster stops before its first command, which could
 * contradict them. After that command, a stop would come too late to help.
 */
import { findHead, findOldest, itemCodec, readFeed, readNewest } from "../../../machine/feed.ts";
import type { FeedPosition } from "../../../machine/origins.ts";
import type { Archive, Base } from "../files/bases.ts";
import { salvageRecords } from "../files/segments.ts";
import type { DataFacts } from "../planning/evidence.ts";
import { decideAccess, type Unseen } from "../planning/histories.ts";
import { listOwnSegments } from "../reading/chain.ts";
import { addTails, readOwnTails } from "../reading/tails.ts";

export class OverlookedCheck {
  /** The newest base as listed, and with its tail. A node without access checks every second. */
  #newest: { readonly source: string; readonly base: Base } | undefined;
  #verdict: { readonly source: string; readonly hasCommand: boolean } | undefined;

  /**
   * Returns the newest base with its tail, unless this cluster has written it. Call it before the
   * data is read, or the tail could have this cluster's own first commands.
   */
  async readForeignEnd(archive: Archive, clusterId: string): Promise<Base | undefined> {
    const listed = archive.bases.at(-1);
    if (listed === undefined || listed.clusterId === clusterId) return undefined;
    const source = JSON.stringify([listed.serial, listed.machines]);
    if (this.#newest?.source !== source) {
      const base = addTails(listed, await readOwnTails(archive, listed), "whole");
      this.#newest = { source, base };
    }
    return { ...listed, machines: this.#newest.base.machines };
  }

  /** Whether the unread changes include a command. A migration alone loses nothing. */
  async hasCommand(archive: Archive, end: Base, { known, handWritten }: Unseen): Promise<boolean> {
    if (handWritten.length > 0) return true;
    const source = JSON.stringify([end.serial, end.machines, known]);
    if (this.#verdict?.source !== source) {
      let hasCommand = false;
      for (const each of known) hasCommand ||= !(await hasOnlyMigrations(archive, end, each));
      this.#verdict = { source, hasCommand };
    }
    return this.#verdict.hasCommand;
  }
}

/** Returns what `end` has that the restore has not read, unless the cluster has run a command. */
export function findUnread(archive: Archive, end: Base, data: DataFacts): Unseen | undefined {
  const identity = { ...data, seeds: data.feeds.map(({ seed }) => seed) };
  const access = decideAccess(identity, { bases: [...archive.bases.slice(0, -1), end] });
  if (access.type !== "refuse" || access.reason !== "lost-changes") return undefined;
  return isUnused(data) ? access : undefined;
}

/** Whether the feeds prove that a cluster has run no command since its origin. */
function isUnused({ clusterId, origins, feeds }: DataFacts): boolean {
  const inherited = origins.find((origin) => origin.clusterId === clusterId)?.from ?? [];
  // A feed that has been removed may have had commands.
  if (!inherited.every(({ seed }) => feeds.some((feed) => feed.seed === seed))) return false;
  return feeds.every(({ seed, rows }) => {
    const position = inherited.find((each) => each.seed === seed)?.position ?? 0;
    if (position === findHead(rows).position) return true;
    const newest = readNewest(rows);
    if (newest === undefined || itemCodec.decode(newest).type === "command") return false;
    if (position < findOldest(rows).position) return false;
    for (const { cursor, item } of readFeed(rows, findOldest(rows))) {
      if (cursor.position > position && item.type === "command") return false;
    }
    return true;
  });
}

/** Whether the segments prove that a feed has had only migrations between a position and `end`. */
async function hasOnlyMigrations(
  archive: Archive,
  end: Base,
  known: FeedPosition,
): Promise<boolean> {
  const { machine, seed, position } = known;
  const through = end.machines.find((feed) => feed.seed === seed)?.through.position ?? position;
  const own = archive.bases.filter(({ clusterId }) => clusterId === end.clusterId);
  const migrations = new Set<number>();
  // No base lists a migration that has run at a node's start, so all segments count.
  for (const { path } of (await listOwnSegments(archive, machine, own)).toReversed()) {
    for (const { record } of salvageRecords(await archive.disk.read(path))) {
      for (const [at, bytes] of record.items.entries()) {
        const itemAt = record.after.position + at + 1;
        if (record.seed !== seed || itemAt <= position || itemAt > through) continue;
        if (itemCodec.decode(bytes).type === "command") return false;
        migrations.add(itemAt);
      }
    }
    if (migrations.size === through - position) return true;
  }
  return false;
}
