/** Removes the brackets from an IPv6 address, as sockets require. */
export function bareHost(host: string): string {
  return host.startsWith("[") && host.endsWith("]") ? host.slice(1, -1) : host;
}

/** Formats an address as `host:port` or `[ipv6]:port`. */
export function hostPort({ host, port }: { readonly host: string; readonly port: number }): string {
  const bare = bareHost(host);
  return `${bare.includes(":") ? `[${bare}]` : bare}:${port}`;
}

/** Returns the host of HOST:PORT, without the brackets of an IPv6 address. */
export function hostOf(address: string): string {
  return bareHost(address.slice(0, address.lastIndexOf(":")));
}
