/**
 * The layer below the transport, which provides ordered streams of byte frames. It is implemented
 * by `http2/` over the network, by `grpc-js/` as an alternative, and by `memory.ts` within one
 * process.
 */
import type { Pieces } from "../../lib/base/encoding/pieces.ts";
import type { DialStep } from "../../lib/net/overdue.ts";
import type { Lane } from "./transport.ts";

/** How a stream ended. */
export interface StreamEnd {
  /** The reason, for a log line. */
  readonly detail: string;
  /** Whether the connection was refused. A peer that used to listen there is then dead. */
  readonly refused: boolean;
  /**
   * Whether the wire itself ended the stream because it received bytes that violate the protocol.
   */
  readonly malformed: boolean;
  /** Whether the TLS handshake failed, or one end rejected the other's certificate or lack of one. */
  readonly isTlsFailure?: boolean;
}

export interface StreamHandler {
  /**
   * Called when a step of dialling begins, possibly from within `Wire.dial`. A wire without a
   * network reports no steps.
   */
  onStep?(step: DialStep): void;
  onFrame(bytes: Uint8Array): void;
  /**
   * The last callback, called exactly once, even after `end` or `destroy`. It is never called from
   * within one of the stream's own methods.
   */
  onEnd(end: StreamEnd): void;
}

export interface PeerStream {
  /**
   * @param done called when the stream can accept more data. The stream's buffer is unbounded, so
   * the caller must wait for this callback.
   */
  write(frame: Pieces, done: () => void): void;
  /** Ends the stream after everything that was written has been sent. */
  end(): void;
  /** Ends the stream and its connection immediately. */
  destroy(): void;
  /** Returns how many bytes an accepted connection has received, including incomplete frames. */
  readonly bytesRead?: (() => number) | undefined;
  /**
   * Returns the reason why the other end's certificate is not valid for this address, or
   * `undefined` if it is valid. Absent without TLS.
   */
  readonly certificateFault?: ((address: string) => string | undefined) | undefined;
  /** The verified certificate of the process that opened this stream, in DER format. */
  readonly certificate?: Uint8Array | undefined;
  /** Whether this node has TLS but the other end of this stream has not authenticated with it. */
  readonly isUnverified?: boolean | undefined;
}

export interface Wire {
  /** The address on which this node listens. */
  readonly address: string;
  /** Opens a stream on a dedicated connection. */
  dial(address: string, lane: Lane, handler: StreamHandler): PeerStream;
  /** Whether anything accepts connections at the address, whatever protocol it speaks. */
  isOpen(address: string): Promise<boolean>;
  /** Stops listening, and ends all connections. */
  close(): void;
}

/** Called for every stream that a peer opens to this node. */
export type Accept = (stream: PeerStream) => StreamHandler;
