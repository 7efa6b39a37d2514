/** Serves the connections that peers open, with the built-in HTTP/2 implementation. */
import type { Socket } from "node:net";
import { ReceiveBudget } from "../../../lib/grpc/core/message-reader.ts";
import { ServerConnection } from "../../../lib/grpc/core/server-connection.ts";
import type { ServerStream, ServerStreamEvents } from "../../../lib/grpc/core/service.ts";
import { Status } from "../../../lib/grpc/core/status.ts";
import { ErrorCode } from "../../../lib/http2/codes.ts";
import { overdueLimitMs } from "../../../lib/net/overdue.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";
import type { PeerTransportSettings } from "../options.ts";
import type { Accept, PeerStream, StreamHandler } from "../wire.ts";
import { type Authentication, hostOf } from "./acceptor.ts";
import { FrameRoom } from "./frame-room.ts";
import { PeerSocket } from "./peer-socket.ts";
import { ALLOWANCE, CONNECT_PATH } from "./stream-settings.ts";

export interface Http2ListenerOptions {
  readonly settings: PeerTransportSettings;
  readonly accept: Accept;
  /** Called when the process at `host` refuses this node. */
  readonly onRefused: (host: string, reason: string) => void;
}

/**
 * The number of streams that a peer may open on one connection. Nodes open only one; the rest is
 * headroom for a client that opens a new stream before the previous one has ended.
 */
const STREAMS_PER_CONNECTION = 4;
/** The maximum total size of partially received frames across all connections, in bytes. */
const INCOMPLETE_FRAMES_MAX = 256 * 1024 * 1024;

export class Http2Listener {
  readonly #options: Http2ListenerOptions;
  readonly #budget = new ReceiveBudget(INCOMPLETE_FRAMES_MAX);

  constructor(options: Http2ListenerOptions) {
    this.#options = options;
  }

  serve(socket: Socket, authentication: Authentication): void {
    const { settings, accept, onRefused } = this.#options;
    const streams = new Set<AcceptedCall>();
    const host = hostOf(socket);
    const { http } = this.#connection({
      open: (stream) => {
        clearTimeout(timer);
        for (const each of streams) if (each.hasEnded) streams.delete(each);
        const call = new AcceptedCall(stream, driver, authentication, accept);
        streams.add(call);
        return call;
      },
      onOutput: () => driver.schedule(),
      onGoaway: (reason, code) => {
        // The peer does not accept this node's certificate.
        if (code === ErrorCode.INADEQUATE_SECURITY) onRefused(host, reason);
      },
    });
    const connection = {
      http,
      receive: (bytes: Uint8Array) => http.receive(bytes),
      lose: (reason: string) => http.lose(ErrorCode.CANCEL, reason),
    };
    const driver: PeerSocket = new PeerSocket(socket, connection, {
      ...settings,
      onRoom: () => {
        for (const call of streams) call.room.onRoom();
      },
      onClosed: (reason) => {
        clearTimeout(timer);
        for (const call of streams) call.onClosed(reason);
      },
    });
    const timer = setTimeout(
      () => driver.destroy("it opened no stream"),
      overdueLimitMs(settings.connectTimeoutMs),
    ).unref();
  }

  #connection({
    open,
    onOutput,
    onGoaway,
  }: {
    readonly open: (stream: ServerStream) => ServerStreamEvents;
    readonly onOutput: () => void;
    readonly onGoaway: (reason: string, code: number) => void;
  }): ServerConnection {
    return new ServerConnection({
      methods: new Map([[CONNECT_PATH, { path: CONNECT_PATH, open }]]),
      callsMax: STREAMS_PER_CONNECTION,
      messageMax: FRAME_BYTES_MAX,
      allowance: ALLOWANCE,
      budget: this.#budget,
      onOutput,
      onGoaway,
    });
  }
}

/** A stream that a peer opened to this node, over HTTP/2. */
export class AcceptedCall implements PeerStream, ServerStreamEvents {
  readonly room = new FrameRoom();
  readonly #stream: ServerStream;
  readonly #socket: PeerSocket;
  readonly certificateFault: PeerStream["certificateFault"];
  readonly certificate: PeerStream["certificate"];
  readonly isUnverified: boolean;
  readonly #handler: StreamHandler;
  hasEnded = false;

  constructor(
    stream: ServerStream,
    socket: PeerSocket,
    { certificate, certificateFault, isUnverified }: Authentication,
    accept: Accept,
  ) {
    this.#stream = stream;
    this.#socket = socket;
    this.certificate = certificate;
    this.certificateFault = certificateFault;
    this.isUnverified = isUnverified === true;
    this.#handler = accept(this);
  }

  readonly bytesRead = (): number => this.#socket.bytesRead;

  write(frame: readonly Uint8Array[], done: () => void): void {
    this.room.wrote(this.#stream.send(...frame), done);
  }

  end(): void {
    this.#stream.end(Status.OK, "");
    this.#socket.retire();
  }

  destroy(): void {
    this.#socket.destroy("given up");
  }

  onMessage(bytes: Uint8Array): void {
    if (!this.hasEnded) this.#handler.onFrame(bytes);
  }

  onSent(): void {
    this.room.onPassed();
    this.#socket.schedule();
  }

  onHalfClosed(): void {
    this.end();
    this.onClosed("the other end closed the stream");
  }

  onLost(reason: string): void {
    this.onClosed(reason);
    this.#socket.retire();
  }

  onClosed(detail: string): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.#handler.onEnd({ detail, refused: false, malformed: false });
  }
}
