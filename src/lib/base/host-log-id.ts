/** The cluster ID by which a status shows that its node runs on a host's log, which has no members. */

const PREFIX = "host-log-";

export function formatHostLogId(generation: number): string {
  return `${PREFIX}${generation}`;
}

export function isHostLogId(clusterId: string | undefined): boolean {
  return clusterId?.startsWith(PREFIX) === true;
}
