/**
 * Wrappers for grpc-js credentials that work around its limits in opening and closing connections.
 */
import { isIP, type Socket } from "node:net";
import type { ChannelCredentials } from "@grpc/grpc-js";

type Connector = ReturnType<ChannelCredentials["_createSecureConnector"]>;

/**
 * Adapts `base` for servers that are reached by IP address. grpc-js passes the address to TLS as
 * the server name, which RFC 6066 forbids and Node rejects as of release 26. The certificate is
 * still verified against the address.
 */
export function forAddresses(base: ChannelCredentials): ChannelCredentials {
  return withConnector(base, (connector) => {
    const options = Reflect.get(connector, "connectionOptions") as object | undefined;
    if (options !== undefined && isIP(String(Reflect.get(options, "servername"))) !== 0) {
      Reflect.deleteProperty(options, "servername");
    }
    return connector;
  });
}

/** Adapts `base` to secure each new connection with `connect`. */
export function withConnect(
  base: ChannelCredentials,
  connect: (socket: Socket, connector: Connector) => ReturnType<Connector["connect"]>,
): ChannelCredentials {
  return withConnector(base, (connector) => ({
    connect: (socket) => connect(socket, connector),
    waitForReady: () => connector.waitForReady(),
    getCallCredentials: () => connector.getCallCredentials(),
    destroy: () => connector.destroy(),
  }));
}

function withConnector(
  base: ChannelCredentials,
  change: (connector: Connector) => Connector,
): ChannelCredentials {
  const changed: ChannelCredentials = Object.create(base);
  changed._createSecureConnector = (...args) => change(base._createSecureConnector(...args));
  return changed;
}
