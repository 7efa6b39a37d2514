import type { Socket } from "node:net";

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
