import { messageOf } from "../../base/errors.ts";
import { VERSION } from "../../base/version.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import { type HttpProxy, proxyFor } from "../../net/proxy.ts";
import type { ClientSecurity } from "../../net/tls.ts";
import { Channel, type ChannelContext, type Route } from "./channel.ts";

/** Creates a channel to `endpoint`, through the proxy that the environment names for it, if any. */
export function channelTo(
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
    route: () => routeTo(address, tls),
  });
}

/**
 * A proxy that cannot be used is ignored, because the environment may name it for other programs.
 * If the direct connection fails, the error says so.
 */
function routeTo(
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
