/** Finds ports for nodes that must know each other's addresses before they start. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";

/**
 * Returns `count` different ports that are free now. Another program could still take one. Take all
 * ports in one call, because a second call can return the same ports again.
 */
export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}
