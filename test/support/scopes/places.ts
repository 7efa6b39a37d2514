/**
 * A node with everything about it that matters to the rest of the cluster: its local state, every
 * message that it has ever sent, and its history for the checker.
 */
import type { NodeId, Slot } from "../../../src/lib/base/ids.ts";
import type { Frozen } from "./frozen.ts";
import type { HistoryChecker, NodeHistory } from "./history-checker.ts";
import type { Act, Count, Local, Locals, Message, Outcome } from "./local.ts";
import { commonPrefix, prefix } from "./logs.ts";
import { PairMap } from "./state-table.ts";

export interface Place {
  readonly id: number;
  readonly local: Local;
  readonly history: NodeHistory;
  /** For each receiver, in the order of the nodes, the set of messages that were sent to it. */
  readonly sent: readonly number[];
  /** The steps that acts lead to, by the bound that counts them and by `Informed`. */
  readonly acts: Map<string, readonly Step[]>;
}

/** The peers that know the node's configuration to be decided. */
export type Informed = readonly NodeId[];

/** The bound that counts an act, or `free` if there is none. */
export type Counted = Count | "free";

export interface Step {
  readonly act: Act;
  readonly to: Place;
}

const COUNTED: Readonly<Record<Act["type"], Counted>> = {
  persist: "free",
  restart: "free",
  crash: "crashes",
  campaign: "campaigns",
  propose: "proposals",
  configure: "changes",
  fetch: "fetches",
  snapshot: "snapshots",
  round: "rounds",
  "give-up": "givenUp",
};

interface PlacesOptions {
  readonly nodes: readonly NodeId[];
  /** How many changes of members a leader may be asked for. */
  readonly changes: number;
  /** The nodes that may fetch facts by themselves and take snapshots. */
  readonly compacting: readonly number[];
}

export class Places {
  readonly #locals: Locals;
  readonly #checker: HistoryChecker;
  readonly #nodes: readonly NodeId[];
  readonly #changes: number;
  readonly #compacting: readonly number[];
  readonly #byKey = new Map<string, Place>();
  readonly #places: Place[] = [];
  readonly #sets = new MessageSets();
  readonly #delivered = new PairMap();
  readonly #lists = new PairMap();
  readonly #contents: (readonly number[])[] = [[]];

  constructor(
    locals: Locals,
    checker: HistoryChecker,
    { nodes, changes, compacting }: PlacesOptions,
  ) {
    this.#locals = locals;
    this.#checker = checker;
    this.#nodes = nodes;
    this.#changes = changes;
    this.#compacting = compacting;
  }

  get size(): number {
    return this.#places.length;
  }

  at(id: number): Place {
    const place = this.#places[id];
    if (place === undefined) throw new RangeError(`there is no place ${id}`);
    return place;
  }

