/**
 * Fuzzes the bytes that a client receives. Each call must complete exactly once, with the same
 * result however the bytes are split into chunks, and must leave no state in the connection.
 */
import { ErrorCode, FrameType, Setting, WINDOW_MAX } from "../src/lib/http2/codes.ts";
import { checkOctets, createClientEnd, realTraffic } from "../test/support/wire/grpc-octets.ts";
import {
  concatenate,
  data,
  frame,
  goaway,
  headers,
  RESPONSE,
  rst,
  settings,
  windowUpdate,
} from "../test/support/wire/http2-wire.ts";
import { main } from "./harness.ts";

const head = headers(1, [...RESPONSE, ["content-type", "application/grpc"]]);
const status = (id: number, code: string): Uint8Array => headers(id, [["grpc-status", code]], true);

await main({
  name: "http2-client",
  corpus: [
    realTraffic().fromServer,
    concatenate([
      settings(),
      head,
      frame(FrameType.DATA, 0, 1, [0, 0, 0, 0, 1, 7]),
      status(1, "0"),
      rst(3, ErrorCode.REFUSED_STREAM),
      goaway(5, 0),
    ]),
    concatenate([
      settings([Setting.MAX_CONCURRENT_STREAMS, 1]),
      headers(1, [[":status", "100"]]),
      headers(1, [[":status", "503"]], true),
    ]),
  ],
  words: [
    head,
    status(1, "0"),
    status(7, "14"),
    data(1, 5),
    data(7, 5, true),
    headers(3, [[":status", "100"]]),
    rst(1, ErrorCode.NO_ERROR),
    goaway(1, 0),
    windowUpdate(1, WINDOW_MAX),
    settings([Setting.MAX_CONCURRENT_STREAMS, 0]),
    settings([Setting.MAX_CONCURRENT_STREAMS, 9]),
    settings([Setting.INITIAL_WINDOW_SIZE, 0]),
  ],
  run: (octets) => checkOctets(createClientEnd, octets, [octets.length >> 1, octets.length >> 2]),
});
