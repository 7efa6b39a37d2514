/** The numbers of RFC 9113: frame types and flags (6), settings (6.5.2), error codes (7). */

export const FrameType = {
  DATA: 0,
  HEADERS: 1,
  PRIORITY: 2,
  RST_STREAM: 3,
  SETTINGS: 4,
  PUSH_PROMISE: 5,
  PING: 6,
  GOAWAY: 7,
  WINDOW_UPDATE: 8,
  CONTINUATION: 9,
} as const;

export const Flag = {
  ACK: 0x1,
  END_STREAM: 0x1,
  END_HEADERS: 0x4,
  PADDED: 0x8,
  PRIORITY: 0x20,
} as const;

export const ErrorCode = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  INTERNAL_ERROR: 2,
  FLOW_CONTROL_ERROR: 3,
  SETTINGS_TIMEOUT: 4,
  STREAM_CLOSED: 5,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  CONNECT_ERROR: 10,
  ENHANCE_YOUR_CALM: 11,
  INADEQUATE_SECURITY: 12,
  HTTP_1_1_REQUIRED: 13,
} as const;

const ERROR_NAMES: readonly string[] = Object.keys(ErrorCode);

export function errorName(code: number): string {
  return ERROR_NAMES[code] ?? `error ${code}`;
}

export const Setting = {
  HEADER_TABLE_SIZE: 1,
  ENABLE_PUSH: 2,
  MAX_CONCURRENT_STREAMS: 3,
  INITIAL_WINDOW_SIZE: 4,
  MAX_FRAME_SIZE: 5,
  MAX_HEADER_LIST_SIZE: 6,
} as const;

/** The bytes with which a client begins (RFC 9113, 3.4). */
export const PREFACE: Uint8Array = new TextEncoder().encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

export const FRAME_HEAD_BYTES = 9;

/**
 * The longest payload of a frame that we send or accept, in bytes, unless `ConnectionOptions`
 * allows more. Every peer accepts it (RFC 9113, 4.2). Some peers announce more, but fail on longer
 * frames: nginx does.
 */
export const FRAME_MAX = 16_384;

/**
 * The initial windows of the connection and of each stream, in bytes. The peer can announce others
 * (RFC 9113, 6.9.2).
 */
export const WINDOW_INITIAL = 65_535;

export const WINDOW_MAX = 2 ** 31 - 1;

export const STREAM_ID_MAX = 2 ** 31 - 1;

/** Reads the big-endian 32-bit number at `at`. */
export function uint32(bytes: Uint8Array, at: number): number {
  return (
    (((bytes[at] ?? 0) << 24) |
      ((bytes[at + 1] ?? 0) << 16) |
      ((bytes[at + 2] ?? 0) << 8) |
      (bytes[at + 3] ?? 0)) >>>
    0
  );
}

/** A connection error (RFC 9113, 5.4.1): it ends the connection. */
export class ConnectionFault extends Error {
  override readonly name = "ConnectionFault";
  readonly code: number;

  constructor(code: number, reason: string) {
    super(reason);
    this.code = code;
  }
}

export function protocolFault(reason: string): ConnectionFault {
  return new ConnectionFault(ErrorCode.PROTOCOL_ERROR, reason);
}
