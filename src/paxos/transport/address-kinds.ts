/** Detects HOST:PORT addresses whose meaning depends on the machine that uses them. */
import { BlockList, isIP } from "node:net";
import { bareHost } from "../../net/host.ts";

/** Whether this is a wildcard address, which stands for all of a machine's interfaces. */
export function isUnspecified(address: string): boolean {
  return /^(0\.0\.0\.0|\[::\]):/.test(address);
}

const loopback = new BlockList();
loopback.addSubnet("127.0.0.0", 8, "ipv4");
loopback.addAddress("::1", "ipv6");

/** Host names other than `localhost` do not count, because they may resolve to any address. */
export function isLoopback(address: string): boolean {
  const host = bareHost(address.slice(0, address.lastIndexOf(":")));
  const family = isIP(host);
  return family === 0
    ? host.toLowerCase() === "localhost"
    : loopback.check(host, family === 6 ? "ipv6" : "ipv4");
}