  start(node: NodeId): Place {
    const local = this.#locals.start(node);
    return this.#intern(
      local,
      this.#checker.begin(local),
      this.#nodes.map(() => 0),
    );
  }

  /** The steps that need no message and change something. @throws Violation */
  acts(place: Place, counted: Counted, informed: Informed): readonly Step[] {
    const key = counted === "changes" ? `changes ${informed}` : counted;
    const known = place.acts.get(key);
    if (known !== undefined) return known;
    const steps: Step[] = [];
    for (const act of this.#possible(place.local, informed)) {
      if (COUNTED[act.type] !== counted) continue;
      const to = this.act(place, act);
      const same =
        to.local.bare === place.local.bare &&
        to.history === place.history &&
        to.sent.every((set, index) => set === place.sent[index]);
      // An act that changes only its own count leads to no new behaviour.
      if (!same) steps.push({ act, to });
    }
    place.acts.set(key, steps);
    return steps;
  }

  /** @throws Violation */
  act(place: Place, act: Act): Place {
    return this.#after(place, this.#locals.act(place.local, act));
  }

  /** @param among the bounds whose acts are allowed */
  possible(place: Place, among: readonly Counted[], informed: Informed): readonly Act[] {
    return this.#possible(place.local, informed).filter(({ type }) =>
      among.includes(COUNTED[type]),
    );
  }

  /**
   * The ids of the places that the delivery of any one message of a set leads to, without
   * deliveries that change nothing.
   * @throws Violation
   */
  deliveries(place: Place, set: number): readonly number[] {
    if (set === 0 || place.local.up === undefined) return NOTHING;
    const known = this.#lists.get(place.id, set);
    if (known !== 0) return this.#contents[known] ?? NOTHING;
    const to = new Set(this.messages(set).map((message) => this.deliver(place, message).id));
    to.delete(place.id);
    this.#lists.set(place.id, set, this.#contents.length);
    const list = [...to];
    this.#contents.push(list);
    return list;
  }

  /** @throws Violation */
  deliver(place: Place, message: Message): Place {
    const known = this.#delivered.get(place.id, message.id);
    if (known !== 0) return this.at(known - 1);
    const to = this.#after(place, this.#locals.deliver(place.local, message));
    this.#delivered.set(place.id, message.id, to.id + 1);
    return to;
  }

  messages(set: number): readonly Message[] {
    return this.#sets.at(set);
  }

  #possible({ node, up }: Local, informed: Informed): readonly Act[] {
    if (up === undefined) return [{ type: "restart" }];
    const { role, batches } = up;
    const acts: Act[] = [{ type: "campaign" }, { type: "round" }];
    for (let count = 0; count <= batches.length; count++) {
      acts.push({ type: "crash", batches: count });
    }
    for (let count = 1; count <= batches.length; count++) {
      acts.push({ type: "persist", batches: count });
    }
    if (role.type === "leader" && role.startSlot !== undefined) {
      acts.push({ type: "propose" });
      for (let change = 0; change < this.#changes; change++) {
        acts.push({ type: "configure", change, informed });
      }
    }
    if (role.type !== "follower") acts.push({ type: "give-up" });
    if (!this.#compacting.includes(node)) return acts;
    if (role.type === "follower") {
      for (const from of this.#nodes) if (from !== node) acts.push({ type: "fetch", from });
    }
    for (const through of listSnapshotSlots(up)) acts.push({ type: "snapshot", through });
    return acts;
  }

  #after(place: Place, outcome: Outcome): Place {
    const history = this.#checker.after(place.history, place.local, outcome);
    let { sent } = place;
    for (const message of outcome.sends) {
      sent = sent.map((set, index) =>
        this.#nodes[index] === message.to ? this.#sets.with(set, message) : set,
      );
    }
    return this.#intern(outcome.next, history, sent);
  }

  #intern(local: Local, history: NodeHistory, sent: readonly number[]): Place {
    const key = `${local.id} ${history.id} ${sent}`;
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    const fresh: Place = { id: this.#places.length, local, history, sent, acts: new Map() };
    this.#byKey.set(key, fresh);
    this.#places.push(fresh);
    return fresh;
  }
}

/** W7. The slots after the newest snapshot that the state machine may have applied. */
function listSnapshotSlots({ disk, log, memory }: Frozen): readonly Slot[] {
  const { entries } = commonPrefix(disk.log, prefix(log, memory.decidedThrough));
  return entries.slice(disk.snapshots.at(-1)?.slot ?? 0).map((entry) => entry.slot);
}

const NOTHING: readonly number[] = [];

/** Sets of messages as numbers. The empty one is 0. */
class MessageSets {
  readonly #byText = new Map<string, number>([["", 0]]);
  readonly #sets: (readonly Message[])[] = [[]];

  at(set: number): readonly Message[] {
    return this.#sets[set] ?? [];
  }

  with(set: number, message: Message): number {
    const before = this.at(set);
    if (before.includes(message)) return set;
    const messages = [...before, message].sort((a, b) => a.id - b.id);
    const text = messages.map(({ id }) => id).join();
    const known = this.#byText.get(text);
    if (known !== undefined) return known;
    this.#byText.set(text, this.#sets.length);
    return this.#sets.push(messages) - 1;
  }
}
