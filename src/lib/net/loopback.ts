import { BlockList, isIP } from "node:net";
import { parseHostPort } from "../base/host-port.ts";

const loopback = new BlockList();
loopback.addSubnet("127.0.0.0", 8, "ipv4");
loopback.addAddress("::1", "ipv6");

/** Whether `address` is a valid HOST:PORT that only this machine can reach. */
export function isLoopback(address: string): boolean {
  const parsed = parseHostPort(address);
  return parsed.status === "valid" && isLoopbackHost(parsed.host);
}

/** Host names other than `localhost` do not count, because they may resolve to any address. */
export function isLoopbackHost(host: string): boolean {
  const family = isIP(host);
  return family === 0
    ? host.toLowerCase() === "localhost"
    : loopback.check(host, family === 6 ? "ipv6" : "ipv4");
}
