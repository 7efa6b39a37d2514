/**
 * Keeps a connection to one endpoint: connects on demand and retries with a backoff. A connection
 * that was silent for long, or is close to its limit of calls, is replaced before requests are lost
 * with it.
 */
import { failpoint, isDropped } from "../../base/failpoints.ts";
import { ClientSocket } from "../../grpc/client-socket.ts";
import type { OnAnswer } from "../../grpc/core/client-unary.ts";
import { requestBlock } from "../../grpc/core/request-block.ts";
import { type DialOptions, dial } from "../../net/dial.ts";
import type { Connected } from "./transport.ts";

export interface Route extends DialOptions {
  /** Added to the message of a failure. */
  readonly note: string;
}

export interface ChannelContext {
  /** Where to connect, and through which proxy. Called for each connection. */
  readonly route: () => Route;
  readonly isSecure: boolean;
  /** `host:port`, sent to the server as `:authority`. */
  readonly authority: string;
  readonly userAgent: string;
  /** How long connecting may take, from the DNS lookup to the server's HTTP/2 settings, ms. */
  readonly connectTimeoutMs: number;
  /** How long the server may be silent before it is sent a ping, ms. */
  readonly keepaliveMs: number;
  /** How long a connection stays open without a call, ms. */
  readonly idleMs: number;
}

export interface ConnectOptions {
  /**
   * Whether the connection must be known to work, because the request must not be sent twice. A
   * connection that has been silent for a while is tested with a ping first.
   */
  readonly isProven?: boolean;
}

/** Maximum size of an answer, in bytes. A full batch with the longest keys is shorter. */
const ANSWER_MAX = 4 * 1024 * 1024;
/** How long the answer to a ping may take, ms. */
const KEEPALIVE_TIMEOUT_MS = 10_000;
/**
 * After this time without data from the server, ms, a connection may be broken: load balancers drop
 * idle connections without closing them.
 */
const STALE_MS = 1_000;
/** How long such a connection may take to answer a ping, ms. Then it is replaced. */
const PROOF_MS = 500;
/** Minimum time between the starts of two attempts after a failure, ms. It doubles each time. */
const BACKOFF_MS = { first: 50, last: 1_000 };
/**
 * A connection is replaced when it has used this share of its stream ids, or of its calls. Callers
 * use the rest while the next one is opened.
 */
const WORN = 0.75;
/**
 * A connection that ends after fewer calls tells nothing about a limit of calls: the server has
 * probably restarted.
 */
const COUNTED_MIN = 100;
/** Connections whose numbers of calls differ by less, as a share, ended at the same limit. */
const ALIKE = 0.9;
/** If a connection ends within this time after a call, a new one is opened at once, ms. */
const IN_USE_MS = 1_000;

export class Channel {
  readonly #context: ChannelContext;
  /** Encoded request headers, by path. */
  readonly #heads = new Map<string, Uint8Array>();
  readonly #waiting = new Set<(result: Connected) => void>();
  #socket: ClientSocket | undefined;
  /** Connections that get no new calls, and close after their last one. */
  readonly #retired = new Set<ClientSocket>();
  #cancelDial: (() => void) | undefined;
  /** The timeout for connecting, set while callers wait for a connection. */
  #timer: NodeJS.Timeout | undefined;
  #keepaliveMs: number;
  #problem = "";
  #backoffMs = 0;
  #dialledAt = Number.NEGATIVE_INFINITY;
  /** How many calls the last connection had made when the server ended it. */
  #endedAfter = 0;
  /** A connection is replaced after this many calls: proxies can limit them. */
  #callsMax = Number.POSITIVE_INFINITY;
  #isClosed = false;

  constructor(context: ChannelContext) {
    this.#context = context;
    this.#keepaliveMs = context.keepaliveMs;
  }

  /** Whether a request would be sent at once. */
  isReady({ isProven = false }: ConnectOptions = {}): boolean {
    return this.#socket?.isReady === true && !(isProven && this.#socket.silentMs > STALE_MS);
  }

  /** Whether callers wait for a connection. */
  get isAwaited(): boolean {
    return this.#waiting.size > 0;
  }

  /** Why the last connection failed or ended; empty before. */
  get problem(): string {
    return this.#problem;
  }

