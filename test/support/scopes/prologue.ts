/**
 * What has happened before an exploration begins. So it can reach what takes many steps, such as a
 * second change of members while a node still knows only the members before the first one.
 */
import type { Act } from "./local.ts";
import type { Place, Places } from "./places.ts";

/**
 * Node 1 does one thing after the other. Nodes 1 and 2 finish each of them, and node 3 hears
 * nothing: what was sent to it may still arrive later.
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
