/** A network for `NodeWorld` on which the test decides the fate of every frame of every lane. */

import { joined } from "../../../src/lib/base/encoding/pieces.ts";
import type { PeerTimers } from "../../../src/lib/platform/timers.ts";
import { resolvePeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { StreamTransport } from "../../../src/paxos/transport/stream-transport.ts";
import type { Lane, OpenTransport } from "../../../src/paxos/transport/transport.ts";
import { defineTransport } from "../../../src/paxos/transport/transport.ts";
import type { PeerStream, StreamHandler } from "../../../src/paxos/transport/wire.ts";
import { Pipe, type SharedLinks } from "./shared-links.ts";

export interface LaneConnection {
  /** The node that dialled. */
  readonly from: number;
  readonly to: number;
  readonly lane: Lane;
  readonly dialledAt: number;
}

export interface LaneFrame extends LaneConnection {
  readonly bytes: Uint8Array;
  /** Whether the frame travels back to the node that dialled. */
  readonly isResponse: boolean;
}

/**
 * The time that a frame occupies its connection, in ms. `stalls`: neither it nor anything after it
 * arrives.
 */
export type Fate = number | "stalls";

/** One end of a connection. */
interface Side {
  /** `undefined` before the connection is accepted, and after it has ended. */
  handler: StreamHandler | undefined;
  readonly outgoing: Pipe;
}

export class LaneNetwork {
  readonly connections: LaneConnection[] = [];
  fate: (frame: LaneFrame) => Fate = () => 0;
  /** The time that a frame then travels, in ms. It does not hold up the frames after it. */
  latency: (connection: LaneConnection) => number = () => 0;
  readonly #timers: PeerTimers;
  readonly #transports = new Map<number, StreamTransport>();
  readonly #links: SharedLinks | undefined;
  readonly #sides: Side[] = [];
  readonly #killed = new Set<number>();

  /**
   * @param links what a frame crosses before it meets its fate. Without them, a sender never waits,
   *   as if the socket's buffer had no limit, and a receiver sees only complete frames.
   */
  constructor(timers: PeerTimers, links?: SharedLinks) {
    this.#timers = timers;
    this.#links = links;
  }

  /** The transport of the node whose address is `node-ID:7000`. */
  transport(id: number): OpenTransport {
    return defineTransport(async (identity, receiver, defaults) => {
      const transport = new StreamTransport({
        claim: identity,
        receiver,
        settings: resolvePeerTransportOptions({}, defaults),
        timers: this.#timers,
        random: () => 0.5,
        wire: {
          address: `node-${id}:7000`,
          dial: (address, lane, handler) => this.#dial(id, parseNode(address), lane, handler),
          isOpen: async (address) => !this.#killed.has(parseNode(address)),
          close: () => void this.#transports.delete(id),
        },
      });
      this.#transports.set(id, transport);
      this.#killed.delete(id);
      return transport;
    });
  }

  /** Resets the connections of a node, and refuses new ones until it starts again. */
  kill(id: number): void {
    this.#killed.add(id);
    this.#transports.delete(id);
    for (const side of this.#sides) {
      if (side.outgoing.from !== id && side.outgoing.to !== id) continue;
      this.#links?.discard(side.outgoing);
      end(side);
    }
  }

  #dial(from: number, to: number, lane: Lane, handler: StreamHandler): PeerStream {
    const connection = { from, to, lane, dialledAt: this.#timers.now() };
    this.connections.push(connection);
    const dialler: Side = { handler, outgoing: new Pipe(from, to) };
    const listener: Side = { handler: undefined, outgoing: new Pipe(to, from) };
    this.#sides.push(dialler, listener);
    const accept = (): void => {
      if (this.#killed.has(from)) return end(dialler);
      const stream = this.#createStream(connection, listener, dialler, true);
      listener.handler = this.#transports.get(to)?.accept(stream);
      if (listener.handler === undefined) end(dialler, this.#killed.has(to));
    };
    this.#send(dialler, 1, () => this.#timers.soon(accept));
    return this.#createStream(connection, dialler, listener, false);
  }

  #createStream(
    connection: LaneConnection,
    own: Side,
    other: Side,
    isResponse: boolean,
  ): PeerStream {
    const put = this.#createQueue(connection, own.outgoing);
    const hangUp = (): void => this.#send(own, 1, () => put(1, () => end(other)));
    return {
      write: (frame, done) => {
        const bytes = joined(frame).slice();
        const fate = this.fate({ ...connection, bytes, isResponse });
        this.#send(own, bytes.length, () => {
          this.#timers.soon(done);
          put(fate === "stalls" ? Number.POSITIVE_INFINITY : 1 + fate, () =>
            other.handler?.onFrame(bytes),
          );
        });
      },
      end: hangUp,
      destroy: () => {
        this.#links?.discard(own.outgoing);
        this.#links?.discard(other.outgoing);
        this.#timers.soon(() => end(own));
        hangUp();
      },
      bytesRead: this.#links === undefined ? undefined : () => other.outgoing.bytesSent,
    };
  }

  #send(side: Side, bytes: number, onSent: () => void): void {
    if (this.#links === undefined) onSent();
    else this.#links.send(side.outgoing, bytes, onSent);
  }

  /** @returns a function that adds a frame, which occupies the queue for `ms` and then travels */
  #createQueue(connection: LaneConnection, pipe: Pipe): (ms: number, arrive: () => void) => void {
    const timers = this.#timers;
    const queue: { readonly ms: number; readonly arrive: () => void }[] = [];
    const travelling: (() => void)[] = [];
    const travel = (arrive: () => void): void => {
      const ms = this.latency(connection) + (this.#links?.delayMs(pipe) ?? 0);
      if (ms === 0 && travelling.length === 0) return arrive();
      travelling.push(arrive);
      timers.after(ms, () => travelling.shift()?.());
    };
    const move = (): void => {
      const [next] = queue;
      if (next === undefined || next.ms === Number.POSITIVE_INFINITY) return;
      timers.after(next.ms, () => {
        travel(next.arrive);
        queue.shift();
        move();
      });
    };
    return (ms, arrive) => {
      if (queue.push({ ms, arrive }) === 1) move();
    };
  }
}

function end(side: Side, refused = false): void {
  const { handler } = side;
  side.handler = undefined;
  handler?.onEnd({ detail: "the connection ended", refused, malformed: false });
}

function parseNode(address: string): number {
  return Number(/\d+/.exec(address)?.[0]);
}
