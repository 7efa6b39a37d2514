/**
 * A drill is a restored copy of an application that may run alongside production. It never writes
 * to an archive, and stops no other cluster. The mark is part of its cluster ID, so it reaches every
 * member, peer and backup.
 */

/** Cluster IDs are hex digits. A random ID begins with these 48 bits once in 2^48 clusters. */
const DRILL_PREFIX = "dddddddd0000";

/** Whether the cluster was created by a drill, or from the data of one. */
export function isDrill(clusterId: string): boolean {
  return clusterId.startsWith(DRILL_PREFIX);
}

/** Turns a random cluster ID into that of a drill, which has the same length. */
export function markAsDrill(clusterId: string): string {
  return DRILL_PREFIX + clusterId.slice(DRILL_PREFIX.length);
}
