/** Notes when requests for one lease, key or claim have contended for a long time. */

export type Subject = readonly [kind: (typeof KINDS)[number], name: string];

interface Queue {
  /** The stored fence when the first request arrived. */
  readonly fence: bigint;
  inFlight: number;
  arrived: number;
}

const KINDS = ["lease", "key", "claim"] as const;
const EVENTS = {
  three: "three requests are in flight",
  staggered: "a request arrives after the first has ended, while the second is in flight",
  changed: "a third request arrives after a change of leader",
};
export const CONTENTION_MARKS = KINDS.flatMap((kind) =>
  Object.values(EVENTS).map((event) => `${kind}: ${event}`),
);

export class Contention {
  readonly #queues = new Map<string, Queue>();
  readonly #note: (mark: string) => void;

  constructor(note: (mark: string) => void) {
    this.#note = note;
  }

  /** Records a request. Returns the function that records its answer. */
  enter([kind, name]: Subject, fence: bigint): () => void {
    const subject = `${kind} ${name}`;
    const queue = this.#queues.get(subject) ?? { fence, inFlight: 0, arrived: 0 };
    this.#queues.set(subject, queue);
    queue.inFlight += 1;
    queue.arrived += 1;
    if (queue.inFlight >= 3) this.#note(`${kind}: ${EVENTS.three}`);
    if (queue.arrived > queue.inFlight) this.#note(`${kind}: ${EVENTS.staggered}`);
    if (queue.arrived >= 3 && fence > queue.fence) this.#note(`${kind}: ${EVENTS.changed}`);
    return () => {
      if (--queue.inFlight === 0) this.#queues.delete(subject);
    };
  }
}
