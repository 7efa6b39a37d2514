/**
 * Windows, the pace of small frames, and floods: state and output stay bounded, and honest peers
 * are not cut off.
 */
import { describe, expect, test } from "vitest";
import {
  ErrorCode,
  Flag,
  FRAME_MAX,
  FrameType,
  Setting,
  uint32,
  WINDOW_MAX,
} from "../../../../src/lib/http2/codes.ts";
import { encodeFields } from "../../../../src/lib/http2/hpack/encoder.ts";
import type { Stream } from "../../../../src/lib/http2/stream.ts";
import {
  type ConnectionUnderTest,
  concatenate,
  data,
  dataOctets,
  errorsIn,
  type Frame,
  frame,
  headers,
  openConnection,
  REQUEST,
  RESPONSE,
  rst,
  settings,
  windowUpdate,
} from "../../../support/wire/http2-wire.ts";

const { DATA, HEADERS, PING, WINDOW_UPDATE } = FrameType;
const HEAD = encodeFields(RESPONSE);
const MIB = 1024 * 1024;

const streamOf = ({ connection }: ConnectionUnderTest, id: number): Stream<undefined> => {
  const stream = connection.streams.get(id);
  if (stream === undefined) throw new Error(`stream ${id} is not open`);
  return stream;
};
const answersTo = (frames: readonly Frame[]): readonly Uint8Array[] =>
  frames
    .filter(({ type, flags }) => type === PING && flags === 0)
    .map(({ payload }) => frame(PING, Flag.ACK, 0, payload));
const granted = (frames: readonly Frame[], id: number): number =>
  frames.reduce(
    (sum, each) =>
      sum + (each.type === WINDOW_UPDATE && each.id === id ? uint32(each.payload, 0) : 0),
    0,
  );

