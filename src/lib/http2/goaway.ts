import {
  ConnectionFault,
  ErrorCode,
  errorName,
  FrameType,
  STREAM_ID_MAX,
  uint32,
} from "./codes.ts";
import type { Output } from "./output.ts";

/** The maximum number of characters of debug data that are sent or read. */
const REASON_MAX = 200;

/** RFC 9113, 6.8. */
export interface Goaway {
  /** Streams above this id were not processed. */
  readonly lastStreamId: number;
  readonly code: number;
  /**
   * When writing: the debug data. When reading: a sentence with the name of the error and the debug
   * data.
   */
  readonly reason: string;
}

export function writeGoaway(out: Output, { lastStreamId, code, reason }: Goaway): void {
  const text = new TextEncoder().encode(reason.slice(0, REASON_MAX));
  out.frame(8 + text.length, FrameType.GOAWAY, 0, 0);
  out.uint32(lastStreamId);
  out.uint32(code);
  out.copy(text);
}

export function readGoaway(bytes: Uint8Array, from: number, to: number): Goaway {
  if (to - from < 8) {
    throw new ConnectionFault(ErrorCode.FRAME_SIZE_ERROR, `GOAWAY of ${to - from} bytes`);
  }
  const code = uint32(bytes, from + 4);
  const text = String.fromCharCode(
    ...bytes.subarray(from + 8, Math.min(to, from + 8 + REASON_MAX)),
  ).replaceAll(/[^\x20-\x7e]/g, "?");
  return {
    lastStreamId: uint32(bytes, from) & STREAM_ID_MAX,
    code,
    reason: `the peer closed the connection: ${errorName(code)}${text === "" ? "" : ` (${text})`}`,
  };
}
