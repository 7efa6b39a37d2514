/** Removes the brackets from an IPv6 address, as sockets require. */
export function bareHost(host: string): string {
  return host.startsWith("[") && host.endsWith("]") ? host.slice(1, -1) : host;
}

/** Formats an address as `host:port` or `[ipv6]:port`. */
export function hostPort({ host, port }: { readonly host: string; readonly port: number }): string {
  const bare = bareHost(host);
  return `${bare.includes(":") ? `[${bare}]` : bare}:${port}`;
}
