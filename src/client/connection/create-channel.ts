import { messageOf } from "../../base/errors.ts";
import { VERSION } from "../../base/version.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import { type HttpProxy, proxyFor } from "../../net/proxy.ts";
import type { ClientSecurity } from "../../net/tls.ts";
import { Channel, type ChannelContext, type Route } from "./channel.ts";

/** Creates a channel to `endpoint`. It uses a proxy if the environment specifies one. */
export function createChannel(
  endpoint: Endpoint,
  tls: ClientSecurity | undefined,
  times: Pick<ChannelContext, "connectTimeoutMs" | "keepaliveMs" | "idleMs">,
): Channel {
  const colon = endpoint.lastIndexOf(":");
  const address = { host: endpoint.slice(0, colon), port: Number(endpoint.slice(colon + 1)) };
  return new Channel({
    ...times,
    authority: endpoint,
    userAgent: `tsoracle-node/${VERSION}`,
    isSecure: tls !== undefined,
    route: () => resolveRoute(address, tls),
  });
}

/**
 * Ignores an unusable proxy setting, because the setting may be intended for other programs. If the
 * direct connection then fails, its error mentions the ignored setting.
 */
function resolveRoute(
  address: { readonly host: string; readonly port: number },
  tls: ClientSecurity | undefined,
): Route {
  let proxy: HttpProxy | undefined;
  let note = "";
  try {
    proxy = proxyFor(address, process.env);
  } catch (error) {
    note = ` (directly: ${messageOf(error)})`;
  }
  return { ...address, tls, proxy, note };
}