  /**
   * Connects, and calls `done` once the attempt has succeeded or failed: once, and asynchronously.
   * All callers share one attempt. Returns a function that cancels the callback.
   */
  connect(done: (result: Connected) => void, options: ConnectOptions = {}): () => void {
    this.#waiting.add(done);
    this.#timer ??= setTimeout(() => this.#onConnectTimeout(), this.#context.connectTimeoutMs);
    this.#timer.ref();
    if (this.isReady(options)) setImmediate(() => this.#endConnecting({ type: "ready" }));
    else if (this.#socket?.isReady === true) this.#prove(this.#socket);
    else this.#startConnecting();
    return () => {
      this.#waiting.delete(done);
      // the attempt continues, but does not keep the process running
      if (this.#waiting.size === 0) this.#timer?.unref();
    };
  }

  /**
   * Sends a request, exactly once, as soon as there is a connection. Returns a function that
   * cancels the call.
   */
  call(path: string, request: Uint8Array, onAnswer: OnAnswer): () => void {
    const socket = this.#socket;
    if (socket?.isReady === true) {
      if (socket.wear > WORN || socket.callsBegun >= this.#callsMax) this.#replace(socket);
      return socket.call(this.#headOf(path), request, onAnswer);
    }
    let cancel = this.connect((result) => {
      if (result.type === "ready") cancel = this.call(path, request, onAnswer);
      else {
        const reason = result.details ?? "";
        onAnswer({ type: "lost", isUnprocessed: true, isUnreadable: false, reason }, undefined);
      }
    });
    return () => cancel();
  }

  /** Closes the channel. Calls in flight continue; an attempt to connect is ended. */
  close(): void {
    this.#isClosed = true;
    this.#cancelDial?.();
    this.#cancelDial = undefined;
    if (this.#socket !== undefined) this.#retire(this.#socket);
    this.#problem = "the connection was closed by the client";
    setImmediate(() => this.#onRefused());
  }

  /** Closes the channel and ends its calls at once. */
  destroy(): void {
    this.close();
    for (const socket of this.#retired) socket.destroy();
  }

  #headOf(path: string): Uint8Array {
    const known = this.#heads.get(path);
    if (known !== undefined) return known;
    const { isSecure, authority, userAgent } = this.#context;
    const head = requestBlock({ isSecure, authority, path, userAgent });
    this.#heads.set(path, head);
    return head;
  }

  /** Pings a connection that may be broken, and replaces it if there is no answer. */
  #prove(socket: ClientSocket): void {
    const stop = socket.prove(() => {
      clearTimeout(timer);
      this.#endConnecting({ type: "ready" });
    });
    const timer = setTimeout(
      () => {
        stop();
        if (this.#socket !== socket) return;
        this.#retire(socket);
        this.#startConnecting();
      },
      Math.min(PROOF_MS, this.#context.connectTimeoutMs / 2),
    );
  }

  #startConnecting(): void {
    if (this.#isClosed || this.#cancelDial !== undefined) return;
    const waitMs = this.#dialledAt + this.#backoffMs - performance.now();
    if (waitMs > 0) {
      setImmediate(() => this.#onRefused());
      return;
    }
    this.#dial((socket) => {
      this.#socket = socket;
      this.#backoffMs = 0;
      this.#endConnecting({ type: "ready" });
    });
  }

  /** Opens a new connection while `worn` still serves calls. */
  #replace(worn: ClientSocket): void {
    if (
      this.#cancelDial !== undefined ||
      this.#isClosed ||
      performance.now() < this.#dialledAt + this.#backoffMs
    )
      return;
    this.#dial((socket) => {
      this.#socket = socket;
      this.#backoffMs = 0;
      this.#retire(worn);
    });
  }

  #dial(onReady: (socket: ClientSocket) => void): void {
    this.#dialledAt = performance.now();
    const route = this.#context.route();
    this.#cancelDial = dial(route, (result) => {
      if (result.type === "failed") return this.#fail(`${result.details}${route.note}`);
      const socket = new ClientSocket(result.socket, {
        messageMax: ANSWER_MAX,
        keepaliveMs: this.#keepaliveMs,
        keepaliveTimeoutMs: KEEPALIVE_TIMEOUT_MS,
        idleMs: this.#context.idleMs,
        onReady: () => {
          this.#cancelDial = undefined;
          if (!isDropped("client/opened")) return onReady(socket);
          socket.destroy();
          this.#fail("the connection was closed by a failpoint");
        },
        onGone: (reason) => this.#onGone(socket, reason),
        onClosed: () => this.#retired.delete(socket),
      });
      this.#cancelDial = () => socket.destroy();
    });
  }

  #fail(details: string): void {
    this.#cancelDial = undefined;
    this.#problem = details;
    this.#backoffMs = Math.min(BACKOFF_MS.last, Math.max(BACKOFF_MS.first, 2 * this.#backoffMs));
    if (this.#socket?.isReady !== true) setImmediate(() => this.#onRefused());
  }

  #onGone(socket: ClientSocket, reason: string): void {
    if (this.#socket !== socket) return this.#fail(reason); // it was never ready
    void failpoint("client/lost");
    this.#retire(socket);
    // gRPC servers give this reason to clients that ping more often than they allow
    if (reason.includes("too_many_pings")) this.#keepaliveMs *= 2;
    this.#learnCallsMax(socket.callsBegun);
    if (this.#waiting.size > 0 || socket.calledMs < IN_USE_MS) this.#startConnecting();
  }

  /**
   * Learns the limit of calls of a connection: two connections in a row ended after nearly the same
   * number of calls. The numbers differ a little, because calls were being sent at the end.
   */
  #learnCallsMax(calls: number): void {
    const [fewer, more] =
      calls < this.#endedAfter ? [calls, this.#endedAfter] : [this.#endedAfter, calls];
    if (fewer >= COUNTED_MIN && more * ALIKE <= fewer) this.#callsMax = Math.floor(WORN * fewer);
    this.#endedAfter = calls;
  }

  #retire(socket: ClientSocket): void {
    if (this.#socket === socket) this.#socket = undefined;
    this.#retired.add(socket);
    socket.retire();
  }

  #onRefused(): void {
    const details = `No connection established: ${this.#problem}`;
    this.#endConnecting({ type: "refused", details });
  }

  #onConnectTimeout(): void {
    this.#cancelDial?.();
    this.#cancelDial = undefined;
    this.#endConnecting({
      type: "silent",
      details: `no connection within ${this.#context.connectTimeoutMs} ms`,
    });
  }

  /** Reports the result to all callers of `connect`. */
  #endConnecting(result: Connected): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const done of waiting) done(result);
  }
}
