/**
 * Fuzzes the bytes that a server receives. The server must respond or close the connection, in the
 * same way however the bytes are split into chunks, and must keep no state for completed calls.
 */
import { ErrorCode, FrameType, PREFACE, Setting, WINDOW_MAX } from "../src/lib/http2/codes.ts";
import { checkOctets, createServerEnd, realTraffic } from "../test/support/wire/grpc-octets.ts";
import {
  concatenate,
  data,
  frame,
  goaway,
  headers,
  REQUEST,
  rst,
  settings,
  windowUpdate,
} from "../test/support/wire/http2-wire.ts";
import { main } from "./harness.ts";

const begin = concatenate([PREFACE, settings()]);

await main({
  name: "http2-server",
  corpus: [
    realTraffic().fromClient,
    concatenate([
      begin,
      headers(1),
      data(1, 9),
      rst(1, ErrorCode.CANCEL),
      headers(3, REQUEST, true),
      frame(FrameType.PING, 0, 0, new Uint8Array(8)),
    ]),
    concatenate([
      begin,
      frame(FrameType.HEADERS, 0, 1, headers(1).subarray(9)),
      frame(FrameType.CONTINUATION, 4, 1),
      goaway(0, 0),
    ]),
  ],
  words: [
    headers(1),
    headers(5),
    headers(5, [["a", "b"]], true),
    data(1, 3),
    data(5, 5, true),
    rst(1, ErrorCode.CANCEL),
    windowUpdate(0, 1),
    windowUpdate(1, WINDOW_MAX),
    frame(FrameType.CONTINUATION, 4, 1),
    frame(FrameType.PRIORITY, 0, 3, new Uint8Array(5)),
    ...[0, 1, WINDOW_MAX].map((window) => settings([Setting.INITIAL_WINDOW_SIZE, window])),
  ],
  run: (octets) => checkOctets(createServerEnd, octets, [octets.length >> 1, octets.length >> 2]),
});
