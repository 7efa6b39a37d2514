import { describe, expect, test } from "vitest";
import {
  ErrorCode,
  Flag,
  FRAME_MAX,
  FrameType,
  PREFACE,
  Setting,
  STREAM_ID_MAX,
  WINDOW_MAX,
} from "../../../../src/lib/http2/codes.ts";
import type { Field } from "../../../../src/lib/http2/hpack/field.ts";
import {
  ConnectionUnderTest,
  concatenate,
  data,
  errorsIn,
  frame,
  goaway,
  headers,
  openConnection,
  REQUEST,
  RESPONSE,
  rst,
  settings,
  uint32Bytes,
  windowUpdate,
} from "../../../support/wire/http2-wire.ts";

const { PRIORITY, PUSH_PROMISE, PING, CONTINUATION, DATA, HEADERS, GOAWAY, WINDOW_UPDATE } =
  FrameType;
const UNKNOWN = 0xfa;
const block = (fields = REQUEST): Uint8Array => headers(1, fields).subarray(9);

type Row = readonly [what: string, sent: readonly Uint8Array[], answer: string | undefined];

const serverRows: readonly Row[] = [
  [
    "a frame longer than 16384 octets",
    [frame(UNKNOWN, 0, 0, new Uint8Array(FRAME_MAX + 1))],
    "connection FRAME_SIZE_ERROR",
  ],
  ["an unknown frame", [frame(UNKNOWN, 0xff, 7, new Uint8Array(FRAME_MAX))], undefined],
  [
    "an unknown frame inside a header block",
    [frame(HEADERS, 0, 1, block()), frame(UNKNOWN, 0, 1)],
    "connection PROTOCOL_ERROR",
  ],
  ["the reserved bit of a stream's id", [frame(PING, 0, 2 ** 31, new Uint8Array(8))], undefined],

  ["DATA on stream 0", [data(0, 1)], "connection PROTOCOL_ERROR"],
  ["DATA on an idle stream", [data(1, 1)], "connection PROTOCOL_ERROR"],
  [
    "DATA that is all padding and more",
    [headers(1), frame(DATA, Flag.PADDED, 1, [3, 0, 0])],
    "connection PROTOCOL_ERROR",
  ],
  [
    "DATA that is padded and empty",
    [headers(1), frame(DATA, Flag.PADDED, 1), headers(3)],
    "connection PROTOCOL_ERROR",
  ],
  ["DATA that is all padding", [headers(1), frame(DATA, Flag.PADDED, 1, [2, 0, 0])], undefined],
  [
    "DATA after the stream's end",
    [headers(1, REQUEST, true), data(1, 1)],
    "connection STREAM_CLOSED",
  ],

  ["HEADERS on stream 0", [headers(0)], "connection PROTOCOL_ERROR"],
  ["HEADERS on an even stream", [headers(2)], "connection PROTOCOL_ERROR"],
  [
    "HEADERS with too much padding",
    [frame(HEADERS, Flag.END_HEADERS | Flag.PADDED, 1, [4, 0, 0, 0])],
    "connection PROTOCOL_ERROR",
  ],
  [
    "HEADERS too short for their priority",
    [frame(HEADERS, Flag.END_HEADERS | Flag.PRIORITY, 1, [0, 0, 0, 0])],
    "connection PROTOCOL_ERROR",
  ],
  [
    "trailers that do not end the stream",
    [headers(1), headers(1, [["a", "b"]])],
    "stream PROTOCOL_ERROR",
  ],
  [
    "HEADERS after the stream's end",
    [headers(1, REQUEST, true), headers(1, [["a", "b"]], true)],
    "connection STREAM_CLOSED",
  ],
  [
    "one stream more than allowed",
    Array.from({ length: 101 }, (_, place) => headers(2 * place + 1)),
    "stream REFUSED_STREAM",
  ],
  [
    "a header block that cannot be decoded",
    [frame(HEADERS, Flag.END_HEADERS, 1, [0x80])],
    "connection COMPRESSION_ERROR",
  ],

  ["PRIORITY on stream 0", [frame(PRIORITY, 0, 0, new Uint8Array(5))], "connection PROTOCOL_ERROR"],
  [
    "PRIORITY of 4 octets",
    [frame(PRIORITY, 0, 1, new Uint8Array(4))],
    "connection FRAME_SIZE_ERROR",
  ],
  ["PRIORITY on an idle stream", [frame(PRIORITY, 0, 9, new Uint8Array(5)), headers(1)], undefined],

  ["RST_STREAM on stream 0", [rst(0, 8)], "connection PROTOCOL_ERROR"],
  ["RST_STREAM on an idle stream", [rst(1, 8)], "connection PROTOCOL_ERROR"],
  [
    "RST_STREAM of 3 octets",
    [headers(1), frame(FrameType.RST_STREAM, 0, 1, [0, 0, 8])],
    "connection FRAME_SIZE_ERROR",
  ],
  ["RST_STREAM, twice", [headers(1), rst(1, 8), rst(1, 8)], undefined],

  ["SETTINGS on a stream", [frame(FrameType.SETTINGS, 0, 1)], "connection PROTOCOL_ERROR"],
  [
    "SETTINGS of 5 octets",
    [frame(FrameType.SETTINGS, 0, 0, new Uint8Array(5))],
    "connection FRAME_SIZE_ERROR",
  ],
  [
    "an answer to SETTINGS that is not empty",
    [frame(FrameType.SETTINGS, Flag.ACK, 0, new Uint8Array(6))],
    "connection FRAME_SIZE_ERROR",
  ],
  ["unknown SETTINGS", [settings([8, 1], [0xff, WINDOW_MAX + 5])], undefined],
  ["ENABLE_PUSH 2", [settings([Setting.ENABLE_PUSH, 2])], "connection PROTOCOL_ERROR"],
  [
    "INITIAL_WINDOW_SIZE of 2^31",
    [settings([Setting.INITIAL_WINDOW_SIZE, WINDOW_MAX + 1])],
    "connection FLOW_CONTROL_ERROR",
  ],
  [
    "MAX_FRAME_SIZE 16383",
    [settings([Setting.MAX_FRAME_SIZE, FRAME_MAX - 1])],
    "connection PROTOCOL_ERROR",
  ],
  [
    "MAX_FRAME_SIZE 2^24",
    [settings([Setting.MAX_FRAME_SIZE, 2 ** 24])],
    "connection PROTOCOL_ERROR",
  ],

  [
    "PUSH_PROMISE from a client",
    [headers(1), frame(PUSH_PROMISE, Flag.END_HEADERS, 1, [0, 0, 0, 2])],
    "connection PROTOCOL_ERROR",
  ],
  ["PING on a stream", [frame(PING, 0, 1, new Uint8Array(8))], "connection PROTOCOL_ERROR"],
  ["PING of 7 octets", [frame(PING, 0, 0, new Uint8Array(7))], "connection FRAME_SIZE_ERROR"],
  ["an answer to no PING", [frame(PING, Flag.ACK, 0, new Uint8Array(8))], undefined],
  ["GOAWAY on a stream", [frame(GOAWAY, 0, 1, new Uint8Array(8))], "connection PROTOCOL_ERROR"],
  ["GOAWAY of 7 octets", [frame(GOAWAY, 0, 0, new Uint8Array(7))], "connection FRAME_SIZE_ERROR"],
  [
    "streams after a client's GOAWAY",
    [goaway(0, 0), headers(1), goaway(0, 99), headers(3)],
    undefined,
  ],

  [
    "WINDOW_UPDATE of 5 octets",
    [frame(WINDOW_UPDATE, 0, 0, new Uint8Array(5))],
    "connection FRAME_SIZE_ERROR",
  ],
  ["WINDOW_UPDATE by 0 on the connection", [windowUpdate(0, 0)], "connection PROTOCOL_ERROR"],
  ["WINDOW_UPDATE by 0 on a stream", [headers(1), windowUpdate(1, 0)], "connection PROTOCOL_ERROR"],
  ["WINDOW_UPDATE on an idle stream", [windowUpdate(1, 1)], "connection PROTOCOL_ERROR"],
  [
    "a connection's window beyond 2^31-1",
    [windowUpdate(0, WINDOW_MAX)],
    "connection FLOW_CONTROL_ERROR",
  ],
  [
    "a stream's window beyond 2^31-1",
    [headers(1), windowUpdate(1, WINDOW_MAX)],
    "stream FLOW_CONTROL_ERROR",
  ],
  [
    "WINDOW_UPDATE on a half-closed stream",
    [headers(1, REQUEST, true), windowUpdate(1, 1)],
    undefined,
  ],
  ["WINDOW_UPDATE on a closed stream", [headers(1), rst(1, 8), windowUpdate(1, 1)], undefined],

  [
    "CONTINUATION of nothing",
    [frame(CONTINUATION, Flag.END_HEADERS, 1)],
    "connection PROTOCOL_ERROR",
  ],
  [
    "CONTINUATION after the end of a block",
    [headers(1), frame(CONTINUATION, Flag.END_HEADERS, 1)],
    "connection PROTOCOL_ERROR",
  ],
  [
    "CONTINUATION of another stream",
    [frame(HEADERS, 0, 1, block()), frame(CONTINUATION, Flag.END_HEADERS, 3)],
    "connection PROTOCOL_ERROR",
  ],
  [
    "DATA inside a header block",
    [headers(1), frame(HEADERS, 0, 3, block()), data(1, 1)],
    "connection PROTOCOL_ERROR",
  ],
  [
    "a block in three frames",
    [
      frame(HEADERS, 0, 1, block()),
      frame(CONTINUATION, 0, 1),
      frame(CONTINUATION, Flag.END_HEADERS, 1),
    ],
    undefined,
  ],

  // Closed streams. Where the peer ended it, or both did, nothing can have been in flight.
  [
    "DATA after the peer's RST_STREAM",
    [headers(1), rst(1, 8), data(1, 1)],
    "connection STREAM_CLOSED",
  ],
  [
    "HEADERS after the peer's RST_STREAM",
    [headers(1), rst(1, 8), headers(1)],
    "connection STREAM_CLOSED",
  ],
  // A stream that was passed over is closed as well. Which of the two it is, a connection does not
  // remember.
  [
    "HEADERS on a stream that was passed over",
    [headers(5), headers(3)],
    "connection STREAM_CLOSED",
  ],
];

