/** What a client makes of answers, right and wrong. */
import { describe, expect, test } from "vitest";
import { ErrorCode, Flag, FrameType, Setting } from "../../../../src/lib/http2/codes.ts";
import type { Field } from "../../../../src/lib/http2/hpack/field.ts";
import {
  ClientUnderTest,
  dataOf,
  headOf,
  prefixed,
  RESPONSE_FIELDS,
} from "../../../support/wire/grpc-wire.ts";
import {
  concatenate,
  errorsIn,
  goaway,
  headers,
  rst,
  settings,
} from "../../../support/wire/http2-wire.ts";

const head = (id: number, ...more: readonly Field[]): Uint8Array =>
  headers(id, [...RESPONSE_FIELDS, ...more]);
const status = (id: number, code: number, ...more: readonly Field[]): Uint8Array =>
  headers(id, [["grpc-status", String(code)], ...more], true);
const MESSAGE = prefixed([7, 8]);

/** How one call ends that is answered with `octets`, and what the client says to it. */
function answered(...octets: readonly Uint8Array[]) {
  const called = new ClientUnderTest();
  called.call();
  called.send();
  const errors = errorsIn(called.send(...octets));
  expect(called.ends.length, "it ends once").toBe(1);
  expect(called.client.calls).toBe(0);
  return { ...called.ends[0], errors };
}

test("a call has its own answer, with the trailers", () => {
  const { end, message, errors } = answered(
    head(1),
    dataOf(1, MESSAGE, false),
    status(1, 0, ["a", "b"]),
  );
  expect(end).toEqual({
    type: "status",
    code: 0,
    details: "",
    trailers: [
      ["grpc-status", "0"],
      ["a", "b"],
    ],
  });
  expect(message).toEqual(Uint8Array.of(7, 8));
  expect(errors).toEqual([]);
});

test("interim responses and a fragmented response do not affect the result", () => {
  const pieces = Array.from(MESSAGE, (octet) => dataOf(1, Uint8Array.of(octet), false));
  const { message } = answered(headers(1, [[":status", "103"]]), head(1), ...pieces, status(1, 0));
  expect(message).toEqual(Uint8Array.of(7, 8));
});

test("the gRPC status takes precedence over the HTTP status", () => {
  const { end } = answered(
    headers(
      1,
      [
        [":status", "503"],
        ["grpc-status", "5"],
        ["grpc-message", "no %C3%A9"],
      ],
      true,
    ),
  );
  expect(end).toMatchObject({ type: "status", code: 5, details: "no é" });
});

test.each<
  readonly [what: string, octets: readonly Uint8Array[], reason: RegExp, isUnreadable: boolean]
>([
  [
    "a proxy's page",
    [
      headers(1, [
        [":status", "502"],
        ["content-type", "text/html"],
      ]),
    ],
    /HTTP status code 502/,
    false,
  ],
  [
    "another protocol",
    [
      headers(1, [
        [":status", "200"],
        ["content-type", "text/html"],
      ]),
    ],
    /not gRPC/,
    false,
  ],
  ["no status", [head(1), dataOf(1, MESSAGE, true)], /without a status/, false],
  [
    "trailers without a status",
    [head(1), dataOf(1, MESSAGE, false), headers(1, [["a", "b"]], true)],
    /without a status/,
    false,
  ],
  [
    "an interim response and no other",
    [headers(1, [[":status", "100"]], true)],
    /interim response/,
    false,
  ],
  ["no message", [head(1), status(1, 0)], /no message/, true],
  [
    "half a message",
    [head(1), dataOf(1, MESSAGE.subarray(0, 6), false), status(1, 0)],
    /within a message/,
    true,
  ],
  [
    "a message and a half",
    [head(1), dataOf(1, concatenate([MESSAGE, MESSAGE.subarray(0, 6)]), false), status(1, 0)],
    /within a message/,
    true,
  ],
  [
    "two messages",
    [head(1), dataOf(1, concatenate([MESSAGE, MESSAGE]), false), status(1, 0)],
    /two messages/,
    true,
  ],
  [
    "a message that is too large",
    [head(1), dataOf(1, prefixed([], 0, 10_001), false)],
    /larger than max/,
    true,
  ],
  [
    "an encoding that is not known",
    [head(1, ["grpc-encoding", "br"]), dataOf(1, prefixed([1], 1), false)],
    /grpc-encoding br/,
    true,
  ],
  ["RST_STREAM", [rst(1, ErrorCode.INTERNAL_ERROR)], /INTERNAL_ERROR/, false],
  ["RST_STREAM before the trailers", [head(1), rst(1, ErrorCode.NO_ERROR)], /NO_ERROR/, false],
  ["REFUSED_STREAM", [rst(1, ErrorCode.REFUSED_STREAM)], /REFUSED_STREAM/, false],
  ["a limit", [rst(1, ErrorCode.ENHANCE_YOUR_CALM)], /Bandwidth exhausted/, false],
])(
  "a call that is answered with %s is lost, and may have been executed",
  (_, octets, reason, isUnreadable) => {
    const { end } = answered(...octets);
    expect(end).toMatchObject({ type: "lost", isUnprocessed: false, isUnreadable });
    expect(end?.type === "lost" ? end.reason : "").toMatch(reason);
  },
);

