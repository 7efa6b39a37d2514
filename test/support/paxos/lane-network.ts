/** A network for `NodeWorld` on which the test decides the fate of every frame of every lane. */
import { joined } from "../../../src/base/encoding/pieces.ts";
import { resolvePeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { StreamTransport } from "../../../src/paxos/transport/stream-transport.ts";
import type { Lane, OpenTransport } from "../../../src/paxos/transport/transport.ts";
import type { PeerStream, StreamHandler } from "../../../src/paxos/transport/wire.ts";
import type { PeerTimers } from "../../../src/timers.ts";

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
 * arrives. `unsent`: the sender behaves as if it had never written it.
 */
export type Fate = number | "stalls" | "unsent";

const ENDED = { detail: "the connection ended", refused: false, malformed: false };

export class LaneNetwork {
  readonly connections: LaneConnection[] = [];
  fate: (frame: LaneFrame) => Fate = () => 0;
  /** The time that a frame then travels, in ms. It does not hold up the frames after it. */
  latency: (connection: LaneConnection) => number = () => 0;
  readonly #timers: PeerTimers;
  readonly #transports = new Map<number, StreamTransport>();

  constructor(timers: PeerTimers) {
    this.#timers = timers;
  }

  /** The transport of the node whose address is `node-ID:7000`. */
  transport(id: number): OpenTransport {
    return async (claim, receiver) => {
      const transport = new StreamTransport({
        claim,
        receiver,
        settings: resolvePeerTransportOptions(),
        timers: this.#timers,
        random: () => 0.5,
        wire: {
          address: `node-${id}:7000`,
          dial: (address, lane, handler) =>
            this.#dial(id, Number(/\d+/.exec(address)?.[0]), lane, handler),
          isOpen: async () => true,
          close: () => void this.#transports.delete(id),
        },
      });
      this.#transports.set(id, transport);
      return transport;
    };
  }

  #dial(from: number, to: number, lane: Lane, dialler: StreamHandler): PeerStream {
    const timers = this.#timers;
    const connection = { from, to, lane, dialledAt: timers.now() };
    this.connections.push(connection);
    const handlers: (StreamHandler | undefined)[] = [dialler, undefined];
    const end = (side: number): void => {
      const handler = handlers[side];
      handlers[side] = undefined;
      handler?.onEnd(ENDED);
    };
    const streamOf = (side: number): PeerStream => {
      const queue: { readonly ms: number; readonly arrive: () => void }[] = [];
      const travelling: (() => void)[] = [];
      const travel = (arrive: () => void): void => {
        const ms = this.latency(connection);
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
      const put = (ms: number, arrive: () => void): void => {
        if (queue.push({ ms, arrive }) === 1) move();
      };
      const hangUp = (): void => put(1, () => end(1 - side));
      return {
        write: (frame, done) => {
          const bytes = joined(frame).slice();
          const fate = this.fate({ ...connection, bytes, isResponse: side === 1 });
          timers.soon(done); // as if the socket's buffer had no limit
          if (fate === "unsent") return;
          put(fate === "stalls" ? Number.POSITIVE_INFINITY : 1 + fate, () =>
            handlers[1 - side]?.onFrame(bytes),
          );
        },
        end: hangUp,
        destroy: () => {
          timers.soon(() => end(side));
          hangUp();
        },
      };
    };
    timers.soon(() => {
      handlers[1] = this.#transports.get(to)?.accept(streamOf(1));
      if (handlers[1] === undefined) end(0);
    });
    return streamOf(0);
  }
}