describe("a server answers", () => {
  test.each(serverRows)("%s", (_, sent, answer) => {
    const server = openConnection({ role: "server" });
    expect(errorsIn(server.answer(...sent))).toEqual(answer === undefined ? [] : [answer]);
    expect(server.connection.fault !== undefined).toBe(answer?.startsWith("connection") === true);
  });
});

test("DATA beyond the stream's window ends the connection", () => {
  const server = openConnection({ role: "server" }, headers(1));
  server.isUsing = false;
  expect(
    errorsIn(
      server.answer(...Array.from({ length: 3 }, () => data(1, FRAME_MAX)), data(1, FRAME_MAX - 1)),
    ),
  ).toEqual([]);
  expect(errorsIn(server.answer(data(1, 1)))).toEqual(["connection FLOW_CONTROL_ERROR"]);
});

const clientRows: readonly Row[] = [
  [
    "PUSH_PROMISE",
    [frame(PUSH_PROMISE, Flag.END_HEADERS, 1, [0, 0, 0, 2])],
    "connection PROTOCOL_ERROR",
  ],
  ["ENABLE_PUSH 1", [settings([Setting.ENABLE_PUSH, 1])], "connection PROTOCOL_ERROR"],
  ["HEADERS on a stream of the server", [headers(2, RESPONSE)], "connection PROTOCOL_ERROR"],
  ["HEADERS on a stream that was not opened", [headers(3, RESPONSE)], "connection PROTOCOL_ERROR"],
  ["DATA before the response", [data(1, 1)], "connection PROTOCOL_ERROR"],
  ["a response without a status", [headers(1, [["a", "b"]])], "stream PROTOCOL_ERROR"],
  [
    "a response with fields of a request",
    [headers(1, [...RESPONSE, [":path", "/"]])],
    "stream PROTOCOL_ERROR",
  ],
  [
    "interim responses before the real one",
    [headers(1, [[":status", "103"]]), headers(1, [[":status", "100"]]), headers(1, RESPONSE)],
    undefined,
  ],
  [
    "an interim response that ends the stream",
    [headers(1, [[":status", "100"]], true)],
    "stream PROTOCOL_ERROR",
  ],
  [
    "a response after the response",
    [headers(1, RESPONSE), headers(1, RESPONSE)],
    "stream PROTOCOL_ERROR",
  ],
  [
    "less than content-length",
    [
      headers(1, [...RESPONSE, ["content-length", "9"]]),
      data(1, 8),
      headers(1, [["a", "b"]], true),
    ],
    "stream PROTOCOL_ERROR",
  ],
  [
    "a length without content, as HEAD has it",
    [headers(1, [...RESPONSE, ["content-length", "9"]], true)],
    "stream NO_ERROR",
  ],
];

