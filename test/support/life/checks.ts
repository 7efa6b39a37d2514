/** The rule of the simulation: whatever reports success agrees with the model. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { readBaseBackup } from "../../../src/app/archive/files/base-backup.ts";
import { findLostFile, listBases } from "../../../src/app/archive/files/base-list.ts";
import type { ArchivedChange } from "../../../src/app/archive/reading/chain.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { formatCursor } from "../../../src/machine/feed.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE, copyArchive, listChanges, toTableReader } from "../disk/archives.ts";
import { type Deployment, KEEP_MS, PODS, type Volume } from "./deployment.ts";
import { type Event, findIncluded, type ReadTable, toNextNumbers, toTables } from "./model.ts";
import { findHighest } from "./numbers.ts";
import { LEDGER } from "./releases.ts";
import { addLedger, type Restored, restore } from "./restores.ts";

type Acceptance = Pick<Restored, "isLossAccepted">;

/** Records what each node reports about its archive. */
export function notePromises(life: Deployment): void {
  for (const pod of life.runningPods) {
    const { ranges = [] } = life.cluster.node(pod).status().archive ?? {};
    const volume = life.volumeOf(pod);
    const inner = life.model.allEvents.flatMap(({ fromMs }) => [fromMs - 1, fromMs]);
    for (const range of ranges) {
      const from = range.from.getTime();
      const through = range.through.getTime();
      for (const ms of [from, through, ...inner]) {
        if (from <= ms && ms <= through && ms <= life.nowMs) volume.promisedTimes.add(ms);
      }
    }
    const throughMs = ranges.at(-1)?.through.getTime() ?? 0;
    // "An archive restores every point in its range": a time depends on the node's clock.
    if (throughMs > life.nowMs) continue;
    volume.promise(
      life.model.events.filter((event) => event.throughMs < throughMs),
      life.model.grants.filter((grant) => grant.throughMs < throughMs),
    );
  }
}

/** Records the numbers in the newest base backup of each archive. */
export async function noteBases(life: Deployment): Promise<void> {
  for (const volume of life.listVolumes()) {
    const newest = (await listBases(volume.disk, ARCHIVE)).bases.at(-1);
    if (newest === undefined) continue;
    const { tables } = await readBaseBackup(volume.disk, ARCHIVE, newest);
    const backedUp = new Map([...tables.sequences()].map(([key, { next }]) => [key, next]));
    volume.backedUp = findHighest([volume.backedUp, backedUp]);
  }
}

/** Returns the times after `afterMs` that an archive must be able to restore. */
export function listTimes(life: Deployment, volume: Volume, afterMs: number): readonly number[] {
  return [...volume.promisedTimes].filter((ms) => ms > afterMs && !life.model.isDisputed(ms));
}

/** Restores the archive of a pod to its end, to promised times and to a cursor. */
export async function checkArchive(life: Deployment, pod: number): Promise<void> {
  const volume = life.volumeOf(pod);
  const { ranges = [] } = life.cluster.node(pod).status().archive ?? {};
  if (ranges.length === 0) return;
  const disk = await copyArchive(volume.disk);
  checkEnd(life, await restore([disk]), [volume]);
  const times = listTimes(life, volume, life.nowMs - KEEP_MS);
  for (const ms of times.length === 0
    ? []
    : [Math.min(...times), life.pick(times), life.pick(times.slice(-6))]) {
    const restoring = restore([disk], new Date(ms));
    // archive.md, "Limits": a restore refuses a time that a wrong clock has made ambiguous.
    const restored = await (life.hasWrongTimes ? restoring.catch(allowRefusal) : restoring);
    if (restored !== undefined) checkTime(life, restored, ms, [volume]);
  }
  await checkCursor(life, disk, volume);
}

/** Checks a restore to the end of archives, and returns the events that it has. */
export function checkEnd(life: Deployment, restored: Restored, volumes: readonly Volume[]) {
  const included = findIncluded(life.model.events, restored.readTable);
  const lost = omitAccepted(restored, listLost(life, included, volumes));
  assert.deepEqual(lost, [], "a restore has every archived command");
  checkRefusal(restored, life.model.events, included);
  checkNumbers(restored, included, volumes);
  return included;
}

