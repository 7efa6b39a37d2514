/**
 * Stores all logs of a cluster in one tree. A slot and an origin identify one entry, and each entry
 * has one predecessor (INV-2, INV-3). The last entry therefore represents an entire log, and two
 * logs agree through a slot if their ancestors at that slot are the same object. Entries are
 * compared only when they are first seen.
 */
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import {
  BALLOT_ZERO,
  type Ballot,
  compareBallots,
  formatBallot,
  sameBallot,
} from "../../../paxos/core/model/ballot.ts";
import { continues, type Entry, type EntryKind } from "../../../paxos/core/model/entry.ts";
import { Violation } from "../observed.ts";

/** An entry in the tree. The root's parent is the root itself. */
export class LogNode {
  readonly slot: Slot;
  readonly origin: Ballot;
  readonly kind: EntryKind;
  readonly chain: number;
  readonly payload: Uint8Array;
  readonly parent: LogNode;
  /** An ancestor further back (a skew-binary jump pointer), to find any ancestor in log time. */
  readonly jump: LogNode;
  /** The last configuration at or before this entry; the root if there is none. */
  readonly config: LogNode;

  constructor(
    { slot, origin, kind, chain, payload }: Omit<Entry, "bodyCrc" | "record">,
    parent?: LogNode,
  ) {
    this.slot = slot;
    this.origin = origin;
    this.kind = kind;
    this.chain = chain;
    this.payload = payload;
    this.parent = parent ?? this;
    const jump = parent?.jump ?? this;
    this.jump =
      parent !== undefined && parent.slot - jump.slot === jump.slot - jump.jump.slot
        ? jump.jump
        : this.parent;
    this.config = kind === "config" ? this : (parent?.config ?? this);
  }
}

export class LogTree {
  /** A sentinel that precedes the first slot. */
  readonly root: LogNode;
  /** The entries of each slot: several if leaders proposed different ones before it was decided. */
  readonly #entries: LogNode[][] = [];
  readonly #onNew: (entry: LogNode) => void;

  constructor(onNew: (entry: LogNode) => void) {
    this.root = new LogNode({
      slot: 0 as Slot,
      origin: BALLOT_ZERO,
      kind: "start",
      chain: 0,
      payload: new Uint8Array(),
    });
    this.#onNew = onNew;
  }

  find(at: Slot, origin: Ballot): LogNode | undefined {
    if (at === 0) return this.root;
    const there = this.#entries[at];
    if (there === undefined) return undefined;
    for (const node of there) if (sameBallot(node.origin, origin)) return node;
    return undefined;
  }

  /**
   * Finds the entry with this slot and origin.
   * @param where the node that refers to the entry
   * @throws Violation if the known entry has a different chain
   */
  known(at: Slot, origin: Ballot, chain: number, where: NodeId): LogNode | undefined {
    const node = this.find(at, origin);
    if (node !== undefined && node.chain !== chain) throw chainViolation(node, chain, where);
    return node;
  }

  /** Adds `entry`, which follows `parent` in the log of node `where`, if it is not known yet. */
  add(entry: Entry, parent: LogNode, where: NodeId): LogNode {
    const known = this.known(entry.slot, entry.origin, entry.chain, where);
    if (known !== undefined) {
      if (known.parent !== parent) {
        throw new Violation("prefix", "an entry has the same predecessor in every log", {
          where,
          entry: formatEntry(entry),
          after: formatEntry(parent),
        });
      }
      return known;
    }
    if (entry.slot !== parent.slot + 1) {
      throw new Violation("prefix", "a log has no gaps", {
        where,
        entry: formatEntry(entry),
        after: formatEntry(parent),
      });
    }
    if (!continues(parent.chain, entry)) {
      throw new Violation("prefix", "an entry's chain continues that of its predecessor", {
        where,
        entry: formatEntry(entry),
        after: formatEntry(parent),
      });
    }
    if (compareBallots(entry.origin, parent.origin) < 0) {
      throw new Violation("origin-mono", "origins never decrease along a log", {
        where,
        entry: formatEntry(entry),
        after: formatEntry(parent),
      });
    }
    const node = new LogNode(entry, parent);
    const there = this.#entries[entry.slot];
    if (there === undefined) this.#entries[entry.slot] = [node];
    else there.push(node);
    this.#onNew(node);
    return node;
  }
}

/**
 * The entry at slot `at` in the log that ends with `tip`, or `tip` itself if the log is shorter.
 */
export function ancestorAt(tip: LogNode, at: number): LogNode {
  let node = tip;
  while (node.slot > at) node = node.jump.slot >= at ? node.jump : node.parent;
  return node;
}

/** Whether the log that ends with `tip` has `node`, and so also everything before `node`. */
export function hasEntry(tip: LogNode, node: LogNode): boolean {
  return ancestorAt(tip, node.slot) === node;
}

export function formatEntry({
  slot,
  origin,
}: {
  readonly slot: Slot;
  readonly origin: Ballot;
}): string {
  return `${slot}@${formatBallot(origin)}`;
}

function chainViolation(node: LogNode, chain: number, where: NodeId): Violation {
  return new Violation("slot-origin-unique", "a slot and an origin identify one entry", {
    where,
    entry: formatEntry(node),
    chains: [node.chain, chain],
  });
}
