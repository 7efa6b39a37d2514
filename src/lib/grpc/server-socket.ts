/**
 * The server's end of a socket, with a gRPC connection on it. It limits how much work one client
 * can cause, so that the other clients are still served. docs/reference/grpc.md lists the limits.
 */
import type { Socket } from "node:net";
import { ErrorCode } from "../http2/codes.ts";
import { microtask, nextTick, soon } from "../platform/schedulers.ts";
import { ServerConnection, type ServerConnectionOptions } from "./core/server-connection.ts";
import { readRemote } from "./remote.ts";

/** How long the input of one connection may be processed in one turn of the event loop, ms. */
const TURN_MS = 0.1;
/**
 * How many bytes are processed in one turn. The number adapts to how long the processing takes: the
 * same number of bytes can be one cheap frame or many calls.
 */
const PART_BYTES = { min: 512, max: 4_096 };
/** Reading pauses if `Http2Connection.controls` exceeds this within one long read. */
const CONTROLS_MAX = 100;
const CONTROLS_PAUSE_MS = 50;
/**
 * The maximum number of calls that the client may cancel in one turn before reading pauses.
 * Ordinary clients cancel hundreds at a time and barely notice, whereas hostile ones cancel
 * millions.
 */
const RESETS = { max: 10, pauseMs: 4 };
/**
 * A fragment is a read of less than a frame header, 9 bytes, that does not complete a frame.
 * Networks may split frames anywhere, but rarely do. If there are more fragments, each is followed
 * by a pause.
 */
const FRAGMENT_BYTES = 9;
const FRAGMENTS = { max: 10, perTick: 10, pauseMs: 250 };
/** Delay before a flooding client is disconnected, so that it cannot reconnect immediately, ms. */
const FLOOD_CLOSE_MS = 100;
/** Pause after each long read from a connection that is being closed, ms. */
const DISCARD_PAUSE_MS = 50;
/**
 * Reading pauses while more bytes than this wait to be written: further requests would add to them.
 */
const UNSENT_MAX = 1024 * 1024;
/** Seconds within which the client must read some of what the server has written. */
const WRITE_TICKS = 30;
/** A PING is sent if the client has sent nothing for this many seconds. */
const SILENCE_TICKS = 60;
/** Seconds within which the client must send something after that PING. */
const ANSWER_TICKS = 20;
/** Time for the client to read the GOAWAY and close its side, ms. */
const CLOSE_MS = 1_000;

export class ServerSocket {
  readonly #socket: Socket;
  readonly #connection: ServerConnection;
  /** Whether a flush is scheduled. */
  #isFlushDue = false;
  /** Bytes to process in one turn, within `PART_BYTES`. */
  #partBytes = PART_BYTES.max;
  /** Number of reasons for which reading is paused. */
  #pauses = 0;
  #isWriteFull = false;
  /** Number of bytes that had left the socket's buffer at the last tick. */
  #sentBefore = 0;
  /** Number of ticks in a row in which nothing left that buffer, although it was not empty. */
  #stuckTicks = 0;
  #silentTicks = 0;
  /** Number of fragments, less `FRAGMENTS.perTick` for each tick. */
  #fragments = 0;
  #isClosing = false;

