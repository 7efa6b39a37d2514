/** Data that the layer above has sent on a stream, and that flow control still holds back. */
export interface Unsent {
  readonly parts: Uint8Array[];
  /** Bytes of the first part that have been written. */
  offset: number;
  /** Bytes in all parts that have not been written. */
  length: number;
  /**
   * What follows the data: nothing yet; the end of the stream, in the last DATA frame; or a header
   * block with trailers, which also ends the stream.
   */
  end: "none" | "data" | Uint8Array;
  /** The tick at which bytes were last written. */
  lastSentAt: number;
}

/** One request and its response. `Call` is the state that the layer above attaches to it. */
export class Stream<Call> {
  readonly id: number;
  call: Call | undefined;
  /**
   * The send window less the initial window that the peer last announced. When the peer announces
   * another initial window, the send windows of all streams change with it (RFC 9113, 6.9.2),
   * without a loop over the streams.
   */
  sendCredit = 0;
  /** Bytes that the peer may still send. */
  receiveWindow: number;
  /** Bytes that were received and used, but not announced to the peer by a WINDOW_UPDATE yet. */
  owed = 0;
  isSendEnded = false;
  isReceiveEnded = false;
  /**
   * Whether the headers of the request or response have arrived: the next header block has
   * trailers.
   */
  hasHead = false;
  /** Bytes of DATA that must still come according to `content-length`. */
  contentLeft: number | undefined;
  unsent: Unsent | undefined;
  /** The tick at which the stream was opened. */
  readonly openedAt: number;

  constructor(id: number, receiveWindow: number, openedAt: number) {
    this.id = id;
    this.receiveWindow = receiveWindow;
    this.openedAt = openedAt;
  }
}
