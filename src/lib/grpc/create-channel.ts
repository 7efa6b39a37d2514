import { messageOf } from "../base/errors.ts";
import { checkHostPort } from "../base/host-port.ts";
import { VERSION } from "../base/version.ts";
import type { Endpoint } from "../net/endpoint.ts";
import { type HttpProxy, proxyFor } from "../net/proxy.ts";
import type { ClientSecurity } from "../net/tls.ts";
import { Channel, type ChannelLimits, type Route } from "./channel.ts";

/**
 * Creates a channel to `endpoint`. It uses a proxy if the environment specifies one.
 * @param tls Called for each new connection. If it throws, that attempt fails.
 */
export function createChannel(
  endpoint: Endpoint,
  tls: (() => ClientSecurity) | undefined,
  limits: ChannelLimits,
): Channel {
  return new Channel({
    ...limits,
    authority: endpoint,
    userAgent: `tsoracle-node/${VERSION}`,
    isSecure: tls !== undefined,
    route: () => resolveRoute(endpoint, tls?.()),
  });
}

/**
 * Ignores an unusable proxy setting, because the setting may be intended for other programs. If the
 * direct connection then fails, its error mentions the ignored setting.
 */
export function resolveRoute(endpoint: Endpoint, tls: ClientSecurity | undefined): Route {
  const { host, port } = checkHostPort("endpoint", endpoint);
  let proxy: HttpProxy | undefined;
  let note = "";
  try {
    proxy = proxyFor({ host, port }, process.env);
  } catch (error) {
    note = ` (directly: ${messageOf(error)})`;
  }
  return { host, port, tls, proxy, note };
}
