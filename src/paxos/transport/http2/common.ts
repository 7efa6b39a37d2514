/** Constants and helpers shared by both ends of an HTTP/2 peer stream. */
import type { Socket } from "node:net";
import { PeerServiceDefinition } from "../../../lib/gen/tsoracle/paxos/v1/peer.ts";
import type { Allowance } from "../../../lib/http2/events.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";

export const CONNECT_PATH = `/${PeerServiceDefinition.fullName}/${PeerServiceDefinition.methods.connect.name}`;

/** A peer frame and its gRPC prefix fit into one HTTP/2 frame, which avoids a copy. */
export const ALLOWANCE: Allowance = {
  streamWindow: 1024 * 1024,
  frameMax: FRAME_BYTES_MAX + 5,
  unreadMax: Number.POSITIVE_INFINITY,
};

/** The time that the other end has to read the last bytes, in milliseconds. */
const CLOSE_DELAY_MS = 500;

/** Sends the last bytes of a connection, and closes it. */
export function sendAndClose(socket: Socket, parts: readonly Uint8Array[]): void {
  socket.on("error", () => undefined);
  for (const part of parts) socket.write(part);
  socket.end();
  socket.resume(); // closing a socket with unread input would reset it and lose these bytes
  setTimeout(() => socket.destroy(), CLOSE_DELAY_MS).unref();
}

/** Notifies the writer of a stream when the stream can accept more frames. */
export class FrameRoom {
  /** Whether flow control has released everything that was written. */
  #hasPassed = true;
  #waiting: (() => void)[] = [];

  /** Records a written frame. `done` is called once there is room for the next one. */
  wrote(hasPassed: boolean, done: () => void): void {
    this.#hasPassed = hasPassed;
    this.#waiting.push(done);
  }

  onPassed(): void {
    this.#hasPassed = true;
  }

  /** Called when the socket can accept more data. */
  onRoom(): void {
    if (!this.#hasPassed || this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const done of waiting) done();
  }
}
