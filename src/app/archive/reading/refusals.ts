/** Explains why a cluster must not continue an archive, and what the operator can do. */
import { unreachable } from "../../../lib/base/invariant.ts";
import { quotePathForShell } from "../../../lib/base/shell.ts";
import { counted } from "../../../lib/platform/format.ts";
import type { FeedPosition } from "../../../machine/origins.ts";
import type { Archive, Base } from "../files/bases.ts";
import type { ArchiveRefusal } from "../planning/histories.ts";
import { openBaseChain, readIntact } from "./chain.ts";
import { ArchivedNumbers } from "./numbers.ts";
import { describeCommand, type NamedCommand } from "./omissions.ts";

/** Returns what is wrong with an archive, as a predicate whose subject is the archive. */
export async function describeRefusal(archive: Archive, refusal: ArchiveRefusal): Promise<string> {
  const other = `cluster ${refusal.newest.clusterId}`;
  switch (refusal.reason) {
    case "unrelated":
      return `belongs to another cluster, ${refusal.newest.clusterId}`;
    case "superseded":
      return `was continued by ${other}, which a restore, a recovery or a drill has created from this one`;
    case "written-since":
      return `was written by ${other} after the restore, so that cluster may still be running`;
    case "locked":
      return `ends with ${other}, and another process holds its lock`;
    case "lost-changes":
      return refusal.known.length > 0
        ? `has ${await describeLost(archive, refusal.newest, refusal.known)}`
        : `shows commands of machine ${refusal.handWritten.join(" and ")}, which ${other} ran and this data lacks`;
    default:
      return unreachable(refusal);
  }
}

export function adviseOnRefusal(
  { reason }: ArchiveRefusal,
  root: string,
  clusterId: string,
): string {
  if (reason === "unrelated") {
    return "If this node has lost its data, stop it and restore the archive. Otherwise, use an empty directory";
  }
  if (reason === "locked") return "Stop that process, unless it is a member of this cluster";
  const first =
    reason === "lost-changes"
      ? "Unless this is a drill, stop this cluster, and restore with all archives"
      : "Both clusters issue the same numbers, so stop the one that is not in production";
  return `${first}: see docs/operations/application-recovery.md#if-a-node-refuses-its-archive. To give up what only the other cluster has, run \`tsoracle archive assign ${quotePathForShell(root)} ${clusterId}\``;
}

/** Counts the changes after `known`, and lists the numbers of those that can be read. */
async function describeLost(
  { disk, root, bases }: Archive,
  newest: Base,
  known: readonly FeedPosition[],
): Promise<string> {
  const own = bases.filter(({ clusterId }) => clusterId === newest.clusterId);
  const numbers = new ArchivedNumbers();
  const counts: string[] = [];
  let first: NamedCommand | undefined;
  let unread = 0;
  for (const { machine, seed, position } of known) {
    const feeds = own
      .flatMap(({ machines }) => machines)
      .filter(
        (each) => each.name === machine && each.seed === seed && each.through.position > position,
      );
    const count = (feeds.at(-1)?.through.position ?? position) - position;
    counts.push(`${counted(count, "command")} of machine ${machine}`);
    unread += count;
    let readThrough = position;
    for (const feed of feeds) {
      for await (const { cursor, item } of readIntact(openBaseChain(disk, root, feed))) {
        if (cursor.position <= readThrough) continue;
        readThrough = cursor.position;
        unread -= 1;
        if (item.type !== "command") continue;
        numbers.add(root, item);
        if (first === undefined || item.timestamp < first.item.timestamp) {
          first = { machine, cursor, item };
        }
      }
    }
  }
  const rest = unread === 0 ? "" : `, and any numbers of the ${unread} that only a base backup has`;
  const start = first === undefined ? "" : `. The first is ${describeCommand(first)}`;
  return `${counts.join(" and ")} (with ${numbers.describe()}${rest}), which cluster ${newest.clusterId} ran and this data lacks${start}`;
}
