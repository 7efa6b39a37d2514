import { encodeFields } from "../../http2/hpack/encoder.ts";
import { ACCEPTED_ENCODINGS } from "./compression.ts";
import type { Field } from "./service.ts";

/** The header block of a call to `path`. It can be encoded once and used for many calls. */
export function requestBlock(options: {
  readonly isSecure: boolean;
  readonly authority: string;
  readonly path: string;
  readonly userAgent: string;
  readonly metadata?: readonly Field[];
}): Uint8Array {
  const { isSecure, authority, path, userAgent, metadata = [] } = options;
  return encodeFields([
    [":method", "POST"],
    [":scheme", isSecure ? "https" : "http"],
    [":path", path],
    [":authority", authority],
    ["te", "trailers"],
    ["content-type", "application/grpc"],
    ["user-agent", userAgent],
    ["grpc-accept-encoding", ACCEPTED_ENCODINGS],
    ...metadata,
  ]);
}
