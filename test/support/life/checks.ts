/**
 * The rule of the simulation: whatever reports success agrees with the model, or names what is
 * missing.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { findLostFile, listBases } from "../../../src/app/archive/files/bases.ts";
import { OracleError } from "../../../src/base/errors.ts";
import { formatCursor } from "../../../src/machine/feed.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ARCHIVE, copyArchive, listChanges, restore, toTableReader } from "../disk/archives.ts";
import { type Deployment, KEEP_MS, PODS, type Volume } from "./deployment.ts";
import { type Event, findIncluded, type ReadTable, toTables } from "./model.ts";
import { SEQUENCE } from "./releases.ts";

export type Restored = Awaited<ReturnType<typeof restore>>;

/** Records what each node without a problem reports about its archive. */
export function notePromises(life: Deployment): void {
  for (const pod of PODS.filter((id) => life.cluster.isRunning(id))) {
    const { ranges = [], problem } = life.cluster.node(pod).status().archive ?? {};
    if (problem !== undefined) continue;
    const { promisedTimes, promisedEvents } = life.volumeOf(pod);
    const inner = life.model.allEvents.flatMap(({ fromMs }) => [fromMs - 1, fromMs]);
    for (const range of ranges) {
      const from = range.from.getTime();
      const through = range.through.getTime();
      for (const ms of [from, through, ...inner]) {
        if (from <= ms && ms <= through && ms <= life.nowMs) promisedTimes.add(ms);
      }
    }
    const throughMs = ranges.at(-1)?.through.getTime() ?? 0;
    if (throughMs > life.nowMs) continue;
    for (const event of life.model.events) {
      if (event.throughMs < throughMs) promisedEvents.add(event);
    }
  }
}

/** Restores the archive of a pod to its end, to promised times and to a cursor. */
export async function checkArchive(life: Deployment, pod: number): Promise<void> {
  const volume = life.volumeOf(pod);
  const { ranges = [], problem } = life.cluster.node(pod).status().archive ?? {};
  if (problem !== undefined || ranges.length === 0) return;
  const disk = await copyArchive(volume.disk);
  checkEnd(life, await restore(disk), [volume]);
  const times = [...volume.promisedTimes].filter((ms) => ms > life.nowMs - KEEP_MS);
  for (const ms of times.length === 0
    ? []
    : [Math.min(...times), life.pick(times), life.pick(times.slice(-6))]) {
    const restoring = restore(disk, new Date(ms));
    const restored = await (life.hasWrongTimes ? restoring.catch(allowRefusal) : restoring);
    if (restored !== undefined) checkTime(life, restored, ms, [volume]);
  }
  await checkCursor(life, disk, volume);
}

/** Checks a restore to the end of archives, and returns the events that it has. */
export function checkEnd(life: Deployment, restored: Restored, volumes: readonly Volume[]) {
  const included = findIncluded(life.model.events, restored.readTable);
  assert.deepEqual(listLost(life, included, volumes), [], "a restore has every archived command");
  checkNumbers(life, restored, included, volumes);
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
  const missing = events.filter((each) => each.throughMs < ms && !included.includes(each));
  // With a wrong clock, a time is ambiguous, but the report must still show where the restore ends.
  const isNamed = /are not in the archive|clock was wrong|which is before|stopped in/.test(
    restored.warnings.join(),
  );
  const isExcused = life.hasWrongTimes && (isNamed || missing.every((each) => each.isMisdated));
  const report = [...restored.archived.lines, ...restored.warnings].join("\n");
  if (!isExcused) assert.deepEqual(missing, [], `a restore has all before ${ms}:\n${report}`);
  checkNumbers(life, restored, included, volumes);
  return included;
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
export async function waitForArchives(life: Deployment): Promise<void> {
  await life.call(1);
  const lastMs = life.model.events.at(-1)?.throughMs ?? 0;
  for (const pod of PODS) {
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
  return toTableReader((name) => Object(machines[name] ?? retired[name]).state);
}

/** A refusal reports no success, so it cannot violate the rule. */
export function allowRefusal(error: unknown): undefined {
  const codes = ["TSO_INVALID_ARGUMENT", "TSO_WRONG_FORMAT"];
  if (error instanceof OracleError && codes.includes(error.code)) return undefined;
  throw error;
}

async function checkCursor(life: Deployment, disk: FaultyDisk, volume: Volume): Promise<void> {
  const { clusterId } = (await life.findLeader()).status();
  const serials: number[] = [];
  for (const base of (await listBases(disk, ARCHIVE)).bases) {
    const isComplete = (await findLostFile(disk, ARCHIVE, base)) === undefined;
    if (isComplete && base.clusterId === clusterId) serials.push(base.serial);
  }
  const changes = (await listChanges(disk, serials)).filter(
    ({ item }) => item.type === "migration" || item.command === "put",
  );
  if (changes.length === 0) return;
  const { cursor, item } = life.pick(changes);
  const { events } = life.model;
  const first = events.find(({ id, timestamp }) =>
    item.type === "command" ? timestamp === item.timestamp : id === -item.version,
  );
  assert(first !== undefined, "the archive has only changes that a caller made");
  const restored = await restore(disk, formatCursor(cursor));
  const isAfter = (event: Event) =>
    event === first || (first.kind === "put" && event.fromMs > first.throughMs);
  const [, version] = /is the migration to version (\d+)/.exec(restored.warnings.join()) ?? [];
  const named = events.find(({ kind, id }) => kind === "migration" && id === -Number(version));
  const included = findIncluded(
    events.filter((event) => !isAfter(event) && event !== named),
    restored.readTable,
  );
  const missing = events.filter(
    (each) => each.throughMs < first.fromMs && !included.includes(each),
  );
  if (missing[0] !== named) {
    assert.deepEqual(missing, [], "a restore has every command before its cursor");
  }
  checkNumbers(life, restored, included, [volume]);
}

function checkNumbers(
  life: Deployment,
  { tables }: Restored,
  included: readonly Event[],
  volumes: readonly Volume[],
): void {
  const next = tables.sequence(SEQUENCE)?.next ?? 1n;
  const known = [...included, ...listLost(life, included, volumes)];
  assert.deepEqual(
    known.filter(({ number }) => number >= next),
    [],
    "no archived number is issued again",
  );
}
