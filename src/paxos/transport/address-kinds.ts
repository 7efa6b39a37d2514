/** Detects HOST:PORT addresses whose meaning depends on the machine that uses them. */
import { bareHost } from "../../lib/net/host.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";

/** Whether this is a wildcard address, which stands for all of a machine's interfaces. */
export function isUnspecified(address: string): boolean {
  return /^(0\.0\.0\.0|\[::\]):/.test(address);
}

/** Host names other than `localhost` do not count, because they may resolve to any address. */
export function isLoopback(address: string): boolean {
  return isLoopbackHost(bareHost(address.slice(0, address.lastIndexOf(":"))));
}
