/**
 * Plays a fixed series of events before an exploration, so that it can reach deep states, such as a
 * second membership change while a node still has the configuration from before the first.
 */
import type { Act } from "./local.ts";
import type { Place, Places } from "./places.ts";

/**
 * The actions that node 1 performs in order. Nodes 1 and 2 complete each one. Node 3 receives
 * nothing, but the messages to it may still arrive later.
 */
export type Prologue = readonly ("campaign" | "propose" | "configure")[];

export function playPrologue(
  places: Places,
  start: readonly Place[],
  prologue: Prologue,
): readonly Place[] {
  let [first, second] = start;
  const [, , third] = start;
  if (first === undefined || second === undefined || third === undefined) {
    throw new RangeError("a scope has three nodes");
  }
  const delivered = new Set<number>();
  const finished = (place: Place, sender: Place): Place => {
    let next = place;
    const { up, node } = place.local;
    const batches = up?.batches.length ?? 0;
    if (batches > 0) next = places.act(next, { type: "persist", batches });
    for (const message of places.messages(sender.sent[node - 1] ?? 0)) {
      if (delivered.has(message.id)) continue;
      delivered.add(message.id);
      next = places.deliver(next, message);
    }
    return next;
  };
  for (const type of prologue) {
    const act: Act =
      type === "configure" ? { type, change: 0, informed: [second.local.node] } : { type };
    first = places.act(first, act);
    for (let before: readonly Place[] = []; before[0] !== first || before[1] !== second; ) {
      before = [first, second];
      first = finished(first, second);
      second = finished(second, first);
    }
  }
  return [first, second, third];
}
