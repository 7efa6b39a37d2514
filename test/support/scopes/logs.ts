/**
 * Gives each different log a number: equal numbers mean equal entries from slot 1 on. Unlike the
 * tree of the simulator's safety checker, this one holds logs of runs that exclude each other. So
 * it may contain different entries with one slot and origin; `HistoryChecker` finds those of a
 * single run.
 */
import { type Slot, slot } from "../../../src/lib/base/ids.ts";
import { type Ballot, sameBallot } from "../../../src/paxos/core/model/ballot.ts";
import {
  type Configuration,
  configurationCodec,
} from "../../../src/paxos/core/model/configuration.ts";
import type { OriginRun } from "../../../src/paxos/core/model/effects.ts";
import { continues, type Entry } from "../../../src/paxos/core/model/entry.ts";
import type { PersistOp } from "../../../src/paxos/core/model/image.ts";
import type { SnapshotMeta } from "../../../src/paxos/core/model/snapshot.ts";
import { Violation } from "../../../src/testing/cluster/observed.ts";

/** A log, identified by its last entry and its parent. */
export interface Log {
  readonly id: number;
  readonly last: Slot;
  /** The last entry. Undefined for the empty log, like `parent`. */
  readonly entry: Entry | undefined;
  readonly parent: Log | undefined;
  readonly entries: readonly Entry[];
  /** The last configuration in it; undefined for the empty log. */
  readonly configuration: Configuration | undefined;
}

const EMPTY: Log = {
  id: 0,
  last: slot(0),
  entry: undefined,
  parent: undefined,
  entries: [],
  configuration: undefined,
};

export class Logs {
  readonly #children = new Map<string, Log>();
  #count = 1;

  of(entries: readonly Entry[]): Log {
    return entries.reduce((log, entry) => this.#append(log, entry), EMPTY);
  }

  /** The log on a disk after these operations. @throws Violation if one does not fit the log */
  after(log: Log, ops: readonly PersistOp[]): Log {
    let result = log;
    for (const op of ops) {
      if (op.type === "install") throw new Violation("disk", "no scope installs a snapshot");
      if (op.type === "truncate") {
        result = prefix(result, slot(op.from - 1));
      } else {
        for (const entry of op.entries) {
          if (entry.slot !== result.last + 1 || !continues(result.entry?.chain ?? 0, entry)) {
            throw new Violation("disk", "a written entry continues the log on the disk", {
              slot: entry.slot,
              last: result.last,
            });
          }
          result = this.#append(result, entry);
        }
      }
    }
    return result;
  }

  #append(parent: Log, entry: Entry): Log {
    const { round, prio, node } = entry.origin;
    const key = `${parent.id} ${round}.${prio}.${node} ${entry.chain}`;
    const known = this.#children.get(key);
    if (known !== undefined) return known;
    const log: Log = {
      id: this.#count,
      last: entry.slot,
      entry,
      parent,
      entries: [...parent.entries, entry],
      configuration:
        entry.kind === "config" ? configurationCodec.decode(entry.payload) : parent.configuration,
    };
    this.#count += 1;
    this.#children.set(key, log);
    return log;
  }
}

export function prefix(log: Log, through: Slot): Log {
  let result = log;
  while (result.last > through && result.parent !== undefined) result = result.parent;
  return result;
}

/** The members as of a slot of the log. */
export function configAt(log: Log, at: Slot): Configuration {
  const { configuration } = prefix(log, at);
  if (configuration === undefined) {
    throw new Violation("config-lemma", "a log begins with a configuration");
  }
  return configuration;
}

/** Describes a snapshot of the log through a slot. The core never reads a snapshot's bytes. */
export function snapshotOf(log: Log, through: Slot): SnapshotMeta {
  const { id, entry } = prefix(log, through);
  if (entry?.slot !== through) throw new RangeError(`this log has no slot ${through}`);
  return {
    id: `snapshot-${id}`,
    slot: through,
    origin: entry.origin,
    chain: entry.chain,
    configuration: configAt(log, through),
    bytes: 0,
    sha256: "",
  };
}

/** Returns the longest common prefix of the two logs. */
export function commonPrefix(a: Log, b: Log): Log {
  let left = prefix(a, b.last);
  let right = prefix(b, a.last);
  while (left !== right) {
    left = left.parent ?? EMPTY;
    right = right.parent ?? EMPTY;
  }
  return left;
}

/** Whether `log` begins with `start`. */
export function startsWith(log: Log, start: Log): boolean {
  return prefix(log, start.last) === start;
}

/** The runs of entries with the same origin, each with its first slot. */
export function runsOf(log: Log): readonly OriginRun[] {
  return log.entries.flatMap(({ slot: from, origin }, index) =>
    sameBallot(log.entries[index - 1]?.origin, origin) ? [] : [{ from, origin }],
  );
}

/** Finds a slot at which both logs have the same origin but different entries (see INV-2). */
export function findConflict(
  a: Log,
  b: Log,
): { readonly slot: Slot; readonly origin: Ballot } | undefined {
  for (let at = 0; at < Math.min(a.last, b.last); at++) {
    const left = a.entries[at];
    const right = b.entries[at];
    if (
      left !== undefined &&
      right !== undefined &&
      sameBallot(left.origin, right.origin) &&
      left.chain !== right.chain
    ) {
      return { slot: left.slot, origin: left.origin };
    }
  }
  return undefined;
}