describe("a client answers", () => {
  test.each(clientRows)("%s", (_, sent, answer) => {
    const client = openConnection({ role: "client" });
    client.connection.sendBlock(client.connection.open(), block(), false);
    expect(errorsIn(client.answer(...sent))).toEqual(answer === undefined ? [] : [answer]);
  });
});

test("a client is notified once of a malformed response", () => {
  const client = openConnection({ role: "client" });
  client.connection.open();
  client.answer(headers(1, [[":status", "100"]], true), headers(1, RESPONSE), data(1, 3, true));
  expect(client.events).toEqual(["loss 1 PROTOCOL_ERROR"]);
});

describe("connection setup", () => {
  test.each<Row>([
    [
      "another protocol",
      [new TextEncoder().encode("GET / HTTP/1.1\r\n\r\n")],
      "connection PROTOCOL_ERROR",
    ],
    [
      "another frame than SETTINGS",
      [PREFACE, frame(PING, 0, 0, new Uint8Array(8))],
      "connection PROTOCOL_ERROR",
    ],
    [
      "an answer to SETTINGS before SETTINGS",
      [PREFACE, frame(FrameType.SETTINGS, Flag.ACK, 0)],
      "connection PROTOCOL_ERROR",
    ],
  ])("%s ends the connection", (_, sent, answer) => {
    expect(errorsIn(new ConnectionUnderTest({ role: "server" }).answer(...sent))).toEqual([answer]);
  });

  test("each end sends SETTINGS first, and acknowledges the other's immediately", () => {
    for (const role of ["server", "client"] as const) {
      const end = new ConnectionUnderTest({ role });
      expect(end.take()[0]).toMatchObject({ type: FrameType.SETTINGS, flags: 0, id: 0 });
      expect(end.answer(...(role === "server" ? [PREFACE] : []), settings())).toMatchObject([
        { type: FrameType.SETTINGS, flags: Flag.ACK, id: 0 },
      ]);
    }
  });

  test("a peer that is silent for 10 seconds is disconnected", () => {
    const server = new ConnectionUnderTest({ role: "server" });
    for (let second = 0; second < 10; second++) server.connection.tick();
    expect(server.connection.fault).toBeUndefined();
    server.connection.tick();
    expect(errorsIn(server.take())).toEqual(["connection SETTINGS_TIMEOUT"]);
  });
});

