/** The link of each node in a `LaneNetwork`, whose bandwidth its busy connections share equally. */
import type { PeerTimers } from "../../../src/lib/platform/timers.ts";

export interface Link {
  /** The bandwidth in each direction. */
  readonly bytesPerSecond: number;
  /** The time that a frame travels. The slower end of a connection counts. */
  readonly delayMs: number;
  readonly canSend: boolean;
  readonly canReceive: boolean;
  /** The nodes with which no frames are exchanged, in either direction. */
  readonly cutFrom: readonly number[];
  /** If only one end has a bad MTU, a frame above `MTU_BYTES` blocks its pipe. */
  readonly hasBadMtu: boolean;
}

export const HEALTHY_LINK: Link = {
  bytesPerSecond: Number.POSITIVE_INFINITY,
  delayMs: 0,
  canSend: true,
  canReceive: true,
  cutFrom: [],
  hasBadMtu: false,
};

/** One direction of a connection. As in TCP, a fault delays its frames, and loses none. */
export class Pipe {
  readonly from: number;
  readonly to: number;
  readonly queue: { readonly bytes: number; unsent: number; readonly onSent: () => void }[] = [];
  /** Includes the bytes of an incomplete frame. */
  bytesSent = 0;

  constructor(from: number, to: number) {
    this.from = from;
    this.to = to;
  }
}

const STEP_MS = 20;
const MTU_BYTES = 1_400;
/** A smaller frame, such as a heartbeat, crosses an idle pipe without waiting for a step. */
const SMALL_BYTES = 400;

export class SharedLinks {
  readonly #timers: PeerTimers;
  readonly #links = new Map<number, Link>();
  readonly #busy = new Set<Pipe>();
  #isStepScheduled = false;

  constructor(timers: PeerTimers) {
    this.#timers = timers;
  }

  change(node: number, changes: Partial<Link>): void {
    this.#links.set(node, { ...this.#link(node), ...changes });
  }

  delayMs({ from, to }: Pipe): number {
    return Math.max(this.#link(from).delayMs, this.#link(to).delayMs);
  }

  send(pipe: Pipe, bytes: number, onSent: () => void): void {
    pipe.queue.push({ bytes, unsent: bytes, onSent });
    this.#busy.add(pipe);
    if (pipe.queue.length === 1 && bytes < SMALL_BYTES) this.#move(pipe, bytes);
    this.#scheduleStep();
  }

  /** Drops the frames that have not been sent completely. */
  discard(pipe: Pipe): void {
    pipe.queue.length = 0;
    this.#busy.delete(pipe);
  }

  #scheduleStep(): void {
    if (this.#isStepScheduled || this.#busy.size === 0) return;
    this.#isStepScheduled = true;
    this.#timers.after(STEP_MS, () => {
      this.#isStepScheduled = false;
      this.#step();
      this.#scheduleStep();
    });
  }

  #step(): void {
    const moving = [...this.#busy].filter((pipe) => this.#canMove(pipe));
    for (const pipe of moving) {
      const shareAt = (end: "from" | "to"): number => {
        const users = moving.filter((other) => other[end] === pipe[end]);
        return this.#link(pipe[end]).bytesPerSecond / users.length;
      };
      const bytesPerSecond = Math.min(shareAt("from"), shareAt("to"));
      this.#move(pipe, Math.ceil((bytesPerSecond * STEP_MS) / 1_000));
    }
  }

  #move(pipe: Pipe, bytesMax: number): void {
    let budget = bytesMax;
    for (let frame = pipe.queue[0]; frame !== undefined; frame = pipe.queue[0]) {
      if (!this.#canMove(pipe)) return;
      const bytes = Math.min(budget, frame.unsent);
      budget -= bytes;
      frame.unsent -= bytes;
      pipe.bytesSent += bytes;
      if (frame.unsent > 0) return;
      pipe.queue.shift();
      frame.onSent();
    }
    this.#busy.delete(pipe);
  }

  #canMove(pipe: Pipe): boolean {
    const from = this.#link(pipe.from);
    const to = this.#link(pipe.to);
    const fits = from.hasBadMtu === to.hasBadMtu || (pipe.queue[0]?.bytes ?? 0) <= MTU_BYTES;
    const isCut = from.cutFrom.includes(pipe.to) || to.cutFrom.includes(pipe.from);
    return from.canSend && to.canReceive && fits && !isCut;
  }

  #link(node: number): Link {
    return this.#links.get(node) ?? HEALTHY_LINK;
  }
}
