/** Options and events of a connection. */
import type { Block, Role } from "./block.ts";
import type { HeaderList } from "./hpack/decoder.ts";
import type { Stream } from "./stream.ts";

/** The limits that the two ends allow each other. The defaults suit every peer. */
export interface Allowance {
  /** Bytes that the peer may send on a stream before the layer above has used them. */
  readonly streamWindow: number;
  /**
   * The longest payload of a frame: announced to the peer, and sent if the peer accepts it.
   * @defaultValue `FRAME_MAX`
   */
  readonly frameMax?: number | undefined;
  /**
   * How many small DATA frames may be unread by the peer: some peers close the connection if there
   * are too many.
   * @defaultValue `UNREAD_MAX`
   */
  readonly unreadMax?: number | undefined;
}

export interface ConnectionOptions<Meaning> extends Allowance {
  readonly role: Role;
  /** Maximum number of streams that the peer may have open. */
  readonly streamsMax: number;
  /**
   * Parses the fields of a header block for the layer above. The result is cached by the block's
   * bytes, so it must depend on the list alone.
   */
  readonly interpret: (list: HeaderList) => Meaning;
}

/** Why a stream ended early. */
export interface Loss {
  /** An `ErrorCode`. */
  readonly code: number;
  /** Whether the request was not sent, or a GOAWAY excludes it. It is then safe to retry. */
  readonly isUnprocessed: boolean;
  readonly reason: string;
}

export interface ConnectionEvents<Meaning, Call> {
  /** A request, a response or trailers. `isEnd`: the peer sends nothing more on this stream. */
  onBlock(stream: Stream<Call>, block: Block<Meaning>, isEnd: boolean): void;
  /**
   * `bytes[from, to)` are never changed by this layer. The peer may send more only after
   * `Http2Connection.use` was called for them.
   */
  onData(stream: Stream<Call>, bytes: Uint8Array, from: number, to: number, isEnd: boolean): void;
  /** The stream has ended early, but not because of `Http2Connection.reset`. */
  onLoss(stream: Stream<Call>, loss: Loss): void;
  /** All queued data of `stream` has been written. */
  onSent(stream: Stream<Call>): void;
  /**
   * The peer has acknowledged a PING: it is alive, and has read everything that we sent before the
   * PING.
   */
  onProof(): void;
  /** The peer's settings have arrived, or have changed. */
  onSettings(): void;
  /**
   * No more streams are opened: the peer accepts or opens none, or the connection has ended.
   * `onLoss` follows for each open stream that is lost. `code` is an `ErrorCode`.
   */
  onGoaway(reason: string, code: number): void;
}
