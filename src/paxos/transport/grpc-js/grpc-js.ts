/** A transport whose connections are those of grpc-js, with its credentials. */
import { type ChannelCredentials, Server, type ServerCredentials } from "@grpc/grpc-js";
import type { PeerTransportSettings } from "../options.ts";
import { isPortOpen } from "../outside.ts";
import { StreamTransport } from "../stream-transport.ts";
import type { PeerIdentity, PeerTransport, TransportReceiver } from "../transport.ts";
import { Listener } from "./listener.ts";
import { acceptCalls, channelOptions, dialCall, serverOptions } from "./wire.ts";

export interface GrpcJsTransportOptions {
  readonly listen: string;
  readonly settings: PeerTransportSettings;
  readonly credentials: { readonly dial: ChannelCredentials; readonly accept: ServerCredentials };
  readonly claim: PeerIdentity;
  readonly receiver: TransportReceiver;
}

/** @throws OracleError TSO_INVALID_OPTION if the address is not available. */
export async function openGrpcJsTransport({
  listen,
  settings,
  credentials,
  claim,
  receiver,
}: GrpcJsTransportOptions): Promise<PeerTransport> {
  const dialled = channelOptions(settings);
  const server = new Server(serverOptions(settings));
  const listener = await Listener.open(server, listen, credentials.accept);
  const transport = new StreamTransport({
    claim,
    receiver,
    settings,
    wire: {
      address: listener.address,
      dial: (address, _, handler) => dialCall(address, credentials.dial, dialled, handler),
      isOpen: isPortOpen,
      close: () => listener.close(),
    },
  });
  acceptCalls(server, transport.accept, (peer) => listener.disconnect(peer));
  return transport;
}
