/**
 * A network that loses, duplicates, delays and reorders messages. It knows only the length and
 * the lane of a message. All times are microseconds of virtual time.
 */
import type { Prng } from "../../lib/base/prng.ts";
import type { Lane } from "../../paxos/transport/transport.ts";

export interface NetworkSettings {
  readonly latencyUs: readonly [least: number, most: number];
  /** Chance that a message takes up to `tailUs` longer. */
  readonly tail: number;
  readonly tailUs: number;
  /** Chance that a message is lost. */
  readonly loss: number;
  /** Chance that a message arrives twice. */
  readonly duplication: number;
  /**
   * The probability that a copy of a message arrives up to `echoUs` later, possibly long after a
   * leader change.
   */
  readonly echo: number;
  readonly echoUs: number;
  /** Chance that a message may overtake those sent before it. */
  readonly reordering: number;
  /** The bandwidth of each link, or 0 for no limit. */
  readonly bytesPerMs: number;
  /**
   * If set, each lane is a separate queue, which carries this many bytes of entries and snapshots
   * per millisecond. A heartbeat then never waits behind them.
   */
  readonly laneBytesPerMs?: number | undefined;
}

/** A link from one node to another, in this direction only. */
export type Link = readonly [from: number, to: number];

interface LinkState {
  cut: boolean;
  /** Whether the link is healed: it has no loss, duplication, reordering or tail latency. */
  clean: boolean;
  /** Added to the latency of every message. */
  delayUs: number;
  /** Without `laneBytesPerMs`, all messages share the queue of the control lane. */
  readonly queues: Record<Lane, Queue>;
}

interface Queue {
  /** The arrival time of the latest in-order message. The next one cannot arrive earlier. */
  lastAt: number;
  /** When the latest message has left the sender completely, at the bandwidth of the link. */
  sentAt: number;
}

/** The times at which a message arrives: none, one or two. */
export type Arrivals = readonly number[];

const NEVER: Arrivals = [];

export class Network {
  readonly #size: number;
  readonly #settings: NetworkSettings;
  readonly #prng: Prng;
  readonly #links: LinkState[];
  sent = 0;
  lost = 0;
  doubled = 0;

  /** @param size the number of nodes, which are numbered from 0 here */
  constructor(size: number, settings: NetworkSettings, prng: Prng) {
    this.#size = size;
    this.#settings = settings;
    this.#prng = prng;
    this.#links = Array.from({ length: size * size }, () => ({
      cut: false,
      clean: false,
      delayUs: 0,
      queues: { control: createQueue(), bulk: createQueue(), transfer: createQueue() },
    }));
  }

  send(now: number, from: number, to: number, bytes: number, lane: Lane = "control"): Arrivals {
    const { loss, duplication, reordering, laneBytesPerMs } = this.#settings;
    const link = this.#link(from, to);
    if (link.cut || (!link.clean && loss > 0 && this.#prng.chance(loss))) return this.lose();
    this.sent += 1;
    const queue = link.queues[laneBytesPerMs === undefined ? "control" : lane];
    let at = this.#transmit(now, queue, bytes) + this.#latency(link) + link.delayUs;
    if (link.clean || reordering === 0 || !this.#prng.chance(reordering)) {
      at = Math.max(at, queue.lastAt);
      queue.lastAt = at;
    }
    if (!link.clean && this.#settings.echo > 0 && this.#prng.chance(this.#settings.echo)) {
      return [at, at + this.#prng.below(this.#settings.echoUs)];
    }
    if (link.clean || duplication === 0 || !this.#prng.chance(duplication)) return [at];
    this.doubled += 1;
    return [at, at + this.#latency(link) * (1 + this.#prng.below(20))];
  }

  /** Counts a message that is sent but never arrives. */
  lose(): Arrivals {
    this.sent += 1;
    this.lost += 1;
    return NEVER;
  }

  /** Cuts these links and opens all others. Messages in flight still arrive. */
  shape(cut: readonly Link[]): void {
    for (const link of this.#links) link.cut = false;
    for (const [from, to] of cut) this.#link(from, to).cut = true;
  }

  /** Opens all links between these nodes. From now on they deliver every message once, in order. */
  heal(nodes: readonly number[]): void {
    for (const from of nodes) {
      for (const to of nodes) {
        const link = this.#link(from, to);
        link.cut = false;
        link.clean = true;
      }
    }
  }

  /** Delays the messages between these nodes and the others, and ends all earlier delays. */
  delay(nodes: readonly number[], delayUs: number): void {
    for (let from = 0; from < this.#size; from++) {
      for (let to = 0; to < this.#size; to++) {
        this.#link(from, to).delayUs = nodes.includes(from) === nodes.includes(to) ? 0 : delayUs;
      }
    }
  }

  isCut(from: number, to: number): boolean {
    return this.#link(from, to).cut;
  }

  /** Whether the links in both directions are open. */
  isOpen(a: number, b: number): boolean {
    return !this.#link(a, b).cut && !this.#link(b, a).cut;
  }

  /** @returns when the message has left the sender completely */
  #transmit(now: number, queue: Queue, bytes: number): number {
    const bytesPerMs = this.#settings.laneBytesPerMs ?? this.#settings.bytesPerMs;
    if (bytesPerMs === 0) return now;
    queue.sentAt = Math.max(now, queue.sentAt) + Math.ceil((bytes * 1000) / bytesPerMs);
    return queue.sentAt;
  }

  #latency(link: LinkState): number {
    const { latencyUs, tail, tailUs } = this.#settings;
    const usual = drawBetween(this.#prng, latencyUs);
    return link.clean || tail === 0 || !this.#prng.chance(tail)
      ? usual
      : usual + this.#prng.below(tailUs);
  }

  #link(from: number, to: number): LinkState {
    const link = this.#links[from * this.#size + to];
    if (link === undefined) {
      throw new RangeError(`there is no link from ${from} to ${to}: there are ${this.#size} nodes`);
    }
    return link;
  }
}

function createQueue(): Queue {
  return { lastAt: 0, sentAt: 0 };
}

/** Draws a duration from this range. Short ones are more likely, as with real latencies. */
export function drawBetween(prng: Prng, [least, most]: readonly [number, number]): number {
  const share = prng.next();
  return least + Math.floor((most - least) * share * share);
}
