import type { TLSSocket } from "node:tls";
import type { ServerStream, ServerStreamEvents } from "../../../grpc/core/service.ts";
import { Status } from "../../../grpc/core/status.ts";
import { bareHost } from "../../../net/host.ts";
import { FrameRoom } from "../frame-room.ts";
import { nameFault } from "../peer-certificate.ts";
import type { Accept, PeerStream, StreamHandler } from "../wire.ts";
import type { PeerSocket } from "./peer-socket.ts";

/** A stream that a peer opened to this node, over HTTP/2. */
export class AcceptedCall implements PeerStream, ServerStreamEvents {
  readonly room = new FrameRoom();
  readonly #stream: ServerStream;
  readonly #socket: PeerSocket;
  readonly certificateFault: PeerStream["certificateFault"];
  readonly isUnverified: boolean;
  readonly #handler: StreamHandler;
  hasEnded = false;

  constructor(
    stream: ServerStream,
    socket: PeerSocket,
    { secured, hasTls }: { readonly secured: TLSSocket | undefined; readonly hasTls: boolean },
    accept: Accept,
  ) {
    this.#stream = stream;
    this.#socket = socket;
    this.isUnverified = hasTls && secured === undefined;
    if (secured !== undefined)
      this.certificateFault = (address) => {
        if (secured.destroyed) return undefined; // it is ending
        return nameFault(secured, bareHost(address.slice(0, address.lastIndexOf(":"))));
      };
    this.#handler = accept(this);
  }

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
