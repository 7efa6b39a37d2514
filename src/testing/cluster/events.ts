/** The events of a simulated cluster, and the queue that orders them. */
import type { FactsToServe } from "../../paxos/core/model/effects.ts";
import type { PaxosMessage } from "../../paxos/core/model/messages.ts";
import type { TurnInput } from "../../paxos/turn/actions.ts";
import type { Fault } from "./fault.ts";
import type { SimulatedProcess } from "./process.ts";
import type { SnapshotStep } from "./snapshots.ts";

/** An event of one process, or a message for the node at index `to`. */
export type NodeEvent =
  | { readonly type: "tick"; readonly process: SimulatedProcess }
  | { readonly type: "turn"; readonly process: SimulatedProcess }
  | {
      readonly type: "deliver";
      readonly to: number;
      readonly from: SimulatedProcess;
      readonly message: PaxosMessage;
      /** The number of the message in the trace. */
      readonly traced: number;
    }
  /** The write in flight completes. */
  | { readonly type: "written"; readonly process: SimulatedProcess }
  /** Decided entries that the process wants to apply were read from its disk. */
  | {
      readonly type: "load";
      readonly process: SimulatedProcess;
      readonly after: number;
      readonly through: number;
    }
  /** Decided entries that a peer has requested were read from the disk. */
  | { readonly type: "serve"; readonly process: SimulatedProcess; readonly facts: FactsToServe }
  | { readonly type: "input"; readonly process: SimulatedProcess; readonly input: TurnInput }
  | { readonly type: "snapshot"; readonly process: SimulatedProcess; readonly step: SnapshotStep };

export type ClusterEvent =
  | NodeEvent
  /** Runs code of the cluster's users. */
  | { readonly type: "call"; run(): void }
  /** Injects a fault. If `fault` is undefined, the nemesis draws one at that time. */
  | { readonly type: "fault"; readonly fault: Fault | undefined }
  | { readonly type: "repair"; readonly repair: number };

// A binary heap that orders events by virtual time. Simultaneous events keep their insertion order.

interface Due<Event> {
  readonly at: number;
  readonly order: number;
  readonly event: Event;
}

export class EventQueue<Event> {
  readonly #heap: Due<Event>[] = [];
  #order = 0;

  get size(): number {
    return this.#heap.length;
  }

  /** The time of the next event. Infinite if there is none. */
  get nextAt(): number {
    return this.#heap[0]?.at ?? Number.POSITIVE_INFINITY;
  }

  push(at: number, event: Event): void {
    const heap = this.#heap;
    const due = { at, order: this.#order++, event };
    let hole = heap.length;
    heap.push(due);
    while (hole > 0) {
      const above = (hole - 1) >> 1;
      const parent = heap[above];
      // A simultaneous event stays below its parent, which was added earlier.
      if (parent === undefined || parent.at <= at) break;
      heap[hole] = parent;
      hole = above;
    }
    heap[hole] = due;
  }

  pop(): Event | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined || heap.length === 0) return first?.event;
    let hole = 0;
    for (;;) {
      const left = heap[2 * hole + 1];
      const right = heap[2 * hole + 2];
      if (left === undefined) break;
      const rightFirst = right !== undefined && isBefore(right, left);
      const child = rightFirst ? right : left;
      if (isBefore(last, child)) break;
      heap[hole] = child;
      hole = 2 * hole + (rightFirst ? 2 : 1);
    }
    heap[hole] = last;
    return first.event;
  }
}

function isBefore<Event>(a: Due<Event>, b: Due<Event>): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
