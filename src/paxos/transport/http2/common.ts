/** What both ends of a stream over HTTP/2 agree on. */
import type { Socket } from "node:net";
import { PeerServiceDefinition } from "../../../gen/tsoracle/paxos/v1/peer.ts";
import type { Allowance } from "../../../http2/events.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";

export const CONNECT_PATH = `/${PeerServiceDefinition.fullName}/${PeerServiceDefinition.methods.connect.name}`;

/** A peer frame with the prefix that gRPC adds fits into one frame of HTTP/2, and is not copied. */
export const ALLOWANCE: Allowance = {
  streamWindow: 1024 * 1024,
  frameMax: FRAME_BYTES_MAX + 5,
  unreadMax: Number.POSITIVE_INFINITY,
};

/** Time for the other end to read the last bytes, ms. */
const FAREWELL_MS = 500;

/** Sends the last bytes of a connection, and closes it. */
export function sayFarewell(socket: Socket, parts: readonly Uint8Array[]): void {
  socket.on("error", () => undefined);
  for (const part of parts) socket.write(part);
  socket.end();
  socket.resume(); // closing a socket with unread input would reset it, and lose these bytes
  setTimeout(() => socket.destroy(), FAREWELL_MS).unref();
}

/** Tells the writer of a stream when it can take more frames. */
export class FrameRoom {
  /** Whether flow control has let everything pass that was written. */
  #hasPassed = true;
  #waiting: (() => void)[] = [];

  /** A frame was written. `done` is called once there is room for the next one. */
  wrote(hasPassed: boolean, done: () => void): void {
    this.#hasPassed = hasPassed;
    this.#waiting.push(done);
  }

  onPassed(): void {
    this.#hasPassed = true;
  }

  /** The socket takes more. */
  onRoom(): void {
    if (!this.#hasPassed || this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const done of waiting) done();
  }
}