describe("outgoing data", () => {
  test("waits while SETTINGS have made a window negative", () => {
    const server = openConnection({ role: "server" }, headers(1, REQUEST, true));
    const stream = streamOf(server, 1);
    server.connection.sendData(stream, [new Uint8Array(1_000)], false);
    server.take();
    server.answer(settings([Setting.INITIAL_WINDOW_SIZE, 400]));
    server.connection.sendData(stream, [new Uint8Array(50)], true);
    expect(dataOctets(server.answer(windowUpdate(1, 600)), 1), "the window is 0").toBe(0);
    expect(dataOctets(server.answer(windowUpdate(1, 7)), 1)).toBe(7);
    expect(dataOctets(server.answer(settings([Setting.INITIAL_WINDOW_SIZE, 420])), 1)).toBe(20);
    expect(dataOctets(server.answer(settings([Setting.INITIAL_WINDOW_SIZE, 65_535])), 1)).toBe(23);
    expect(server.connection.streams.size).toBe(0);
  });

  test("SETTINGS may not take an open stream's window beyond 2^31-1, and closed ones do not count", () => {
    const server = openConnection(
      { role: "server" },
      headers(1),
      windowUpdate(1, WINDOW_MAX - 65_535),
      rst(1, ErrorCode.CANCEL),
    );
    expect(
      errorsIn(server.answer(settings([Setting.INITIAL_WINDOW_SIZE, 70_000]), headers(3))),
    ).toEqual([]);
    const tooFar = [
      windowUpdate(3, WINDOW_MAX - 70_000),
      settings([Setting.INITIAL_WINDOW_SIZE, 70_001]),
    ];
    expect(errorsIn(server.answer(...tooFar))).toEqual(["connection FLOW_CONTROL_ERROR"]);
  });

  test("frames are longer than 16 KiB only if both sides allow it", () => {
    const longest = (ours: number | undefined, theirs: number): number => {
      const server = openConnection(
        { role: "server", frameMax: ours },
        settings([Setting.INITIAL_WINDOW_SIZE, MIB], [Setting.MAX_FRAME_SIZE, theirs]),
        windowUpdate(0, MIB),
        headers(1, REQUEST, true),
      );
      const parts = [new Uint8Array(30_000).fill(1), new Uint8Array(10), new Uint8Array(70_000)];
      server.connection.sendData(streamOf(server, 1), parts, false);
      const sent = server.take().filter(({ type }) => type === DATA);
      expect(
        Buffer.compare(concatenate(sent.map(({ payload }) => payload)), concatenate(parts)),
      ).toBe(0);
      return Math.max(...sent.map(({ payload }) => payload.length));
    };
    expect(longest(undefined, 200_000)).toBe(FRAME_MAX);
    expect(longest(200_000, 50_000)).toBe(50_000);
    expect(longest(50_000, 200_000)).toBe(50_000);
    expect(longest(200_000, 200_000)).toBe(100_010);
  });

  test("an empty final frame, headers and trailers are sent even while data is blocked", () => {
    const client = openConnection({ role: "client" });
    const large = client.connection.open();
    const small = client.connection.open();
    const empty = client.connection.open();
    for (const stream of [large, small, empty]) {
      client.connection.sendBlock(stream, encodeFields(REQUEST), false);
    }
    client.connection.sendData(large, [new Uint8Array(100_000)], false);
    client.connection.sendData(small, [new Uint8Array(1)], false);
    client.take();
    client.connection.sendData(empty, [new Uint8Array(0)], true);
    expect(client.take()).toMatchObject([{ type: DATA, flags: Flag.END_STREAM, id: empty.id }]);
    expect(client.connection.waiting).toBe(100_000 - 65_535 + 1);
  });

  test("data that is queued from `onSent` is also sent", () => {
    const server = openConnection(
      { role: "server" },
      settings([Setting.INITIAL_WINDOW_SIZE, MIB]),
      headers(1, REQUEST, true),
    );
    let rounds = 3;
    server.onSent = (stream) => {
      if (rounds-- > 0) server.connection.sendData(stream, [new Uint8Array(60_000)], rounds === 0);
    };
    server.connection.sendData(streamOf(server, 1), [new Uint8Array(60_000)], false);
    let sent = dataOctets(server.take(), 1);
    for (let update = 0; update < 4; update++) {
      sent += dataOctets(server.answer(windowUpdate(0, 50_000)), 1);
    }
    expect(sent).toBe(240_000);
    expect(server.connection.streams.size).toBe(0);
  });

  test("only streams that are blocked for 30 seconds are abandoned", () => {
    const server = openConnection(
      { role: "server" },
      settings([Setting.INITIAL_WINDOW_SIZE, 0]),
      headers(1, REQUEST, true),
      headers(3, REQUEST, true),
    );
    for (const id of [1, 3]) {
      server.connection.sendData(streamOf(server, id), [new Uint8Array(1_000)], true);
    }
    for (let second = 0; second < 30; second++) {
      server.connection.tick();
      expect(errorsIn(server.answer(windowUpdate(3, 1))), "a slow reader").toEqual([]);
    }
    server.connection.tick();
    expect(errorsIn(server.take())).toEqual(["stream CANCEL"]);
    expect(server.events.at(-1)).toBe("loss 1 CANCEL");
    expect([...server.connection.streams.keys()]).toEqual([3]);
  });
});

