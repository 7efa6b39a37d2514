/**
 * Explores all runs of a small cluster, breadth first: every order of deliveries, writes and
 * crashes within the bounds of a scope. The network is the set of all messages that were ever sent.
 * Each of them may be delivered at any time, any number of times or never, which covers loss,
 * duplication, delay and reordering.
 */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import type { MemberChange } from "../../../src/paxos/core/model/configuration.ts";
import type { ProtocolMessage } from "../../../src/paxos/core/model/messages.ts";
import { type CoreOptions, resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { Violation } from "../../../src/testing/cluster/observed.ts";
import { HistoryChecker } from "./history-checker.ts";
import { type Count, type DeliveryObserver, Locals } from "./local.ts";
import type { Founders } from "./members.ts";
import { actText, deliveryText, placeText } from "./path.ts";
import { type Counted, type Informed, type Place, Places } from "./places.ts";
import { type Prologue, playPrologue } from "./prologue.ts";
import { StateTable } from "./state-table.ts";

export type Bounded = Exclude<Count, "campaigns">;

export interface Scope {
  readonly name: string;
  /** The nodes that may start the first campaign, the second one, and so on. */
  readonly campaigners: readonly (readonly number[])[];
  /** The events before the exploration starts. They count towards the bounds. */
  readonly prologue?: Prologue | undefined;
  /** How often each event may happen, at all nodes together. An omitted event never happens. */
  readonly bounds: Readonly<Partial<Record<Bounded, number>>>;
  /** The nodes that may fetch facts by themselves and take snapshots. @defaultValue none */
  readonly compacting?: readonly number[] | undefined;
  /** @defaultValue three voters */
  readonly founders?: Founders | undefined;
  /** The changes of members that a leader may be asked for, in any order. */
  readonly changes?: readonly MemberChange[] | undefined;
  /** Types of messages that are always lost, in addition to heartbeat replies. */
  readonly lost: readonly ProtocolMessage["type"][];
  readonly core?: Partial<CoreOptions> | undefined;
}

export interface Limits {
  readonly seconds: number;
  readonly states: number;
}

export interface Exploration {
  /** Why the exploration ended. `empty`: every state was explored. */
  readonly frontier: "empty" | "time" | "memory" | "violation";
  readonly states: number;
  readonly transitions: number;
  readonly depth: number;
  /** The number of distinct states of single nodes. */
  readonly locals: number;
  /** The number of distinct combinations of a node's state, sent messages and history. */
  readonly places: number;
  readonly messages: number;
  /** Steps of the core. */
  readonly steps: number;
  readonly seconds: number;
  readonly violation?: { readonly error: Violation; readonly path: string } | undefined;
}

const NODES = [1, 2, 3] as NodeId[];
const BOUNDED: readonly Bounded[] = [
  "proposals",
  "changes",
  "crashes",
  "rounds",
  "givenUp",
  "fetches",
  "snapshots",
];
const VOTERS: Founders = ["voter", "voter", "voter"];
const CLOCK_EVERY = 0x3fff;

export function explore(scope: Scope, limits: Limits, observe?: DeliveryObserver): Exploration {
  return new Explorer(scope, observe).run(limits);
}

class Explorer {
  readonly #scope: Scope;
  readonly #locals: Locals;
  readonly #checker: HistoryChecker;
  readonly #places: Places;
  readonly #table = new StateTable();
  /** The first row of each depth in `#table`. */
  readonly #layers: number[] = [0];
  readonly #state = new Uint32Array(3);
  readonly #moving: Place[] = [];
  readonly #next: number[] = [];
  #transitions = 0;

  constructor(scope: Scope, observe: DeliveryObserver | undefined) {
    this.#scope = scope;
    this.#locals = new Locals({
      core: resolveCoreOptions(scope.core),
      nodes: NODES,
      founders: scope.founders ?? VOTERS,
      changes: scope.changes ?? [],
      lost: new Set<ProtocolMessage["type"]>([...scope.lost, "heartbeat-reply"]),
      observe,
    });
    this.#checker = new HistoryChecker(this.#locals.genesis);
    this.#places = new Places(this.#locals, this.#checker, {
      nodes: NODES,
      changes: scope.changes?.length ?? 0,
      compacting: scope.compacting ?? [],
    });
  }

  run(limits: Limits): Exploration {
    const started = performance.now();
    const elapsed = (): number => (performance.now() - started) / 1_000;
    const table = this.#table;
    const start = NODES.map((node) => this.#places.start(node));
    const first = playPrologue(this.#places, start, this.#scope.prologue ?? []);
    this.#checker.check(first.map(({ history }) => history));
    const [a, b, c] = first;
    table.add(a?.id ?? 0, b?.id ?? 0, c?.id ?? 0);
    let frontier: Exploration["frontier"] = "empty";
    let violation: Exploration["violation"];
    let layerEnd = 1;
    let row = 0;
    try {
      for (; row < table.size; row++) {
        if (row === layerEnd) {
          this.#layers.push(row);
          layerEnd = table.size;
        }
        if (
          (row & CLOCK_EVERY) === 0 &&
          (elapsed() > limits.seconds || table.size > limits.states)
        ) {
          frontier = table.size > limits.states ? "memory" : "time";
          break;
        }
        this.#expand(row);
      }
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      frontier = "violation";
      violation = { error, path: this.#pathTo(row, error) };
    }
    return {
      frontier,
      states: table.size,
      transitions: this.#transitions,
      depth: this.#layers.length - 1,
      locals: this.#locals.size,
      places: this.#places.size,
      messages: this.#locals.messages,
      steps: this.#locals.steps,
      seconds: elapsed(),
      violation,
    };
  }

  /** @throws Violation */
  #expand(row: number): void {
    const next = this.#successors(row);
    const [a = 0, b = 0, c = 0] = this.#state;
    for (let at = 0; at < next.length; at += 2) {
      const index = next[at];
      const to = next[at + 1] ?? 0;
      this.#transitions += 1;
      if (!this.#table.add(index === 0 ? to : a, index === 1 ? to : b, index === 2 ? to : c)) {
        continue;
      }
      const { history } = this.#places.at(to);
      if (history !== this.#moving[index ?? 0]?.history) {
        this.#checker.check(
          this.#moving.map((place, at) => (at === index ? history : place.history)),
        );
      }
    }
  }

  /**
   * Returns pairs: the index of a node, and the id of a place that it can reach in one step. Leaves
   * the state of `row` in `#state` and `#moving`.
   * @throws Violation
   */
  #successors(row: number): readonly number[] {
    const next = this.#next;
    const places = this.#moving;
    next.length = 0;
    this.#table.read(row, this.#state);
    for (let index = 0; index < NODES.length; index++) {
      places[index] = this.#places.at(this.#state[index] ?? 0);
    }
    const counted = this.#mayHappen(places);
    const campaigners = this.#scope.campaigners[total("campaigns", places)];
    for (let index = 0; index < NODES.length; index++) {
      const place = this.#places.at(this.#state[index] ?? 0);
      const informed = this.#scope.changes === undefined ? NO_PEERS : informedOf(place, places);
      if (campaigners?.includes(index + 1)) {
        for (const { to } of this.#places.acts(place, "campaigns", NO_PEERS)) {
          next.push(index, to.id);
        }
      }
      for (const kind of counted) {
        for (const { to } of this.#places.acts(place, kind, informed)) next.push(index, to.id);
      }
      for (let other = 0; other < NODES.length; other++) {
        if (other === index) continue;
        for (const to of this.#places.deliveries(place, places[other]?.sent[index] ?? 0)) {
          next.push(index, to);
        }
      }
    }
    return next;
  }

  #mayHappen(places: readonly Place[]): readonly Counted[] {
    const counted: Counted[] = ["free"];
    for (const kind of BOUNDED) {
      const bound = this.#scope.bounds[kind];
      if (bound !== undefined && total(kind, places) < bound) counted.push(kind);
    }
    return counted;
  }

  /** A shortest path to `row`, followed by the step that failed. */
  #pathTo(row: number, error: Violation): string {
    const rows = [row];
    for (let depth = this.#layers.length - 1; depth > 0; depth--) {
      rows.unshift(this.#predecessor(rows[0] ?? 0, depth));
    }
    const lines: string[] = [];
    for (const [index, at] of rows.entries()) {
      lines.push(this.#stepText(this.#placesOf(at), rows[index + 1], error));
    }
    return lines.join("\n");
  }

  #predecessor(row: number, depth: number): number {
    const wanted = this.#placesOf(row).map(({ id }) => id);
    for (let before = this.#layers[depth - 1] ?? 0; before < (this.#layers[depth] ?? 0); before++) {
      const next = this.#successors(before);
      for (let at = 0; at < next.length; at += 2) {
        const index = next[at];
        if (
          wanted.every((id, other) => id === (other === index ? next[at + 1] : this.#state[other]))
        ) {
          return before;
        }
      }
    }
    throw new RangeError(`no state leads to state ${row}`);
  }

  #placesOf(row: number): readonly Place[] {
    this.#table.read(row, this.#state);
    return [...this.#state].map((id) => this.#places.at(id));
  }

  /**
   * Finds the step from `places` to the state in row `next`, or to `error` if `next` is undefined.
   */
  #stepText(places: readonly Place[], next: number | undefined, error: Violation): string {
    const wanted = next === undefined ? undefined : this.#placesOf(next);
    for (const [index, place] of places.entries()) {
      for (const { text, take } of this.#namedSteps(places, index)) {
        const to = attempt(take);
        if (to === undefined) {
          if (wanted === undefined) {
            return `${text}\n    ${error.message} ${JSON.stringify(error.details)}`;
          }
          continue;
        }
        const after = places.map((other) => (other === place ? to : other));
        if (
          wanted === undefined
            ? !this.#isSound(after)
            : after.every((one, at) => one === wanted[at])
        ) {
          const lines = [text, placeText(to)];
          if (wanted === undefined) lines.push(`${error.message} ${JSON.stringify(error.details)}`);
          return lines.join("\n    ");
        }
      }
    }
    throw new RangeError("no step leads to the next state of the path");
  }

  #namedSteps(
    places: readonly Place[],
    index: number,
  ): readonly { readonly text: string; readonly take: () => Place }[] {
    const place = places[index];
    if (place === undefined) return [];
    const campaigns = this.#scope.campaigners[total("campaigns", places)]?.includes(index + 1)
      ? (["campaigns"] as const)
      : [];
    const counted = [...campaigns, ...this.#mayHappen(places)];
    const acts = this.#places.possible(place, counted, informedOf(place, places));
    const messages = places.flatMap((sender) =>
      sender === place ? [] : this.#places.messages(sender.sent[index] ?? 0),
    );
    return [
      ...acts.map((act) => ({
        text: actText(place, act),
        take: () => this.#places.act(place, act),
      })),
      ...messages.map((message) => ({
        text: deliveryText(message),
        take: () => this.#places.deliver(place, message),
      })),
    ];
  }

  #isSound(places: readonly Place[]): boolean {
    return (
      attempt(() => this.#checker.check(places.map(({ history }) => history)) ?? true) === true
    );
  }
}

const NO_PEERS: Informed = [];

/** M6. The peers whose disks know that this leader's configuration is decided. */
function informedOf({ local }: Place, places: readonly Place[]): Informed {
  const { up } = local;
  if (up?.role.type !== "leader") return NO_PEERS;
  const { slot } = up.memory.configuration;
  return places.flatMap((peer) =>
    peer.local.node !== local.node && peer.local.disk.image.decidedThrough >= slot
      ? [peer.local.node]
      : [],
  );
}

function total(count: Count, places: readonly Place[]): number {
  let done = 0;
  for (const { local } of places) done += local.counts[count];
  return done;
}

/** @returns undefined if the step is a violation */
function attempt<T>(take: () => T): T | undefined {
  try {
    return take();
  } catch (error) {
    if (error instanceof Violation) return undefined;
    throw error;
  }
}
