/** Encodes gRPC messages and statuses as HTTP/2 frames. */
import { LONG_BYTES, lengthOf, type Pieces } from "../../base/encoding/pieces.ts";
import type { Http2Connection } from "../../http2/connection.ts";
import { encodeFields } from "../../http2/hpack/encoder.ts";
import type { Stream } from "../../http2/stream.ts";
import { PREFIX_BYTES } from "./message-reader.ts";
import type { Field } from "./service.ts";
import { encodeDetails, Status } from "./status.ts";

const CONTENT_TYPE: Field = ["content-type", "application/grpc"];

/** The header blocks that begin all responses and end most of them, encoded once. */
export const RESPONSE_HEAD = encodeFields([[":status", "200"], CONTENT_TYPE]);
export const OK_TRAILERS = encodeFields([["grpc-status", "0"]]);

export function trailersOf(
  code: Status,
  details: string,
  trailers: readonly Field[] = [],
): Uint8Array {
  return encodeFields(statusFields(code, details, trailers));
}

/** The only header block of a response without a message. */
export function statusOnly(
  httpStatus: number,
  code: Status,
  details: string,
  trailers: readonly Field[] = [],
): Uint8Array {
  return encodeFields([
    [":status", String(httpStatus)],
    CONTENT_TYPE,
    ...statusFields(code, details, trailers),
  ]);
}

function statusFields(code: Status, details: string, trailers: readonly Field[]): readonly Field[] {
  const status: Field = ["grpc-status", String(code)];
  return code === Status.OK
    ? [status, ...trailers]
    : [status, ["grpc-message", encodeDetails(details)], ...trailers];
}

/** Sends a message as soon as flow control allows. Returns whether it has been written already. */
export function sendMessage<Meaning, Call>(
  http: Http2Connection<Meaning, Call>,
  stream: Stream<Call>,
  message: Uint8Array,
  isEnd: boolean,
): boolean {
  const { length } = message;
  const out = http.beginData(stream, PREFIX_BYTES + length, isEnd);
  if (out !== undefined) {
    out.uint8(0);
    out.uint32(length);
    out.copy(message);
    return true;
  }
  http.sendData(stream, [prefixOf(length), message.slice()], isEnd);
  return stream.unsent === undefined;
}

/**
 * Like `sendMessage`, for a message that consists of `parts` and does not end its stream. The parts
 * must not be modified afterwards, because long ones are not copied.
 */
export function sendParts<Meaning, Call>(
  http: Http2Connection<Meaning, Call>,
  stream: Stream<Call>,
  parts: Pieces,
): boolean {
  const length = lengthOf(parts);
  const out =
    length >= LONG_BYTES ? undefined : http.beginData(stream, PREFIX_BYTES + length, false);
  if (out === undefined) {
    http.sendData(stream, [prefixOf(length), ...parts], false);
    return stream.unsent === undefined;
  }
  out.uint8(0);
  out.uint32(length);
  for (const part of parts) out.copy(part);
  return true;
}

function prefixOf(length: number): Uint8Array {
  const prefix = new Uint8Array(PREFIX_BYTES);
  new DataView(prefix.buffer).setUint32(1, length);
  return prefix;
}