test("a call that is answered with a GOAWAY for fewer calls was not executed", () => {
  const { end } = answered(goaway(0, ErrorCode.NO_ERROR));
  expect(end).toMatchObject({ type: "lost", isUnprocessed: true });
});

test("a reset after a complete response does not discard it", () => {
  const { end, errors } = answered(
    head(1),
    dataOf(1, MESSAGE, false),
    status(1, 0),
    rst(1, ErrorCode.NO_ERROR),
  );
  expect(end).toMatchObject({ type: "status", code: 0 });
  expect(errors).toEqual([]);
});

describe("calls beyond the server's limit on streams", () => {
  const notFound = headers(1, [...RESPONSE_FIELDS, ["grpc-status", "5"]], true);
  const full = (): ClientUnderTest =>
    new ClientUnderTest(settings([Setting.MAX_CONCURRENT_STREAMS, 1]));
  const opened = (frames: ReturnType<ClientUnderTest["send"]>): readonly number[] =>
    frames.filter(({ type }) => type === FrameType.HEADERS).map(({ id }) => id);

  test("are sent when another call ends", () => {
    const called = full();
    called.call();
    called.call();
    expect(opened(called.send())).toEqual([1]);
    expect(opened(called.send(notFound))).toEqual([3]);
  });

  test("are sent when another call is cancelled, even if the server is silent", () => {
    const called = full();
    const cancel = called.call();
    called.call();
    called.send();
    cancel();
    expect(opened(called.send())).toEqual([3]);
  });

  test("are sent when the server raises its limit", () => {
    const called = full();
    for (let count = 0; count < 3; count++) called.call();
    called.send();
    expect(opened(called.send(settings([Setting.MAX_CONCURRENT_STREAMS, 2])))).toEqual([3]);
    expect(opened(called.send(settings([Setting.MAX_CONCURRENT_STREAMS, 0])))).toEqual([]);
  });

  test("fail as not executed after the lost connection is reported, so that they are retried elsewhere", () => {
    const called = full();
    for (let count = 0; count < 3; count++) called.call();
    called.send();
    called.client.lose("gone");
    expect(called.ends.map(({ end }) => end.type === "lost" && end.isUnprocessed).sort()).toEqual([
      false,
      true,
      true,
    ]);
    expect(called.events).toEqual(["going", "end", "end", "end"]);
  });

  test("are dropped when they are cancelled", () => {
    const called = full();
    called.call();
    const cancel = called.call();
    const events = { onMessage: () => undefined, onSent: () => undefined, onEnd: () => undefined };
    const stream = called.client.stream(headOf("/t.T/Chat"), events);
    called.send();
    stream.cancel();
    cancel();
    expect(called.client.calls).toBe(1);
    expect(opened(called.send(notFound))).toEqual([]);
  });
});

test("a cancelled call is reset, and its late response is ignored", () => {
  const called = new ClientUnderTest();
  const cancel = called.call();
  expect(called.send()).toMatchObject([
    { type: FrameType.HEADERS },
    { type: FrameType.DATA, flags: Flag.END_STREAM },
  ]);
  cancel();
  cancel();
  expect(errorsIn(called.send())).toEqual(["stream CANCEL"]);
  expect(errorsIn(called.send(head(1), dataOf(1, MESSAGE, false), status(1, 0)))).toEqual([]);
  expect(called.ends).toEqual([]);
});
