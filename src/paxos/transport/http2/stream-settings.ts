/** The path and the limits that both ends of an HTTP/2 peer stream use. */
import { PeerServiceDefinition } from "../../../lib/gen/tsoracle/paxos/v1/peer.ts";
import type { Allowance } from "../../../lib/http2/events.ts";
import { FRAME_BYTES_MAX } from "../frames.ts";

export const CONNECT_PATH = `/${PeerServiceDefinition.fullName}/${PeerServiceDefinition.methods.connect.name}`;

/** A peer frame and its gRPC prefix fit into one HTTP/2 frame, which avoids a copy. */
export const ALLOWANCE: Allowance = {
  streamWindow: 1024 * 1024,
  frameMax: FRAME_BYTES_MAX + 5,
  unreadMax: Number.POSITIVE_INFINITY,
};
