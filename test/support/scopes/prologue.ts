/**
 * Plays a fixed series of events before an exploration, so that it can reach deep states, such as a
 * second membership change while a node still has the configuration from before the first. Every
 * message of a prologue may arrive later, whether or not the prologue has delivered it.
 */
import { unreachable } from "../../../src/lib/base/invariant.ts";
import type { Act } from "./local.ts";
import type { Place, Places } from "./places.ts";

export type Prologue = readonly PrologueEvent[];

type PrologueEvent =
  | { readonly type: "act"; readonly node: number; readonly act: Act }
  /** Delivers the new messages that the current process of `from` has sent to `to`. */
  | { readonly type: "deliver"; readonly from: number; readonly to: number }
  /** The nodes complete their writes and deliver their messages to each other until none is left. */
  | { readonly type: "settle"; readonly nodes: readonly number[] };

/** The events in which `node` performs an act, and `nodes` complete everything that follows. */
export function complete(node: number, act: Act, nodes: readonly number[]): Prologue {
  return [
    { type: "act", node, act },
    { type: "settle", nodes },
  ];
}

/** @throws Violation */
export function playPrologue(
  places: Places,
  start: readonly Place[],
  prologue: Prologue,
): readonly Place[] {
  const run = new Run(places, start);
  for (const event of prologue) run.play(event);
  return run.state;
}

class Run {
  readonly #places: Places;
  readonly #delivered = new Set<number>();
  state: readonly Place[];

  constructor(places: Places, start: readonly Place[]) {
    this.#places = places;
    this.state = start;
  }

  play(event: PrologueEvent): void {
    switch (event.type) {
      case "act":
        return this.#act(event.node, event.act);
      case "deliver":
        return this.#deliver(event.from, event.to);
      case "settle":
        return this.#settle(event.nodes);
      default:
        return unreachable(event);
    }
  }

  #act(node: number, act: Act): void {
    this.state = this.state.with(node - 1, this.#places.act(this.#placeOf(node), act));
  }

  #deliver(from: number, to: number): void {
    const { local, sent } = this.#placeOf(from);
    for (const message of this.#places.messages(sent[to - 1] ?? 0)) {
      if (message.boot !== local.boot || this.#delivered.has(message.id)) continue;
      this.#delivered.add(message.id);
      this.state = this.state.with(to - 1, this.#places.deliver(this.#placeOf(to), message));
    }
  }

  #settle(nodes: readonly number[]): void {
    let before: readonly Place[];
    do {
      before = this.state;
      for (const node of nodes) {
        const batches = this.#placeOf(node).local.up?.batches.length ?? 0;
        if (batches > 0) this.#act(node, { type: "persist", batches });
        for (const from of nodes) this.#deliver(from, node);
      }
    } while (this.state !== before);
  }

  #placeOf(node: number): Place {
    const place = this.state[node - 1];
    if (place === undefined) throw new RangeError(`this scope has no node ${node}`);
    return place;
  }
}
