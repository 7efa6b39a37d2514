/** The gRPC implementations that can connect peers. Parsing an option must not load them. */
export const PEER_TRANSPORTS = ["builtin", "grpc-js"] as const;

export type PeerTransportName = (typeof PEER_TRANSPORTS)[number];
