import type { Role } from "./block.ts";
import {
  ConnectionFault,
  ErrorCode,
  Flag,
  FRAME_MAX,
  FrameType,
  Setting,
  uint32,
} from "./codes.ts";
import type { Output } from "./output.ts";

const SETTING_BYTES = 6;

/** Receives the peer's settings that matter to us. */
export interface SettingsTarget {
  setStreamsMax(count: number): void;
  setInitialWindow(bytes: number): void;
  /** The longest payload of a frame that the peer accepts, in bytes. */
  setFrameMax(bytes: number): void;
}

export interface OwnSettings {
  readonly streamsMax: number;
  readonly streamWindow: number;
  readonly headerListMax: number;
  readonly frameMax?: number | undefined;
}

/** Writes our SETTINGS, the first frame of either side (RFC 9113, 3.4). */
export function writeSettings(
  out: Output,
  role: Role,
  { streamsMax, streamWindow, headerListMax, frameMax }: OwnSettings,
): void {
  const settings: readonly (readonly [id: number, value: number])[] = [
    role === "server" ? [Setting.MAX_CONCURRENT_STREAMS, streamsMax] : [Setting.ENABLE_PUSH, 0],
    [Setting.INITIAL_WINDOW_SIZE, streamWindow],
    [Setting.MAX_HEADER_LIST_SIZE, headerListMax],
    ...(frameMax === undefined ? [] : [[Setting.MAX_FRAME_SIZE, frameMax] as const]),
  ];
  out.frame(SETTING_BYTES * settings.length, FrameType.SETTINGS, 0, 0);
  for (const [id, value] of settings) {
    out.uint16(id);
    out.uint32(value);
  }
}

/** Applies the settings in `bytes[from, to)` in order (RFC 9113, 6.5.3). `role` is our role. */
export function applySettings(
  bytes: Uint8Array,
  from: number,
  to: number,
  role: Role,
  target: SettingsTarget,
): void {
  if ((to - from) % SETTING_BYTES !== 0) {
    throw new ConnectionFault(ErrorCode.FRAME_SIZE_ERROR, `SETTINGS of ${to - from} bytes`);
  }
  for (let at = from; at < to; at += SETTING_BYTES) {
    const value = uint32(bytes, at + 2);
    switch (uint32(bytes, at) >>> 16) {
      case Setting.ENABLE_PUSH:
        if (value > 1 || (value === 1 && role === "client")) throw invalid("ENABLE_PUSH", value);
        break;
      case Setting.MAX_CONCURRENT_STREAMS:
        target.setStreamsMax(value);
        break;
      case Setting.INITIAL_WINDOW_SIZE:
        target.setInitialWindow(value);
        break;
      case Setting.MAX_FRAME_SIZE:
        if (value < FRAME_MAX || value > 2 ** 24 - 1) throw invalid("MAX_FRAME_SIZE", value);
        target.setFrameMax(value);
        break;
      default: // HEADER_TABLE_SIZE: our encoder has no dynamic table. Unknown ones are ignored
    }
  }
}

export function acknowledgeSettings(out: Output): void {
  out.frame(0, FrameType.SETTINGS, Flag.ACK, 0);
}

function invalid(name: string, value: number): ConnectionFault {
  return new ConnectionFault(ErrorCode.PROTOCOL_ERROR, `${name} must not be ${value}`);
}
