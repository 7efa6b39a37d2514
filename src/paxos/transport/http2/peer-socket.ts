/**
 * Drives an HTTP/2 connection between two nodes on its socket. Everything sent in one turn of the
 * event loop is combined into one write, and the connection is closed if the other end stops
 * responding.
 */
import type { Socket } from "node:net";
import { isBrokenConnection, reasonOf } from "../../../lib/net/reasons.ts";
import { nextTick } from "../../../lib/platform/schedulers.ts";
import { ReusedBuffers } from "../../core/reused-buffers.ts";
import type { PeerTransportSettings } from "../options.ts";

/** The protocol state of a connection, without I/O: a client or server from `src/lib/grpc/core`. */
export interface PeerConnection {
  readonly http: {
    readonly fault: { readonly reason: string } | undefined;
    readonly streams: { readonly size: number };
    /** Whether `take` would return any data. */
    readonly hasOutput: boolean;
    take(): readonly Uint8Array[];
    tick(): void;
    probe(): void;
  };
  receive(bytes: Uint8Array): void;
  /** Ends the streams that are still open after the socket has closed. */
  lose(reason: string): void;
}

export interface PeerSocketOptions
  extends Pick<PeerTransportSettings, "keepaliveMs" | "keepaliveTimeoutMs"> {
  /** Called when the socket can accept more data, because earlier writes have (almost) drained. */
  readonly onRoom: () => void;
  /** The last callback, called when the socket has closed. */
  readonly onClosed: (reason: string) => void;
}

/** `onRoom` is not called while the socket buffers more than this many bytes. */
const WAITING_MAX = 256 * 1024;
const TICK_MS = 1_000;
/** The time that the other end has to close after this end has closed, in milliseconds. */
const CLOSE_MS = 500;

export class PeerSocket {
  readonly #socket: Socket;
  readonly #connection: PeerConnection;
  readonly #options: PeerSocketOptions;
  readonly #ticks: NodeJS.Timeout;
  #watch: NodeJS.Timeout;
  #isFlushDue = false;
  /** Whether to close the connection once no stream is open. */
  #isRetired = false;
  #readAt = performance.now();
  /** Why the socket has closed, or would have closed if it did so now. */
  #ending = { reason: "the other end closed the connection", isBroken: true };
  #isClosed = false;

  /** `socket` must be connected, and must not be used by anything else afterwards. */
  constructor(socket: Socket, connection: PeerConnection, options: PeerSocketOptions) {
    this.#socket = socket;
    this.#connection = connection;
    this.#options = options;
    socket.setNoDelay(true);
    socket.on("data", (bytes: Uint8Array) => this.#onData(bytes));
    socket.on("drain", () => options.onRoom());
    socket.on("error", (error) => {
      this.#ending = { reason: reasonOf(error), isBroken: isBrokenConnection(error) };
    });
    // Data still buffered for a peer that has disconnected would delay "close".
    socket.on("end", () => socket.destroy());
    socket.on("close", () => this.#onClose());
    this.#ticks = setInterval(() => this.#tick(), TICK_MS).unref();
    this.#watch = this.#awaitSilence(options.keepaliveMs);
    this.schedule();
  }

  /** Whether the other end has reset or closed the socket. */
  get isBroken(): boolean {
    return this.#isClosed && this.#ending.isBroken;
  }

  get bytesRead(): number {
    return this.#socket.bytesRead;
  }

  /** Schedules a write. Call it when the connection has data to send. */
  schedule(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    nextTick(this.#flush);
  }

  /** Closes the connection once its streams have ended and their data has been sent. */
  retire(): void {
    this.#isRetired = true;
    this.schedule();
  }

  destroy(reason: string): void {
    this.#ending = { reason, isBroken: false };
    this.#socket.destroy();
  }

  #onData(bytes: Uint8Array): void {
    this.#readAt = performance.now();
    this.#connection.receive(bytes);
    if (this.#connection.http.hasOutput || this.#isRetired) this.schedule();
  }

  readonly #flush = (): void => {
    this.#isFlushDue = false;
    const { http } = this.#connection;
    const parts = http.take();
    if (!this.#socket.writable) return;
    if (parts.length > 1) this.#socket.cork();
    for (const part of parts) this.#socket.write(part);
    const reused = ReusedBuffers.endsOf(parts);
    if (reused.length > 0) {
      this.#socket.write("", (error) => {
        if (error == null) ReusedBuffers.written(reused);
      });
    }
    if (parts.length > 1) this.#socket.uncork();
    if (http.fault !== undefined) this.#ending = { reason: http.fault.reason, isBroken: false };
    if (http.fault !== undefined || (this.#isRetired && http.streams.size === 0)) this.#close();
    else if (this.#socket.writableLength <= WAITING_MAX) this.#options.onRoom();
  };

  #close(): void {
    this.#socket.end();
    setTimeout(() => this.#socket.destroy(), CLOSE_MS).unref();
  }

  #onClose(): void {
    this.#isClosed = true;
    clearInterval(this.#ticks);
    clearTimeout(this.#watch);
    this.#connection.lose(this.#ending.reason);
    this.#options.onClosed(this.#ending.reason);
  }

  #tick(): void {
    this.#connection.http.tick();
    this.schedule();
  }

  /** Sends a PING after `keepaliveMs` of silence. */
  #awaitSilence(ms: number): NodeJS.Timeout {
    return setTimeout(() => {
      const left = this.#options.keepaliveMs - (performance.now() - this.#readAt);
      this.#watch = left > 0 ? this.#awaitSilence(left) : this.#awaitAnswer();
    }, ms).unref();
  }

  #awaitAnswer(): NodeJS.Timeout {
    const { keepaliveMs, keepaliveTimeoutMs } = this.#options;
    const askedAt = performance.now();
    this.#connection.http.probe();
    this.schedule();
    return setTimeout(() => {
      if (this.#readAt > askedAt) this.#watch = this.#awaitSilence(keepaliveMs);
      else this.destroy(`the other end did not answer a PING within ${keepaliveTimeoutMs} ms`);
    }, keepaliveTimeoutMs).unref();
  }
}
