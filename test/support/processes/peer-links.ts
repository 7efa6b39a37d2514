/**
 * A proxy in front of each node of a cluster, whose nodes have one list of addresses in common. A
 * peer says who it is in the first message of a stream, so what goes on can depend on the two
 * nodes: what one says to another travels on connections that it dialled, and only on those.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { decodeRequest, type HelloFrame } from "../../../src/paxos/transport/frames.ts";
import type { Lane } from "../../../src/paxos/transport/transport.ts";
import { type Deferred, deferred } from "../deferred.ts";
import { reservePort } from "./ports.ts";

/** What one node says to another. */
export interface Link {
  readonly from: number;
  readonly to: number;
}

interface Connection {
  /** Until it is known, what was said goes no further. */
  from: number | undefined;
  readonly to: number;
  lane?: Lane | undefined;
  /** Set while this connection is blackholed. */
  stalled?: Deferred<void> | undefined;
  /** The node that was dialled does not hear of its end. */
  isHalfOpen: boolean;
  readonly near: Socket;
  readonly far: Socket;
}

export class PeerLinks {
  readonly #servers = new Map<number, { readonly server: Server; readonly port: number }>();
  readonly #connections = new Set<Connection>();
  /** Those that nothing gets through, and what waits for the end of that. */
  readonly #held = new Map<string, Deferred<void>>();
  readonly #stalledLanes = new Set<string>();
  readonly #delays = new Map<string, number>();
  readonly #from: number | undefined;

  private constructor(from: number | undefined) {
    this.#from = from;
  }

  /**
   * Listens in front of each node. `portOf`: where the nodes themselves listen, by the time that
   * they are dialled. `from`: what dials, where it is no peer that says who it is.
   */
  static async open(
    nodes: readonly number[],
    portOf: (node: number) => number,
    from?: number,
  ): Promise<PeerLinks> {
    const links = new PeerLinks(from);
    for (const node of nodes) {
      const port = await reservePort();
      const server = createServer((near) => links.#accept(near, node, portOf(node)));
      await once(server.listen(port, "127.0.0.1"), "listening");
      links.#servers.set(node, { server, port });
    }
    return links;
  }

  /** Where others dial `node`. */
  address(node: number): string {
    return `127.0.0.1:${this.#servers.get(node)?.port}`;
  }

  /** Nobody listens there any more, as where a process has ended. */
  refuse(node: number): void {
    this.#servers.get(node)?.server.close();
  }

  /** Listens there again. */
  admit(node: number): void {
    const door = this.#servers.get(node);
    if (door === undefined || door.server.listening) return;
    door.server.listen(door.port, "127.0.0.1");
  }

  /** From now on nothing gets through, and the end of a connection does not either. */
  hold(link: Link): void {
    if (!this.#held.has(nameOf(link))) this.#held.set(nameOf(link), deferred());
  }

  /**
   * Blackholes the open connections of one lane that node `from` has dialled, until `heal`. With
   * `isLasting`, those that it dials later are blackholed too.
   */
  stall(from: number, lane: Lane, { isLasting = false } = {}): void {
    if (isLasting) this.#stalledLanes.add(`${from} ${lane}`);
    for (const connection of this.#connections) {
      if (connection.from === from && connection.lane === lane) connection.stalled ??= deferred();
    }
  }

  /** Whatever comes takes so much longer. */
  delay(link: Link, ms: number): void {
    this.#delays.set(nameOf(link), ms);
  }

  /** Ends the connections: they may be made again at once. */
  cut(link: Link): void {
    for (const { from, to, near, far } of this.#connections) {
      if (from !== link.from || to !== link.to) continue;
      near.destroy();
      far.destroy();
    }
  }

  /**
   * Ends the connections for the node that dialled them: the other still believes in them when the
   * next ones come.
   */
  halve(link: Link): void {
    for (const connection of this.#connections) {
      if (connection.from !== link.from || connection.to !== link.to) continue;
      connection.isHalfOpen = true;
      connection.near.destroy();
    }
  }

  /** Everything gets through, and what was held goes on. */
  heal(): void {
    for (const { resolve } of this.#held.values()) resolve();
    this.#held.clear();
    this.#stalledLanes.clear();
    for (const connection of this.#connections) {
      connection.stalled?.resolve();
      connection.stalled = undefined;
    }
    this.#delays.clear();
  }

  close(): void {
    for (const { server } of this.#servers.values()) server.close();
    this.#servers.clear();
    for (const { near, far } of this.#connections) {
      near.destroy();
      far.destroy();
    }
    this.heal();
  }

  #accept(near: Socket, to: number, port: number): void {
    const far = connect({ host: "127.0.0.1", port });
    const connection: Connection = { from: this.#from, to, isHalfOpen: false, near, far };
    this.#connections.add(connection);
    // both ends hear of it: see `#pass`
    for (const socket of [near, far]) socket.setNoDelay().on("error", () => undefined);
    const opening = new Opening();
    const identify = (bytes: Buffer): void => {
      const hello = connection.from === undefined ? opening.read(bytes) : undefined;
      if (hello === undefined) return;
      connection.from = hello.claim.node;
      connection.lane = hello.lane;
      if (this.#stalledLanes.has(`${connection.from} ${hello.lane}`)) {
        connection.stalled = deferred();
      }
    };
    void Promise.all([
      this.#pass(near, far, connection, identify),
      this.#pass(far, near, connection),
    ]).then(() => this.#connections.delete(connection));
  }

  async #pass(
    from: Socket,
    to: Socket,
    connection: Connection,
    look?: (bytes: Buffer) => void,
  ): Promise<void> {
    try {
      for await (const bytes of from) {
        look?.(bytes);
        await this.#passage(connection);
        if (!to.write(bytes)) await Promise.race([once(to, "drain"), once(to, "close")]);
      }
    } catch {
      // It was broken off, or the other side was: its end is passed on as well.
    }
    await this.#passage(connection);
    if (!connection.isHalfOpen) to.end(() => to.destroy());
  }

  /** Returns when what goes from one node to the other gets through. */
  async #passage({ from, to, stalled }: Connection): Promise<void> {
    if (stalled !== undefined) await stalled.promise;
    if (from === undefined) return; // the greeting of the two ends: it says nothing
    const name = nameOf({ from, to });
    const ms = this.#delays.get(name);
    if (ms !== undefined) await delay(ms);
    for (let held = this.#held.get(name); held !== undefined; held = this.#held.get(name)) {
      await held.promise;
    }
  }
}

function nameOf({ from, to }: Link): string {
  return `${from} to ${to}`;
}

/** What a client of HTTP/2 sends before its first frame. */
const PREFACE_BYTES = 24;
const FRAME_HEAD_BYTES = 9;
const DATA = 0;
/** In front of each message of gRPC. */
const MESSAGE_HEAD_BYTES = 5;

/** The beginning of a connection between peers, as far as the hello. */
class Opening {
  #bytes = Buffer.alloc(0);

  /** Takes what comes next; returns the hello, once it is there. */
  read(bytes: Buffer): HelloFrame | undefined {
    this.#bytes = Buffer.concat([this.#bytes, bytes]);
    for (let at = PREFACE_BYTES; at + FRAME_HEAD_BYTES <= this.#bytes.length; ) {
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