describe("streams that we reset", () => {
  test("frames in flight are decoded, counted and dropped", () => {
    const server = openConnection({ role: "server", streamsMax: 1 }, headers(1));
    // The field that the refused request adds to the table is what the next request refers to.
    const adding = [0x40, 1, 0x78, 1, 0x79];
    const refused = frame(HEADERS, Flag.END_HEADERS, 3, [...block(), ...adding]);
    expect(errorsIn(server.answer(refused))).toEqual(["stream REFUSED_STREAM"]);
    expect(
      errorsIn(server.answer(data(3, 100), headers(3, [["a", "b"]], true), rst(1, 8))),
    ).toEqual([]);
    expect(
      errorsIn(server.answer(frame(HEADERS, Flag.END_HEADERS, 5, [...block(), 0x80 | 62]))),
    ).toEqual([]);
    expect(server.events).toEqual(["loss 1 CANCEL", "head 5"]);
    expect(errorsIn(server.answer(data(3, 1))), "it had ended").toEqual([
      "connection STREAM_CLOSED",
    ]);
  });

  test("thousands are remembered until a PING shows that the peer has seen the resets", () => {
    const server = openConnection({ role: "server", streamsMax: 0 });
    const sent = Array.from({ length: 5_000 }, (_, place) => headers(2 * place + 1));
    const pings = server.answer(...sent).filter(({ type }) => type === PING);
    expect(pings).toHaveLength(1);
    expect(errorsIn(server.answer(data(1, 1), data(9_999, 1)))).toEqual([]);
    server.answer(frame(PING, Flag.ACK, 0, pings[0]?.payload));
    expect(errorsIn(server.answer(data(9_999, 1)))).toEqual(["connection STREAM_CLOSED"]);
  });

  test("a client that never answers PINGs cannot make them grow without bound", () => {
    const server = openConnection({ role: "server", streamsMax: 0 });
    const request = headers(1);
    for (let id = 1; server.connection.fault === undefined && id < 2 * 70_000; id += 2) {
      new DataView(request.buffer).setUint32(5, id);
      server.connection.receive(request);
      server.answer(rst(id, ErrorCode.CANCEL));
    }
    expect(server.connection.fault).toEqual({
      code: ErrorCode.ENHANCE_YOUR_CALM,
      reason: "PINGs are not acknowledged",
    });
  });
});

