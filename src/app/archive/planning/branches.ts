/**
 * Divides bases into archives and branches. A folder can hold copies of several archives, and a
 * cluster whose data was rolled back has several branches under one ID.
 */
import type { Origin } from "../../../machine/origins.ts";
import type { Base, BaseMachine } from "../files/bases.ts";

/** Splits the bases of a folder wherever another archive has written the next one. */
export function splitArchives(bases: readonly Base[]): readonly (readonly Base[])[] {
  return splitBetween(bases, (base, next) => {
    const isOlder = next.throughMs < base.throughMs;
    // Archives of 0.3.0 have no ID.
    if (base.history === undefined) return isOlder && next.entry < base.entry;
    if (next.history?.archiveId !== base.history.archiveId) return true;
    // An archive volume that was rolled back continues a base whose successor only its copy has.
    return isOlder && hasSameOrigin(base, next) && isAhead(base, "through", next);
  });
}

/** Returns the bases of each branch in one archive. A cluster's branches are oldest first. */
export function splitBranches(bases: readonly Base[]): readonly (readonly Base[])[] {
  const clusterIds = new Set(bases.map(({ clusterId }) => clusterId));
  return [...clusterIds].flatMap((id) =>
    splitBetween(
      bases.filter(({ clusterId }) => clusterId === id),
      (base, next) => !hasSameOrigin(base, next) || isRolledBack(base, next),
    ),
  );
}

/** Returns the branch of one of an archive's bases. */
export function findBranch(bases: readonly Base[], base: Base): readonly Base[] {
  return splitBranches(bases).find((branch) => branch.includes(base)) ?? [];
}

/** Whether two bases have the same cluster and acceptances. Only a rollback can separate them. */
export function hasSameOrigin(a: Base, b: Base): boolean {
  return a.clusterId === b.clusterId && knowsAcceptances(a, b) && knowsAcceptances(b, a);
}

/** Whether `base` has every acceptance that `other` has. */
export function knowsAcceptances(base: Base, other: Base): boolean {
  return hasAcceptances(base.history?.origins ?? [], other);
}

/** Whether `origins` include every loss that the cluster of a base had accepted. */
export function hasAcceptances(origins: readonly Origin[], { clusterId, history }: Base): boolean {
  return (history?.origins ?? [])
    .filter(({ parentId }) => parentId === clusterId)
    .every((acceptance) => origins.some((each) => each.clusterId === acceptance.clusterId));
}

/** Whether the backup (`from`) or the end (`through`) of `base` is beyond the end of `other`. */
export function isAhead(base: Base, edge: "from" | "through", other: Base): boolean {
  return pairFeeds(base, other).some(([own, { through }]) => own[edge].position > through.position);
}

/** Whether the range files prove that `next` has every change of `base`. */
export function isContinued(base: Base, next: Base): boolean {
  const joined = pairFeeds(base, next).filter(([feed, later]) => isJoined(feed, later));
  return base.clusterId === next.clusterId && joined.length === base.machines.length;
}

/** Returns the entries of the feeds that both bases have. */
export function pairFeeds(a: Base, b: Base): readonly (readonly [BaseMachine, BaseMachine])[] {
  return a.machines.flatMap((feed) =>
    b.machines
      .filter(({ name, seed }) => name === feed.name && seed === feed.seed)
      .map((other) => [feed, other] as const),
  );
}

function isRolledBack(base: Base, next: Base): boolean {
  return pairFeeds(base, next).some(
    ([feed, later]) => later.from.position <= feed.through.position && !isJoined(feed, later),
  );
}

/** Two bases overlap only while the later one is being written, and then share a segment. */
function isJoined({ through, files }: BaseMachine, later: BaseMachine): boolean {
  if (later.from.position === through.position) return later.from.hash === through.hash;
  return later.files.some(({ name }) => name === files.at(-1)?.name);
}

function splitBetween(bases: readonly Base[], isBreak: (base: Base, next: Base) => boolean) {
  const groups: Base[][] = [];
  for (const [at, base] of bases.entries()) {
    const previous = bases[at - 1];
    if (previous === undefined || isBreak(previous, base)) groups.push([]);
    groups.at(-1)?.push(base);
  }
  return groups;
}
