import { ConnectionFault, ErrorCode, protocolFault, STREAM_ID_MAX } from "./codes.ts";
import { LateStreams } from "./late-streams.ts";
import { Stream } from "./stream.ts";

/** The streams of a connection and their states (RFC 9113, 5.1). */
export class Streams<Call> {
  readonly open = new Map<number, Stream<Call>>();
  /** Server: streams that we reset while the client could still send on them. */
  readonly late = new LateStreams();
  readonly #isServer: boolean;
  readonly #window: number;
  /** Server: the highest id that the client has opened. */
  #highest = 0;
  /** Server: streams with higher ids are ignored, as a GOAWAY has announced. */
  #lastAccepted = STREAM_ID_MAX;
  /** Client: the id of the next stream. */
  #next = 1;

  /** `window`: bytes that the peer may send on each stream before they are used. */
  constructor(isServer: boolean, window: number) {
    this.#isServer = isServer;
    this.#window = window;
  }

  /**
   * Client: the fraction of all stream IDs that has been used. Above 1 there are none left, and IDs
   * cannot be reused (RFC 9113, 5.1.1).
   */
  get wear(): number {
    return this.#next / STREAM_ID_MAX;
  }

  /** Server: whether new streams are ignored. */
  get areRefused(): boolean {
    return this.#lastAccepted < STREAM_ID_MAX;
  }

  /** Server: the highest id that was processed, for a GOAWAY. */
  get lastProcessed(): number {
    return Math.min(this.#highest, this.#lastAccepted);
  }

  /** Server: ignores new streams from now on. */
  refuse(): void {
    this.#lastAccepted = this.#highest;
  }

  /** Client: opens the next stream. */
  openNext(now: number): Stream<Call> {
    const id = this.#next;
    this.#next += 2;
    return this.#add(id, now);
  }

  isNew(id: number): boolean {
    return this.#isServer && id > this.#highest;
  }

  /** Server: the new stream `id` that the client has opened; `undefined` if it must be ignored. */
  accept(id: number, now: number): Stream<Call> | undefined {
    if (id % 2 === 0) throw protocolFault(`stream ${id}: the ids of a client's streams are odd`);
    this.#highest = id;
    return id > this.#lastAccepted ? undefined : this.#add(id, now);
  }

  /** Whether the stream `id` has not been opened by either side. */
  isIdle(id: number): boolean {
    return id % 2 === 0 || (this.#isServer ? id > this.#highest : id >= this.#next);
  }

  /**
   * The open stream `id`, on which `frame` arrived. Returns `undefined` if the frame must be
   * ignored, because the peer sent it before it knew that we had closed the stream.
   * @throws ConnectionFault if the frame is not allowed in the state of the stream
   */
  receiving(id: number, isEnd: boolean, frame: string): Stream<Call> | undefined {
    const stream = this.open.get(id);
    if (stream !== undefined) {
      if (stream.isReceiveEnded) {
        throw new ConnectionFault(
          ErrorCode.STREAM_CLOSED,
          `${frame} after the end of stream ${id}`,
        );
      }
      return stream;
    }
    if (this.isIdle(id)) throw protocolFault(`${frame} on stream ${id}, which is not open`);
    if (!this.#isServer) return undefined; // the server had not seen our RST_STREAM
    if (id > this.#lastAccepted) return undefined; // the client had not seen our GOAWAY
    if (!this.late.has(id)) {
      throw new ConnectionFault(
        ErrorCode.STREAM_CLOSED,
        `${frame} on stream ${id}, which is closed`,
      );
    }
    if (isEnd) this.late.delete(id);
    return undefined;
  }

  #add(id: number, now: number): Stream<Call> {
    const stream = new Stream<Call>(id, this.#window, now);
    this.open.set(id, stream);
    return stream;
  }
}
