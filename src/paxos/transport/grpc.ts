/** Connects a node to its peers over gRPC. */

import type { ChannelCredentials, ServerCredentials } from "@grpc/grpc-js";
import { invalidOption } from "../../base/errors.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { Http2Dial } from "./http2/dial.ts";
import { Http2Listener } from "./http2/listener.ts";
import { type PeerTransportOptions, resolvePeerTransportOptions } from "./options.ts";
import { isPortOpen } from "./outside.ts";
import { type PeerTls, peerContext, peerContextOptions } from "./peer-certificate.ts";
import { openPort } from "./port.ts";
import { StreamTransport } from "./stream-transport.ts";
import type { OpenTransport } from "./transport.ts";

/** Options of `grpcTransport`. */
export interface GrpcPeerOptions extends PeerTransportOptions {
  /** HOST:PORT to listen on. Peers must reach it at this node's address in the list of peers. */
  readonly listen: string;
  /**
   * Encrypts the connections, and admits only nodes whose certificate names the host of their
   * address in the list of peers. Without it, anyone who can reach the port can impersonate a node.
   */
  readonly tls?: PeerTls | undefined;
  /**
   * With `tls`: also accept peers without TLS, and connect without it to those that cannot be
   * reached with it. For the time in which a running cluster moves to TLS, or back.
   * @defaultValue false
   */
  readonly tlsOptional?: boolean | undefined;
  /**
   * Credentials of grpc-js for the connections to peers (`dial`) and from them (`accept`), instead
   * of `tls`. Such a transport is slower.
   */
  readonly credentials?:
    | { readonly dial: ChannelCredentials; readonly accept: ServerCredentials }
    | undefined;
}

/** What `grpcTransport` returns: the `transport` of one `PaxosNode`. */
export interface GrpcTransport extends OpenTransport {
  /**
   * Uses another certificate for new connections. Open ones stay as they are.
   * @throws OracleError TSO_INVALID_OPTION if it cannot be used, or the transport has no `tls`; the
   * earlier one stays in use.
   */
  renewTls(tls: PeerTls): void;
}

/**
 * The `transport` of a `PaxosNode` whose peers are in other processes. Uses three connections to
 * each peer, so that large messages do not delay heartbeats.
 * @throws OracleError TSO_INVALID_OPTION if an option is out of its range.
 */
export function grpcTransport({
  listen,
  tls,
  tlsOptional: isOptional = false,
  credentials,
  ...options
}: GrpcPeerOptions): GrpcTransport {
  const settings = resolvePeerTransportOptions(options);
  warnOfUnknownOptions("tls", tls, { cert: true, key: true, ca: true });
  warnOfUnknownOptions("credentials", credentials, { dial: true, accept: true });
  if (credentials !== undefined && tls !== undefined)
    throw invalidOption("tls and credentials exclude each other");
  if (isOptional && tls === undefined) throw invalidOption("tlsOptional needs tls");
  let security = tls && { context: peerContext(tls), options: peerContextOptions(tls), isOptional };
  const listeners = new Set<Http2Listener>();

  const open: OpenTransport = async (claim, receiver) => {
    const { server, address } = await openPort(listen);
    const transport = new StreamTransport({
      claim,
      receiver,
      settings,
      wire: {
        address,
        dial: (peer, _, handler) =>
          new Http2Dial({
            address: peer,
            security,
            settings,
            handler,
            onPlain: (reason) => transport.notice(`connected to ${peer} without TLS: ${reason}`),
          }),
        isOpen: isPortOpen,
        close: () => {
          listeners.delete(listener);
          listener.close();
        },
      },
    });
    const listener = new Http2Listener(server, {
      settings,
      security: security && { ...security.options, isOptional },
      accept: transport.accept,
      onStranger: (host, reason) =>
        transport.notice(`refused a connection from ${host}: ${reason}`),
      onRefused: (host, reason) => transport.notice(`${host} refused this node: ${reason}`),
    });
    listeners.add(listener);
    return transport;
  };
  const renewTls = (renewed: PeerTls): void => {
    if (security === undefined) throw invalidOption("a transport without tls cannot renew it");
    const options = peerContextOptions(renewed);
    security = { context: peerContext(renewed), options, isOptional };
    for (const listener of listeners) listener.renew(options);
  };
  if (credentials === undefined) return Object.assign(open, { renewTls });
  const openGrpcJs: OpenTransport = async (claim, receiver) => {
    const { openGrpcJsTransport } = await import("./grpc-js/grpc-js.ts");
    return openGrpcJsTransport({ listen, settings, credentials, claim, receiver });
  };
  return Object.assign(openGrpcJs, { renewTls });
}
