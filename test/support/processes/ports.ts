/** Ports that stay with a test while nothing listens on them: before a start, after a kill. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Long runs make cluster after cluster: the ports of the oldest go back to the system. */
export const RESERVED_MAX = 256;

/** For each port, both ends of a connection to it. */
const holders: (readonly Socket[])[] = [];

/**
 * Returns `count` ports of the system that refuse connections until a server is started on them.
 * The system does not give a port to anybody else while a connection that was accepted on it is
 * open, so one is kept open.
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
  // the caller first: the end that closes first keeps its port for another minute
  if (holders.length > RESERVED_MAX) for (const end of holders.shift() ?? []) end.destroy();
  return port;
}
