/** What the callers of an application know: every acknowledged command, with its true times. */
import assert from "node:assert/strict";
import { inspect, isDeepStrictEqual } from "node:util";
import { findHighest, type NextNumbers, Numbers } from "./numbers.ts";
import { KEYS, MACHINES, ORDERS, SEQUENCE } from "./releases.ts";

export interface Event {
  readonly kind: "put" | "order" | "migration" | "purge" | "revert";
  readonly machine: string;
  /** The key in the table `log`. A migration has its negated version. */
  readonly id: number;
  /** The number that the event took, or 0. */
  readonly number: bigint;
  /** The event took effect between these times. */
  readonly fromMs: number;
  readonly throughMs: number;
  readonly timestamp?: bigint;
  /** Whether the leader's clock was wrong, so that a time cannot select this event. */
  readonly isMisdated?: boolean;
}

/** Numbers that no feed has, because `getSeq` or the hand-written machine took them. */
export interface Grant {
  readonly key: string;
  readonly next: bigint;
  /** The time of the answer. */
  readonly throughMs: number;
}

export type ReadTable = (machine: string, table: string) => ReadonlyMap<unknown, unknown>;

export class Model {
  /** The history of each cluster that has been in production, oldest first. */
  readonly #eras = [{ fromMs: 0, events: [] as Event[] }];
  readonly #disputes: { fromMs: number; throughMs: number }[] = [];
  readonly numbers = new Numbers();
  /** The grants of the current cluster. */
  grants: Grant[] = [];

  /** The history of the current cluster. */
  get events(): readonly Event[] {
    return this.eventsAt(Number.POSITIVE_INFINITY);
  }

  /** The events of all clusters, including discarded ones. */
  get allEvents(): readonly Event[] {
    return [...new Set(this.#eras.flatMap(({ events }) => events))];
  }

  /** Returns the history of the cluster that was in production at a time. */
  eventsAt(ms: number): readonly Event[] {
    return this.#eras.findLast(({ fromMs }) => fromMs <= ms)?.events ?? [];
  }

  add(event: Event): void {
    this.#eras.at(-1)?.events.push(event);
  }

  beginCluster(fromMs: number, kept: readonly Event[]): void {
    this.#eras.push({ fromMs, events: [...kept] });
    this.grants = [];
  }

  /**
   * Records a period for which a mistake has left two histories, so that a time selects neither.
   * The operator must choose one (application-recovery.md, "If a node refuses its archive").
   */
  dispute(fromMs: number, throughMs: number): void {
    this.#disputes.push({ fromMs, throughMs });
  }

  isDisputed(ms: number): boolean {
    return this.#disputes.some(({ fromMs, throughMs }) => fromMs <= ms && ms <= throughMs);
  }
}

export function toNextNumbers(events: readonly Event[]): NextNumbers {
  const list = (wanted: Event["kind"], key: string) =>
    events.filter(({ kind }) => kind === wanted).map(({ number }) => new Map([[key, number + 1n]]));
  return findHighest([...list("put", SEQUENCE), ...list("order", ORDERS)]);
}

/** Returns the events that produce the given tables. They must be a prefix of `events`. */
export function findIncluded(events: readonly Event[], readTable: ReadTable): readonly Event[] {
  const included = MACHINES.flatMap((machine) => {
    const found = { log: readTable(machine, "log"), rows: readTable(machine, "rows") };
    const own = events.filter((event) => event.machine === machine);
    while (!isDeepStrictEqual(toTables(own), found)) {
      if (own.pop() === undefined) {
        assert.fail(`machine ${machine} must not have ${inspect(found)}`);
      }
    }
    return own;
  });
  const puts = included.filter(({ kind }) => kind === "put");
  const lastMs = Math.max(...puts.map(({ fromMs }) => fromMs));
  const skipped = events.filter((each) => each.throughMs < lastMs && !included.includes(each));
  // archive.md, "Limits": a restore stops before a migration, until the next base backup. Only
  // a base has orders, so the caller checks those.
  assert.deepEqual(
    skipped.filter(({ kind }) => kind !== "migration" && kind !== "order"),
    [],
    "all machines stop at one point",
  );
  return events.filter((event) => included.includes(event));
}

/** Returns the tables of one machine after its events. */
export function toTables(events: readonly Event[]) {
  const log = new Map<number, bigint>();
  let rows = new Map<number, number>();
  let purged = rows;
  for (const { kind, id, number } of events) {
    if (kind === "put" || kind === "order" || kind === "migration") log.set(id, number);
    if (kind === "put") {
      rows.set(id % KEYS, id);
      rows.delete((id + 1) % KEYS);
    } else if (kind === "purge") {
      purged = rows;
      rows = new Map();
    } else if (kind === "revert") {
      rows = purged;
    }
  }
  return { log, rows };
}