  constructor(socket: Socket, options: Omit<ServerConnectionOptions, "onOutput" | "remote">) {
    this.#socket = socket;
    this.#connection = new ServerConnection({
      ...options,
      remote: readRemote(socket),
      onOutput: () => this.#schedule(),
    });
    socket.setNoDelay(true);
    socket.on("data", (bytes: Uint8Array) => this.#onData(bytes));
    socket.on("drain", () => this.#onDrain());
    socket.on("error", () => undefined); // "close" follows, and ends the connection
    socket.on("close", () =>
      this.#connection.http.lose(ErrorCode.CANCEL, "the client closed the connection"),
    );
    this.#flush();
  }

  /** Called once per second. */
  tick(): void {
    const { http } = this.#connection;
    this.#connection.tick();
    this.#silentTicks += 1;
    this.#fragments = Math.max(0, this.#fragments - FRAGMENTS.perTick);
    if (this.#silentTicks === SILENCE_TICKS) http.probe();
    const unsent = this.#socket.writableLength;
    const sent = this.#socket.bytesWritten - unsent;
    this.#stuckTicks = unsent > 0 && sent === this.#sentBefore ? this.#stuckTicks + 1 : 0;
    this.#sentBefore = sent;
    if (this.#stuckTicks > WRITE_TICKS || this.#silentTicks > SILENCE_TICKS + ANSWER_TICKS) {
      return this.destroy();
    }
    this.#flush();
  }

  /**
   * Closes the connection after the calls in progress, and after calls that the client has already
   * sent.
   */
  drain(): void {
    const { http } = this.#connection;
    if (http.isOpen) {
      http.drain();
      // This covers a client that does not acknowledge the PING of `drain`.
      setTimeout(() => {
        http.refuseStreams();
        this.#flush();
      }, CLOSE_MS).unref();
    } else {
      http.fail(ErrorCode.NO_ERROR, "the server is shutting down");
    }
    this.#flush();
  }

  /** Closes the connection with a GOAWAY that gives the reason. */
  refuse(reason: string): void {
    this.#connection.http.fail(ErrorCode.INADEQUATE_SECURITY, reason);
    this.#flush();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  #onData(bytes: Uint8Array): void {
    this.#silentTicks = 0;
    if (this.#isClosing) {
      this.#discard(bytes);
    } else if (bytes.length > this.#partBytes || bytes.length === PART_BYTES.max) {
      this.#readPart(bytes, 0);
    } else {
      const { http } = this.#connection;
      http.receive(bytes);
      http.controls = 0;
      if (http.hasOutput || http.isDrained) this.#schedule();
      if (bytes.length < FRAGMENT_BYTES && http.hasPartialFrame) this.#onFragment();
    }
  }

  #onFragment(): void {
    this.#fragments += 1;
    if (this.#fragments <= FRAGMENTS.max) return;
    this.#pause();
    setTimeout(() => this.#resume(), FRAGMENTS.pauseMs);
  }

  /**
   * The connection is being closed. Its input is still read: closing a socket with unread input
   * resets it, and the client would lose the GOAWAY.
   */
  #discard({ length }: Uint8Array): void {
    if (length < PART_BYTES.max) return;
    this.#socket.pause();
    setTimeout(() => this.#socket.resume(), DISCARD_PAUSE_MS);
  }

  /**
   * Processes one part of `bytes` in this turn of the event loop, and the rest in later turns. The
   * remainder of the current frame is included in the part, because payload is cheap to process.
   */
  #readPart(bytes: Uint8Array, from: number): void {
    const { http } = this.#connection;
    const startedAt = performance.now();
    let to = Math.min(from + this.#partBytes, bytes.length);
    http.receive(bytes.subarray(from, to));
    const rest = Math.min(http.missingBytes, bytes.length - to);
    if (rest > 0) http.receive(bytes.subarray(to, to + rest));
    to += rest;
    this.#schedule();
    const isPaused = from > 0 || to < bytes.length;
    if (from === 0 && isPaused) this.#pause();
    const next = (): void => {
      if (to < bytes.length && !this.#isClosing) return this.#readPart(bytes, to);
      http.controls = 0;
      this.#resume();
    };
    // Methods defer work to the end of the turn. `soon` runs after that work, so the
    // measured time includes it.
    soon(() => {
      const tookMs = performance.now() - startedAt;
      if (tookMs > TURN_MS) {
        this.#partBytes = Math.max(PART_BYTES.min, this.#partBytes / 2);
      } else if (tookMs < TURN_MS / 2) {
        this.#partBytes = Math.min(PART_BYTES.max, this.#partBytes * 2);
      }
      const pauseMs = this.#pauseAfterPart();
      if (!isPaused && pauseMs === 0) {
        http.controls = 0;
        return;
      }
      if (!isPaused) this.#pause();
      if (pauseMs > 0) setTimeout(next, pauseMs);
      else next();
    });
  }

  /** How long to pause before the next part, ms. */
  #pauseAfterPart(): number {
    const { http } = this.#connection;
    const { controls, resets } = http;
    http.resets = 0;
    if (controls <= CONTROLS_MAX) return resets > RESETS.max ? RESETS.pauseMs : 0;
    http.controls = 0;
    return CONTROLS_PAUSE_MS;
  }

  #pause(): void {
    this.#pauses += 1;
    this.#socket.pause();
  }

  #resume(): void {
    this.#pauses -= 1;
    if (this.#pauses === 0) this.#socket.resume();
  }

  /**
   * Schedules a flush after the callbacks of all promises that this turn resolves, so that their
   * responses are sent in one write.
   */
  #schedule(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    microtask(this.#afterTurn);
  }

  readonly #afterTurn = (): void => nextTick(this.#flushDue);

  readonly #flushDue = (): void => this.#flush();

  #flush(): void {
    this.#isFlushDue = false;
    const { http } = this.#connection;
    const bytes = http.take();
    if (this.#isClosing || this.#socket.destroyed) return;
    if (http.fault?.code === ErrorCode.ENHANCE_YOUR_CALM) return this.#closeLater(bytes);
    this.#write(bytes);
    if (!this.#isWriteFull && this.#socket.writableLength > UNSENT_MAX) {
      this.#isWriteFull = true;
      this.#pause();
    }
    if (http.fault !== undefined || http.isDrained) this.#close();
  }

  #write(bytes: readonly Uint8Array[]): void {
    if (bytes.length > 1) this.#socket.cork();
    for (const part of bytes) this.#socket.write(part);
    if (bytes.length > 1) this.#socket.uncork();
  }

  #onDrain(): void {
    if (!this.#isWriteFull) return;
    this.#isWriteFull = false;
    this.#resume();
  }

  /** Writes the GOAWAY in `bytes` and closes, after `FLOOD_CLOSE_MS`. */
  #closeLater(bytes: readonly Uint8Array[]): void {
    this.#isClosing = true;
    this.#pause();
    setTimeout(() => {
      if (this.#socket.destroyed) return;
      this.#write(bytes);
      this.#close();
    }, FLOOD_CLOSE_MS);
  }

  #close(): void {
    this.#isClosing = true;
    this.#socket.end();
    // Read the rest of the input regardless of any pause. See `#discard`.
    this.#pauses = Number.POSITIVE_INFINITY;
    this.#socket.resume();
    setTimeout(() => this.#socket.destroy(), CLOSE_MS);
  }
}