describe("incoming data", () => {
  const padded = (id: number): Uint8Array =>
    frame(
      DATA,
      Flag.PADDED,
      id,
      Uint8Array.from({ length: FRAME_MAX }, (_, at) => (at === 0 ? 255 : 0)),
    );
  test.each<readonly [string, Uint8Array, (server: ConnectionUnderTest) => void]>([
    ["is padded", padded(1), () => undefined],
    ["is on a refused stream", data(5, FRAME_MAX), () => undefined],
    [
      "is on a stream that we reset",
      data(1, FRAME_MAX),
      (server) => server.connection.reset(streamOf(server, 1), ErrorCode.CANCEL),
    ],
    [
      "comes after GOAWAY",
      data(7, FRAME_MAX),
      (server) => {
        server.connection.refuseStreams();
        server.answer(headers(7));
      },
    ],
  ])("is credited to the connection's window if it %s", (_, octets, begin) => {
    const server = openConnection(
      { role: "server", streamsMax: 2 },
      headers(1),
      headers(3),
      headers(5),
    );
    begin(server);
    let sum = 0;
    for (let sent = 0; sent < (8 * MIB) / FRAME_MAX; sent++) {
      sum += granted(server.answer(octets), 0);
    }
    expect(server.connection.fault).toBeUndefined();
    expect(sum).toBe(8 * MIB);
  });

  test("padding is given back to its stream immediately, the rest when it is used", () => {
    const server = openConnection({ role: "server" }, headers(1));
    server.isUsing = false;
    let sum = 0;
    for (let sent = 0; sent < 300; sent++) {
      sum += granted(
        server.answer(frame(DATA, Flag.PADDED, 1, [200, 7, ...new Uint8Array(200)])),
        1,
      );
    }
    expect(sum).toBeGreaterThan(300 * 201 - 65_535 / 2);
    server.connection.use(streamOf(server, 1), 300);
    expect(errorsIn(server.take())).toEqual([]);
  });

  test("a closed stream gets no window update", () => {
    const client = openConnection({ role: "client" });
    const stream = client.connection.open();
    client.connection.sendBlock(stream, encodeFields(REQUEST), true);
    client.answer(headers(1, RESPONSE));
    client.connection.reset(stream, ErrorCode.CANCEL);
    client.connection.use(stream, 60_000);
    expect(client.take().map(({ type }) => type)).toEqual([FrameType.RST_STREAM]);
  });
});

describe("small frames that the peer has not confirmed", () => {
  test("are limited to 100, and the rest are sent in order", () => {
    const ids = Array.from({ length: 1_000 }, (_, place) => 2 * place + 1);
    const server = openConnection(
      { role: "server", streamsMax: 1_000 },
      ...ids.map((id) => headers(id, REQUEST, true)),
    );
    for (const id of ids) {
      const stream = streamOf(server, id);
      server.connection.sendBlock(stream, HEAD, false);
      server.connection.sendData(stream, [new Uint8Array(8)], false);
      server.connection.sendBlock(stream, HEAD, true);
    }
    const answered: number[] = [];
    let frames = server.take();
    for (let turn = 0; turn < 20 && answered.length < ids.length; turn++) {
      const small = frames.filter(({ type }) => type === DATA);
      expect(small.length).toBeLessThanOrEqual(100);
      answered.push(...small.map(({ id }) => id));
      frames = server.answer(...answersTo(frames));
    }
    expect(answered).toEqual(ids);
    expect(server.connection.streams.size).toBe(0);
  });

  test("do not hold back requests, whose frame is the last", () => {
    const client = openConnection({ role: "client" });
    for (let sent = 0; sent < 100; sent++) {
      const stream = client.connection.open();
      client.connection.sendBlock(stream, encodeFields(REQUEST), false);
      expect(client.connection.beginData(stream, 5, true)).toBeDefined();
    }
  });
});

