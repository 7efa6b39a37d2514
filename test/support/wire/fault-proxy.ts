/** A TCP proxy on loopback that refuses, cuts, holds and throttles connections. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { Prng } from "../../../src/lib/base/prng.ts";
import { reservePort } from "../processes/ports.ts";

/** The faults in one direction of a connection. Later chunks wait for a returned promise. */
export interface Filter {
  /** Returns the bytes to forward, or `undefined` to drop the chunk. */
  chunk(bytes: Buffer): Buffer | undefined | Promise<Buffer | undefined>;
  /** Returns whether the receiver learns that the sender has closed. By default, it does. */
  passesEnd?(): boolean | Promise<boolean>;
}

export interface Filters {
  readonly requests?: Filter;
  readonly responses?: Filter;
}

/** Called for each connection. `near` leads to the client, and `far` to the server. */
type FiltersOf = (near: Socket, far: Socket) => Filters;

/** `HOST:PORT` of the server. A function is called for each connection. */
type Target = string | (() => string);

/** Without `allowHalfOpen`, Node would acknowledge a close while earlier chunks are still held. */
const SOCKETS = { noDelay: true, allowHalfOpen: true };

export class FaultProxy {
  readonly port: number;
  readonly address: string;
  /** The number of connections for which either direction has not ended. */
  connections = 0;
  /** The limit of each connection, in each direction. */
  bytesPerSecond = Number.POSITIVE_INFINITY;
  readonly #filtersOf: FiltersOf;
  readonly #sockets = new Set<Socket>();
  #target: Target = "";
  #server: Server | undefined;
  #held: PromiseWithResolvers<void> | undefined;

  /** Refuses connections until `open`. @param port from `reservePort` */
  constructor(port: number, filtersOf: FiltersOf = () => ({})) {
    this.port = port;
    this.address = `127.0.0.1:${port}`;
    this.#filtersOf = filtersOf;
  }

  static async start(target: Target, filtersOf?: FiltersOf): Promise<FaultProxy> {
    const proxy = new FaultProxy(await reservePort(), filtersOf);
    await once(proxy.open(target), "listening");
    return proxy;
  }

  /** Forwards new connections to `target`. */
  open(target = this.#target): Server {
    this.#target = target;
    this.#server ??= createServer(SOCKETS, (near) => void this.#accept(near)).listen(
      this.port,
      "127.0.0.1",
    );
    return this.#server;
  }

  /** Refuses new connections until `open`. */
  refuse(): void {
    this.#server?.close();
    this.#server = undefined;
  }

  /** Closes the open connections. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** While the proxy is held, it forwards no connection, data or close. */
  hold(isHeld: boolean): void {
    if (isHeld) {
      this.#held ??= Promise.withResolvers();
    } else {
      this.#held?.resolve();
      this.#held = undefined;
    }
  }

  close(): void {
    this.refuse();
    this.cut();
  }

  async #accept(near: Socket): Promise<void> {
    this.#track(near);
    await this.#held?.promise;
    if (near.destroyed) return;
    const target = typeof this.#target === "string" ? this.#target : this.#target();
    const [host, port] = target.split(":");
    const far = connect({ ...SOCKETS, host, port: Number(port) });
    this.#track(far);
    const { requests, responses } = this.#filtersOf(near, far);
    this.connections += 1;
    await Promise.all([this.#forward(near, far, requests), this.#forward(far, near, responses)]);
    this.connections -= 1;
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on("error", () => undefined).on("close", () => this.#sockets.delete(socket));
  }

  async #forward(from: Socket, to: Socket, filter: Filter | undefined): Promise<void> {
    let dueAt = 0;
    try {
      for await (const chunk of from) {
        await this.#held?.promise;
        const bytes = filter === undefined ? chunk : await filter.chunk(chunk);
        if (bytes === undefined) continue;
        await new Promise((resolve) => to.write(bytes, resolve));
        const now = performance.now();
        dueAt = Math.max(dueAt, now) + (bytes.length / this.bytesPerSecond) * 1_000;
        if (dueAt - now > 2) await delay(dueAt - now); // Shorter timers are too imprecise.
      }
    } catch {
      // A reset is forwarded as a close.
    }
    await this.#held?.promise;
    if ((await filter?.passesEnd?.()) ?? true) to.end(() => to.destroy());
  }
}

/** Cuts a connection after a `share` of the chunks. Half of those chunks are still delivered. */
export function cutAtRandom(random: Prng, share: number, onCut?: () => void): FiltersOf {
  return (near, far) => {
    const chunk = (bytes: Buffer): Buffer | undefined => {
      if (!random.chance(share)) return bytes;
      onCut?.();
      for (const socket of [near, far]) setImmediate(() => socket.destroy());
      return random.chance(0.5) ? bytes : undefined;
    };
    return { requests: { chunk }, responses: { chunk } };
  };
}