/** Checks a restore to a time, and returns the events that it has. */
export function checkTime(
  life: Deployment,
  restored: Restored,
  ms: number,
  volumes: readonly Volume[],
) {
  const events = life.model.eventsAt(ms);
  const allowed = events.filter(({ fromMs, isMisdated }) => fromMs <= ms || isMisdated);
  const included = findIncluded(allowed, restored.readTable);
  const missing = omitAccepted(restored, events).filter(
    (each) => each.throughMs < ms && !included.includes(each),
  );
  checkRefusal(restored, events, included);
  // "An archive restores every point in its range": a time depends on the leader's clock.
  const isExcused = missing.every((each) => each.isMisdated);
  const report = [...restored.archived.lines, ...restored.warnings].join("\n");
  if (!isExcused) assert.deepEqual(missing, [], `a restore has all before ${ms}:\n${report}`);
  checkNumbers(restored, included, volumes);
  return included;
}

/** Returns the events without those whose loss the operator has accepted. */
export function omitAccepted({ isLossAccepted }: Acceptance, events: readonly Event[]) {
  return events.filter(({ kind }) => kind !== "order" || !isLossAccepted);
}

/** Checks that the operator was asked to accept a loss only if there is one. */
export function checkRefusal(
  restored: Acceptance,
  events: readonly Event[],
  included: readonly Event[],
) {
  const lacksOrders = events.some((each) => each.kind === "order" && !included.includes(each));
  assert(lacksOrders || !restored.isLossAccepted, "a restore that has every order is not refused");
}

/**
 * Returns the events of the current cluster that were reported as archived, but are not included.
 */
export function listLost(life: Deployment, included: readonly Event[], volumes: readonly Volume[]) {
  return life.model.events.filter(
    (event) => !included.includes(event) && volumes.some((each) => each.promisedEvents.has(event)),
  );
}

/** Waits until every archive is current and healthy. */
export async function waitForArchives(
  life: Deployment,
  pods: readonly number[] = PODS,
): Promise<void> {
  await life.call(1);
  const lastMs = life.model.events.at(-1)?.throughMs ?? 0;
  for (const pod of pods) {
    const readStatus = () => life.cluster.node(pod).status().archive;
    for (let attempt = 0; ; attempt++) {
      const { problem, ranges = [] } = readStatus() ?? {};
      const throughMs = Number(ranges.at(-1)?.through);
      if (problem === undefined && throughMs > lastMs) break;
      assert(attempt < 1_000, `the archive of pod ${pod} stays ${JSON.stringify(readStatus())}`);
      await life.cluster.pass(100);
      if (attempt % 10 === 9) await life.call(1);
    }
  }
  notePromises(life);
}

/** Lets time pass without a command, until the archive of each running pod has a new base. */
export async function waitForBase(life: Deployment): Promise<void> {
  const { cluster } = life;
  const { appliedThrough = 0 } = (await life.findLeader()).log.status();
  await Promise.all(life.runningPods.map((pod) => cluster.node(pod).read(() => undefined)));
  const disks = life.listVolumes(life.runningPods).map(({ disk }) => disk);
  const readNewest = async (disk: FaultyDisk) => (await listBases(disk, ARCHIVE)).bases.at(-1);
  const earlier = await Promise.all(disks.map(readNewest));
  await cluster.skip(1.1 * KEEP_MS);
  life.reconnect();
  const entries: number[] = [];
  for (const [at, disk] of disks.entries()) {
    const { entry } = await cluster.until("the archive has a new base", async () => {
      await cluster.pass(100);
      const newest = await readNewest(disk);
      return newest?.serial !== earlier[at]?.serial && newest;
    });
    entries.push(entry);
  }
  // A backup that was in flight at the jump has older data, and lasts for another period.
  if (Math.min(...entries) < appliedThrough) await waitForBase(life);
}