const malformed: readonly (readonly [what: string, fields: readonly Field[]])[] = [
  ["an upper-case name", [...REQUEST, ["Name", "value"]]],
  ["an empty name", [...REQUEST, ["", "value"]]],
  ["a space in a name", [...REQUEST, ["a b", "value"]]],
  ["a control character in a name", [...REQUEST, ["a\x7f", "value"]]],
  ["NUL in a value", [...REQUEST, ["name", "a\0b"]]],
  ["CR in a value", [...REQUEST, ["name", "a\rb"]]],
  ["LF in a value", [...REQUEST, ["name", "a\nb"]]],
  ["a space before a value", [...REQUEST, ["name", " a"]]],
  ["a tab after a value", [...REQUEST, ["name", "a\t"]]],
  ["an unknown pseudo-header", [...REQUEST, [":other", "a"]]],
  ["a response's pseudo-header", [...REQUEST, [":status", "200"]]],
  ["a pseudo-header twice", [...REQUEST, [":path", "/"]]],
  [
    "a pseudo-header after a regular field",
    [...REQUEST.slice(0, 3), ["name", "a"], [":authority", "here"]],
  ],
  ["no :method", REQUEST.filter(([name]) => name !== ":method")],
  ["no :scheme", REQUEST.filter(([name]) => name !== ":scheme")],
  ["no :path", REQUEST.filter(([name]) => name !== ":path")],
  ["an empty :path", REQUEST.map(([name, value]) => [name, name === ":path" ? "" : value])],
  ...["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"].map(
    (name) => [name, [...REQUEST, [name, "x"]]] as const,
  ),
  ["te: gzip", [...REQUEST, ["te", "gzip"]]],
  ["two lengths", [...REQUEST, ["content-length", "1"], ["content-length", "2"]]],
  ["a length that is no number", [...REQUEST, ["content-length", "-1"]]],
];

test("a request with inner white space, te: trailers and one length is accepted", () => {
  const server = openConnection({ role: "server" });
  const fields: Field[] = [
    ...REQUEST,
    ["name", "a \tb"],
    ["te", "trailers"],
    ["content-length", "1"],
  ];
  expect(errorsIn(server.answer(headers(1, fields)))).toEqual([]);
  expect(server.events).toHaveLength(1);
});