describe("a flood of", () => {
  const outputOf = (frames: readonly Frame[]): number =>
    frames.reduce((sum, { payload }) => sum + 9 + payload.length, 0);
  const repeated = (count: number, ...octets: readonly Uint8Array[]): Uint8Array =>
    concatenate(Array.from({ length: count }, () => octets).flat());

  test.each<readonly [string, Uint8Array]>([
    ["PING", frame(PING, 0, 0, new Uint8Array(8))],
    ["SETTINGS", settings([Setting.INITIAL_WINDOW_SIZE, 1], [Setting.INITIAL_WINDOW_SIZE, 70_000])],
    ["WINDOW_UPDATE by 1", windowUpdate(1, 1)],
    ["PRIORITY", frame(FrameType.PRIORITY, 0, 9, new Uint8Array(5))],
  ])("%s is counted, and is not amplified", (_, octets) => {
    const server = openConnection(
      { role: "server" },
      settings([Setting.INITIAL_WINDOW_SIZE, 0]),
      headers(1, REQUEST, true),
    );
    server.connection.sendData(streamOf(server, 1), [new Uint8Array(100_000)], false);
    const flood = repeated(10_000, octets);
    expect(outputOf(server.answer(flood))).toBeLessThan(flood.length + 70_000);
    expect(server.connection.fault).toBeUndefined();
  });

  test.each<readonly [string, readonly Uint8Array[], number]>([
    ["empty DATA", [data(1, 0)], ErrorCode.ENHANCE_YOUR_CALM],
    [
      "CONTINUATION without octets",
      [frame(HEADERS, 0, 3), repeated(20, frame(FrameType.CONTINUATION, 0, 3))],
      ErrorCode.ENHANCE_YOUR_CALM,
    ],
    [
      "CONTINUATION",
      [
        frame(HEADERS, 0, 3),
        repeated(5, frame(FrameType.CONTINUATION, 0, 3, new Uint8Array(FRAME_MAX))),
      ],
      ErrorCode.ENHANCE_YOUR_CALM,
    ],
  ])("%s ends the connection", (_, octets, code) => {
    const server = openConnection({ role: "server" }, headers(1));
    for (let sent = 0; sent < 1_001; sent++) server.answer(...octets);
    expect(server.connection.fault?.code).toBe(code);
  });

  test("malformed requests ends the connection, which tolerates a few a second", () => {
    const server = openConnection({ role: "server" });
    let id = 1;
    const malformed = (): void => void server.answer(headers(id, [["no", "request"]], true));
    for (; id < 2_000; id += 2) malformed();
    server.connection.tick();
    for (let sent = 0; sent < 33; sent++, id += 2) malformed();
    expect(server.connection.fault).toBeUndefined();
    malformed();
    expect(server.connection.fault?.code).toBe(ErrorCode.ENHANCE_YOUR_CALM);
  });

  test("small DATA frames is allowed, because a message may arrive octet by octet", () => {
    const server = openConnection({ role: "server" }, headers(1));
    server.answer(repeated(20_000, data(1, 1)));
    expect(server.connection.fault).toBeUndefined();
    expect(server.events).toHaveLength(20_000);
  });

  test("headers: a list that is too large is decoded, and little of it is kept", () => {
    const server = openConnection({ role: "server" });
    // goes into the table, where an octet stands for it
    const large = [0x40, 1, 0x78, 0x7f, 0x81, 0x1e, ...new Uint8Array(4_000).fill(0x61)];
    const bomb = [...encodeFields(REQUEST), ...large, ...new Uint8Array(10_000).fill(0x80 | 62)];
    server.answer(frame(HEADERS, Flag.END_HEADERS, 1, bomb));
    expect(server.events, "40 MB of fields").toEqual(["head 1"]);
    expect(server.connection.fault).toBeUndefined();
  });

  test("a header block that does not end is cut off after 10 seconds", () => {
    const server = openConnection({ role: "server" });
    server.answer(frame(HEADERS, 0, 1, encodeFields(REQUEST)));
    for (let second = 0; second < 10; second++) server.connection.tick();
    expect(server.connection.fault).toBeUndefined();
    server.connection.tick();
    expect(errorsIn(server.take())).toEqual(["connection ENHANCE_YOUR_CALM"]);
  });

  test("cancelled calls is allowed, however many there are", () => {
    const server = openConnection({ role: "server" });
    for (let id = 1; id < 20_000; id += 2) {
      server.answer(concatenate([headers(id), data(id, 9), rst(id, ErrorCode.CANCEL)]));
    }
    expect(server.connection.fault).toBeUndefined();
    expect(server.connection.streams.size).toBe(0);
  });
});
