/**
 * What carries the transport's streams: frames of bytes, in order, until the stream ends.
 * `http2/` does it over the network, `grpc-js/` with the credentials of grpc-js, and `memory.ts`
 * within one process.
 */
import type { Pieces } from "../../base/encoding/pieces.ts";
import type { Lane } from "./transport.ts";

/** How a stream ended. */
export interface StreamEnd {
  /** The reason, for a log line. */
  readonly detail: string;
  /** No process listens at that address: a peer that was there is dead. */
  readonly refused: boolean;
  /**
   * The wire itself ended the stream, because it received bytes that a peer of this protocol never
   * sends.
   */
  readonly malformed: boolean;
}

export interface StreamHandler {
  onFrame(bytes: Uint8Array): void;
  /**
   * The last call, made exactly once, also after `end` and `destroy`. Never made from within one of
   * the stream's own methods.
   */
  onEnd(end: StreamEnd): void;
}

export interface PeerStream {
  /**
   * @param done called when the stream can take more. It buffers without bound, so the caller must
   * wait for this.
   */
  write(frame: Pieces, done: () => void): void;
  /** Ends the stream after everything that was written has been sent. */
  end(): void;
  /** Ends the stream and its connection at once. */
  destroy(): void;
  /**
   * Why the other end's certificate is not that of the node at this address; `undefined` if it is.
   * Absent without TLS.
   */
  readonly certificateFault?: ((address: string) => string | undefined) | undefined;
  /** This node has TLS, and the other end of this stream has not proved its identity with it. */
  readonly isUnverified?: boolean | undefined;
}

export interface Wire {
  /** Where this node listens. */
  readonly address: string;
  /** Opens a stream on a connection of its own. */
  dial(address: string, lane: Lane, handler: StreamHandler): PeerStream;
  /** Whether anything accepts connections at the address, whatever protocol it speaks. */
  isOpen(address: string): Promise<boolean>;
  /** Stops listening, and ends all connections. */
  close(): void;
}

/** Called for every stream that a peer opens to this node. */
export type Accept = (stream: PeerStream) => StreamHandler;