/** Checks the running cluster and the consumer's copy. */
export async function checkProduction(life: Deployment): Promise<void> {
  const { events } = life.model;
  assert.deepEqual(findIncluded(events, await readProduction(life)), events);
  const { log } = toTables(events.filter(({ machine }) => machine === "a"));
  const isCopied = () => isDeepStrictEqual(life.copy, log);
  // The lease of a killed node must expire first.
  if (!isCopied()) await life.cluster.skip(30_000);
  await life.cluster.until("the consumer's copy equals the table", isCopied);
  assert.deepEqual(life.cluster.faults, []);
}

export async function readProduction(life: Deployment): Promise<ReadTable> {
  const node = await life.findLeader();
  await node.read(() => undefined);
  const { machines, retired } = node.parts;
  const readTable = toTableReader((name) => Object(machines[name] ?? retired[name]).state);
  return addLedger(readTable, Object(machines)[LEDGER]);
}

/** Accepts the refusal of a restore. Each caller cites the limit that allows it. */
export function allowRefusal(error: unknown): undefined {
  const codes = ["TSO_INVALID_ARGUMENT", "TSO_WRONG_FORMAT"];
  if (error instanceof OracleError && codes.includes(error.code)) return undefined;
  throw error;
}

async function checkCursor(life: Deployment, disk: FaultyDisk, volume: Volume): Promise<void> {
  const { clusterId } = (await life.findLeader()).status();
  const bases: (readonly ArchivedChange[])[] = [];
  for (const base of (await listBases(disk, ARCHIVE)).bases) {
    const isComplete = (await findLostFile(disk, ARCHIVE, base)) === undefined;
    if (isComplete && base.clusterId === clusterId) {
      bases.push(await listChanges(disk, [base.serial]));
    }
  }
  const { events, allEvents } = life.model;
  // Rolled-back data keeps its cluster ID, so these bases can have commands that were given up
  // (application-recovery.md, "Accept the loss").
  const givenUp = allEvents.filter((event) => event.kind === "put" && !events.includes(event));
  const changes = bases
    .flat()
    .filter(({ item }) => item.type === "migration" || item.command === "put")
    .filter((change) => findEvent(givenUp, change) === undefined);
  if (changes.length === 0) return;
  const change = life.pick(changes);
  const first = findEvent(events, change);
  assert(first !== undefined, "the archive has only changes that a caller made");
  const restored = await restore([disk], formatCursor(change.cursor));
  const isAfter = (event: Event) =>
    event === first || (first.kind === "put" && event.fromMs > first.throughMs);
  // archive.md, "Limits": the time from a migration to the next base cannot be restored, so a
  // machine stops at a migration in the base of the cursor.
  const migration = bases
    .filter((base) => base.some(({ cursor }) => isDeepStrictEqual(cursor, change.cursor)))
    .flatMap((base) => base.flatMap((each) => findEvent(events, each) ?? []))
    .find(({ kind, id }) => kind === "migration" && !restored.readTable("a", "log").has(id));
  const included = findIncluded(
    events.filter((event) => !isAfter(event) && event !== migration),
    restored.readTable,
  );
  const missing = omitAccepted(restored, events).filter(
    (each) => each.throughMs < first.fromMs && !included.includes(each),
  );
  if (missing[0] !== migration) {
    assert.deepEqual(missing, [], "a restore has every command before its cursor");
  }
  checkNumbers(restored, included, [volume]);
}

function findEvent(events: readonly Event[], { item }: ArchivedChange): Event | undefined {
  return events.find(({ id, timestamp }) =>
    item.type === "command" ? timestamp === item.timestamp : id === -item.version,
  );
}

function checkNumbers(
  { tables }: Restored,
  included: readonly Event[],
  volumes: readonly Volume[],
): void {
  const promised = volumes.map(({ promisedNumbers }) => promisedNumbers);
  for (const [key, lowest] of findHighest([toNextNumbers(included), ...promised])) {
    const next = tables.sequence(key)?.next ?? 0n;
    assert(next >= lowest, `${key} is restored at ${next}, but ${lowest - 1n} is archived`);
  }
}
