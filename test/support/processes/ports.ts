/**
 * Reserves ports for a test while nothing listens on them, such as before a start or after a kill.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Long runs create many clusters, so the oldest reservations beyond this limit are released. */
export const RESERVED_MAX = 256;

/** For each port, both ends of a connection to it. */
const holders: (readonly Socket[])[] = [];

/**
 * Returns `count` ports that refuse connections until a server listens on them. Each is reserved by
 * an open connection, because the system does not reassign a port while a connection that was
 * accepted on it is open.
 */
export function reservePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, reservePort));
}

export async function reservePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const caller = connect(port, "127.0.0.1");
  const [[accepted]] = await Promise.all([once(server, "connection"), once(caller, "connect")]);
  server.close(); // stops listening immediately
  holders.push([caller.unref(), accepted.unref()]);
  // The caller closes first, because the end that does so holds its port for another minute.
  if (holders.length > RESERVED_MAX) for (const end of holders.shift() ?? []) end.destroy();
  return port;
}
