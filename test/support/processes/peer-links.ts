/**
 * Faults on the links between nodes, with a proxy in front of each node. A node sends only on
 * connections that it has dialled, and identifies itself in their first message.
 */
import type { Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { decodeRequest, type HelloFrame } from "../../../src/paxos/transport/frames.ts";
import type { Lane } from "../../../src/paxos/transport/transport.ts";
import { FaultProxy, type Filter, type Filters } from "../wire/fault-proxy.ts";

/** The messages from one node to another. */
export interface Link {
  readonly from: number;
  readonly to: number;
}

interface Connection {
  /** Unknown until the hello arrives. */
  from: number | undefined;
  readonly to: number;
  lane?: Lane | undefined;
  isStalled?: boolean;
  isHalfOpen?: boolean;
  readonly near: Socket;
  readonly far: Socket;
}

export class PeerLinks {
  readonly proxies = new Map<number, FaultProxy>();
  readonly #connections = new Set<Connection>();
  readonly #held = new Set<string>();
  readonly #stalledLanes = new Set<string>();
  readonly #delays = new Map<string, number>();
  #healed = Promise.withResolvers<void>();

  /**
   * @param portOf returns the port of the node itself, whenever it is dialled
   * @param from identifies callers that are not peers, and so send no hello
   */
  static async open(
    nodes: readonly number[],
    portOf: (node: number) => number,
    from?: number,
  ): Promise<PeerLinks> {
    const links = new PeerLinks();
    for (const to of nodes) {
      const filtersOf = (near: Socket, far: Socket) => links.#filtersOf({ from, to, near, far });
      links.proxies.set(to, await FaultProxy.start(() => `127.0.0.1:${portOf(to)}`, filtersOf));
    }
    return links;
  }

  /** Where others dial `node`. */
  address(node: number): string {
    return `${this.proxies.get(node)?.address}`;
  }

  /** Delays the link's data, and the closing of its connections, until `heal`. */
  hold(link: Link): void {
    this.#held.add(nameOf(link));
  }

  /**
   * Blackholes the open connections of one lane that node `from` has dialled, until `heal`. With
   * `isLasting`, those that it dials later are blackholed too.
   */
  stall(from: number, lane: Lane, { isLasting = false } = {}): void {
    if (isLasting) this.#stalledLanes.add(`${from} ${lane}`);
    for (const connection of this.#connections) {
      if (connection.from === from && connection.lane === lane) connection.isStalled = true;
    }
  }

  delay(link: Link, ms: number): void {
    this.#delays.set(nameOf(link), ms);
  }

  /** Closes the connections. The node can reconnect immediately. */
  cut(link: Link): void {
    for (const { from, to, near, far } of this.#connections) {
      if (from !== link.from || to !== link.to) continue;
      near.destroy();
      far.destroy();
    }
  }

  /** Leaves the connections half open: only the node that dialled them sees them close. */
  halve(link: Link): void {
    for (const connection of this.#connections) {
      if (connection.from !== link.from || connection.to !== link.to) continue;
      connection.isHalfOpen = true;
      connection.near.destroy();
    }
  }

  /** Ends all faults, and delivers what was held back. */
  heal(): void {
    this.#held.clear();
    this.#stalledLanes.clear();
    this.#delays.clear();
    for (const connection of this.#connections) connection.isStalled = false;
    this.#healed.resolve();
    this.#healed = Promise.withResolvers();
  }

  close(): void {
    for (const proxy of this.proxies.values()) proxy.close();
    this.proxies.clear();
    this.heal();
  }

  #filtersOf(connection: Connection): Filters {
    this.#connections.add(connection);
    let directions = 2;
    const filter: Filter = {
      chunk: (bytes) => this.#waitForLink(connection).then(() => bytes),
      passesEnd: async () => {
        await this.#waitForLink(connection);
        directions -= 1;
        if (directions === 0) this.#connections.delete(connection);
        return !connection.isHalfOpen;
      },
    };
    const opening = new Opening();
    const identify = (bytes: Buffer) => {
      const hello = connection.from === undefined ? opening.read(bytes) : undefined;
      if (hello !== undefined) {
        connection.from = hello.identity.node;
        connection.lane = hello.lane;
        connection.isStalled = this.#stalledLanes.has(`${connection.from} ${hello.lane}`);
      }
      return filter.chunk(bytes);
    };
    return { requests: { ...filter, chunk: identify }, responses: filter };
  }

  async #waitForLink({ from, to, isStalled }: Connection): Promise<void> {
    if (isStalled) await this.#healed.promise;
    if (from === undefined) return; // The HTTP/2 handshake carries no message.
    const name = nameOf({ from, to });
    const ms = this.#delays.get(name);
    if (ms !== undefined) await delay(ms);
    while (this.#held.has(name)) await this.#healed.promise;
  }
}

function nameOf({ from, to }: Link): string {
  return `${from} to ${to}`;
}

/** What a client of HTTP/2 sends before its first frame. */
const PREFACE_BYTES = 24;
const FRAME_HEAD_BYTES = 9;
const DATA = 0;
/** The length of the prefix of each gRPC message. */
const MESSAGE_HEAD_BYTES = 5;

/** Parses the start of a peer connection, through its hello. */
class Opening {
  #bytes = Buffer.alloc(0);

  /** Consumes the next chunk, and returns the hello once it is complete. */
  read(bytes: Buffer): HelloFrame | undefined {
    this.#bytes = Buffer.concat([this.#bytes, bytes]);
    for (let at = PREFACE_BYTES; at + FRAME_HEAD_BYTES <= this.#bytes.length;) {
      const end = at + FRAME_HEAD_BYTES + this.#bytes.readUIntBE(at, 3);
      if (end > this.#bytes.length) return undefined;
      if (this.#bytes[at + 3] === DATA) {
        const frame = decodeRequest(
          this.#bytes.subarray(at + FRAME_HEAD_BYTES + MESSAGE_HEAD_BYTES, end),
        );
        if (frame?.type !== "hello") throw new TypeError("a peer says hello first");
        return frame;
      }
      at = end;
    }
    return undefined;
  }
}
