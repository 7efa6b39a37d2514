/**
 * The client's transport in virtual time, which connects to the simulated nodes in this process.
 * Connections and calls break when their node stops.
 */

import { AsyncResource } from "node:async_hooks";
import { codecOf, replyOf } from "../../client/connection/grpc-transport.ts";
import type { TokenSource } from "../../client/connection/token.ts";
import type {
  Cancel,
  Connected,
  Messages,
  Method,
  Reply,
  Transport,
} from "../../client/connection/transport.ts";
import type { CallEnd } from "../../lib/grpc/core/client-call.ts";
import type { Caller, Field, UnaryCall, UnaryMethod } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { VirtualProcess } from "./virtual-process.ts";

/** A node that accepts client connections. */
export interface ListeningNode {
  readonly process: VirtualProcess;
  readonly methods: ReadonlyMap<string, UnaryMethod>;
}

export interface ClientWireOptions {
  readonly timers: PeerTimers;
  readonly at: (endpoint: Endpoint) => ListeningNode | undefined;
  /** Returns a random one-way delay in milliseconds. */
  readonly delayMs: () => number;
  /** Returns the credentials of the next request. */
  readonly findCaller: () => Caller;
}

/** The simulated network is private, like a connection with TLS. */
export function toCaller(token: TokenSource | undefined): Caller {
  if (token === undefined) return { isPrivate: true };
  const current = typeof token === "function" ? token() : token;
  return { isPrivate: true, authorization: `Bearer ${current.trim()}` };
}

export class ClientWire implements Transport {
  readonly #options: ClientWireOptions;
  readonly #connected = new Map<Endpoint, VirtualProcess>();
  #caller: Caller | undefined;

  constructor(options: ClientWireOptions) {
    this.#options = options;
  }

  isReady(endpoint: Endpoint): boolean {
    return this.#connected.get(endpoint)?.isOver === false;
  }

  connect(endpoint: Endpoint, done: (result: Connected) => void): Cancel {
    const { timers, at, delayMs } = this.#options;
    return timers.after(2 * delayMs(), () => {
      const server = at(endpoint);
      if (server !== undefined) this.#connected.set(endpoint, server.process);
      done({ type: server === undefined ? "refused" : "ready" });
    });
  }

  send<M extends Method>(
    endpoint: Endpoint,
    method: M,
    request: Messages[M]["request"],
    done: (reply: Reply<Messages[M]["response"]>) => void,
  ): Cancel {
    const { timers, at, delayMs } = this.#options;
    const { path, encodeRequest, decodeResponse } = codecOf(method);
    const bytes = encodeRequest(request);
    const isConnected = this.isReady(endpoint);
    // The node's code delivers the response, but the callback must run in the client's context.
    const context = new AsyncResource("tsoracle-call");
    const call: WireCall = new WireCall(this.#findCaller(), (end, message) =>
      context.runInAsyncScope(() => {
        timers.after(delayMs(), () => {
          if (call.isAwaited) done(replyOf(end, message, decodeResponse));
        });
      }),
    );
    timers.after(delayMs(), () => {
      const server = isConnected ? at(endpoint) : undefined;
      const handler = server?.methods.get(path);
      if (server === undefined) {
        call.end({
          type: "lost",
          isUnprocessed: !isConnected,
          isUnreadable: false,
          reason: "there is no connection",
        });
      } else if (handler === undefined) {
        call.fail(Status.UNIMPLEMENTED, `no method ${path}`);
      } else {
        call.arrive(server.process, () => handler.handle(bytes, call));
      }
    });
    return (connection) => {
      call.isAwaited = false;
      if (connection === "drop") this.#connected.delete(endpoint);
    };
  }

  disconnect(endpoint: Endpoint): void {
    this.#caller = undefined;
    this.#connected.delete(endpoint);
  }

  close(): void {
    this.#connected.clear();
  }

  /** As on a real connection, requests with the same credentials share one object. */
  #findCaller(): Caller {
    const caller = this.#options.findCaller();
    if (this.#caller === undefined || this.#caller.authorization !== caller.authorization) {
      this.#caller = caller;
    }
    return this.#caller;
  }
}

class WireCall implements UnaryCall {
  readonly caller: Caller;
  isAwaited = true;
  readonly #onEnd: (end: CallEnd, message: Uint8Array | undefined) => void;
  #isOver = false;
  #forget = (): void => undefined;

  constructor(caller: Caller, onEnd: (end: CallEnd, message: Uint8Array | undefined) => void) {
    this.caller = caller;
    this.#onEnd = onEnd;
  }

  /** Delivers the request. If the process exits before it responds, the outcome is unknown. */
  arrive(process: VirtualProcess, handle: () => void): void {
    this.#forget = process.onEnd(() =>
      this.end({
        type: "lost",
        isUnprocessed: false,
        isUnreadable: false,
        reason: "the connection broke",
      }),
    );
    process.deliver(handle, "socket");
  }

  reply(message: Uint8Array, trailers: readonly Field[] = []): void {
    this.end({ type: "status", code: Status.OK, details: "", trailers }, new Uint8Array(message));
  }

  fail(code: Status, details: string, trailers: readonly Field[] = []): void {
    this.end({ type: "status", code, details, trailers });
  }

  end(end: CallEnd, message?: Uint8Array): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#forget();
    this.#onEnd(end, message);
  }
}