describe("a request is malformed by", () => {
  test.each(malformed)("%s", (_, fields) => {
    const server = openConnection({ role: "server" });
    expect(errorsIn(server.answer(headers(1, fields)))).toEqual(["stream PROTOCOL_ERROR"]);
    expect(server.events, "and nothing above sees it").toEqual([]);
  });

  const promising = headers(1, [...REQUEST, ["content-length", "4"]]);
  test.each<Row>([
    ["more than content-length", [promising, data(1, 5)], "stream PROTOCOL_ERROR"],
    ["less than content-length", [promising, data(1, 3, true)], "stream PROTOCOL_ERROR"],
    [
      "less than content-length before trailers",
      [promising, data(1, 3), headers(1, [["a", "b"]], true)],
      "stream PROTOCOL_ERROR",
    ],
    [
      "a length without content",
      [headers(1, [...REQUEST, ["content-length", "4"]], true)],
      "stream PROTOCOL_ERROR",
    ],
    [
      "a pseudo-header in trailers",
      [
        headers(1),
        headers(
          1,
          [
            ["a", "b"],
            [":path", "/"],
          ],
          true,
        ),
      ],
      "stream PROTOCOL_ERROR",
    ],
    [
      "nothing: as much as content-length",
      [promising, frame(DATA, Flag.PADDED, 1, [2, 1, 2, 3, 4, 0, 0]), data(1, 0, true)],
      undefined,
    ],
    [
      "nothing: host in place of :authority, te: trailers",
      [headers(1, [...REQUEST.slice(0, 3), ["host", "a"], ["te", "trailers"]])],
      undefined,
    ],
  ])("%s", (_, sent, answer) => {
    expect(errorsIn(openConnection({ role: "server" }).answer(...sent))).toEqual(
      answer === undefined ? [] : [answer],
    );
  });
});

describe("connection shutdown", () => {
  const lastOf = (frames: ReturnType<ConnectionUnderTest["take"]>): readonly number[] =>
    frames
      .filter(({ type }) => type === GOAWAY)
      .map(({ payload }) => new DataView(payload.buffer, payload.byteOffset).getUint32(0));

  test("has two steps, and requests in flight are served", () => {
    const server = openConnection({ role: "server" }, headers(1, REQUEST, true));
    server.connection.drain();
    const first = server.take();
    expect(lastOf(first)).toEqual([STREAM_ID_MAX]);
    const ping = first.find(({ type }) => type === PING);
    server.answer(headers(3, REQUEST, true));
    expect(lastOf(server.answer(frame(PING, Flag.ACK, 0, ping?.payload)))).toEqual([3]);
    expect(server.events).toEqual(["head 3 end", "proof"]);

    expect(errorsIn(server.answer(headers(5), data(5, 10))), "later ones are ignored").toEqual([]);
    expect(server.events).toEqual(["head 3 end", "proof"]);
    expect(server.connection.isDrained).toBe(false);
    for (const stream of [...server.connection.streams.values()]) {
      server.connection.sendBlock(stream, block(RESPONSE), true);
    }
    expect(server.connection.isDrained).toBe(true);
  });

  test("ignored streams stay ignored after any number of PINGs", () => {
    const server = openConnection({ role: "server" });
    server.connection.refuseStreams();
    server.connection.probe();
    const sent = server.answer(
      ...Array.from({ length: 200 }, (_, place) => headers(2 * place + 1)),
    );
    for (const { payload } of sent.filter(({ type }) => type === PING)) {
      server.answer(frame(PING, Flag.ACK, 0, payload));
    }
    expect(server.events).toEqual(["proof"]);
    expect(errorsIn(server.answer(data(1, 1), headers(1, [["a", "b"]], true)))).toEqual([]);
  });

  test("a fault names no higher stream than the last GOAWAY", () => {
    const server = openConnection({ role: "server" }, headers(1));
    server.connection.refuseStreams();
    expect(lastOf(server.answer(headers(7), data(0, 1)))).toEqual([1, 1]);
  });

  test("a client's streams above the server's last are unprocessed, and no more can be opened", () => {
    const client = openConnection({ role: "client" });
    for (let count = 0; count < 3; count++) {
      client.connection.sendBlock(client.connection.open(), block(), true);
    }
    client.answer(goaway(3, 0));
    expect(client.events).toEqual(["goaway", "loss 5 NO_ERROR unprocessed"]);
    expect(client.connection.canOpen).toBe(false);
    client.connection.lose(ErrorCode.CANCEL, "gone");
    expect(client.events.slice(2)).toEqual(["goaway", "loss 1 CANCEL", "loss 3 CANCEL"]);
  });

  test("nothing is read after a fault, not even the rest of the same octets", () => {
    const server = openConnection({ role: "server" });
    expect(
      errorsIn(
        server.answer(
          concatenate([data(0, 1), headers(1)]),
          headers(3),
          frame(PING, 0, 0, uint32Bytes(0)),
        ),
      ),
    ).toEqual(["connection PROTOCOL_ERROR"]);
    expect(server.events).toEqual(["goaway"]);
  });
});
