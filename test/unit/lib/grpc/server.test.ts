/** What a server answers to requests of gRPC, right and wrong. */
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import type { Method, UnaryCall } from "../../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { ErrorCode, Flag, FrameType } from "../../../../src/lib/http2/codes.ts";
import {
  dataOf,
  prefixed,
  ServerUnderTest,
  type StreamOutput,
} from "../../../support/wire/grpc-wire.ts";
import {
  concatenate,
  data,
  frame,
  headers,
  REQUEST,
  rst,
} from "../../../support/wire/http2-wire.ts";

const ECHO: Method = { path: "/t.T/Echo", handle: (request, call) => call.reply(request) };
const MESSAGE = prefixed([1, 2, 3]);
const HEAD = [":status: 200", "content-type: application/grpc"];
const ANSWER: StreamOutput = [...HEAD, "data 0000000003010203", "grpc-status: 0", "end"];
const refusal = (code: Status, details: string, http = 200): readonly string[] => [
  `:status: ${http}`,
  "content-type: application/grpc",
  `grpc-status: ${code}`,
  `grpc-message: ${details}`,
];

test("an answer is headers, a message and trailers, and no reset follows", () => {
  expect(new ServerUnderTest([ECHO]).call({}, MESSAGE)).toEqual(ANSWER);
});

test.each<readonly [what: string, change: Readonly<Record<string, string | undefined>>]>([
  ["te", { te: "trailers" }],
  ["a format", { "content-type": "application/grpc+proto" }],
  ["a parameter", { "content-type": "application/grpc;charset=utf-8" }],
  ["a time limit", { "grpc-timeout": "99999999H" }],
  ["what is reserved", { "grpc-previous-rpc-attempts": "1", "grpc-tags-bin": "AA" }],
  ["an unknown encoding that it does not use", { "grpc-encoding": "br" }],
])("a request may have %s", (_, change) => {
  expect(new ServerUnderTest([ECHO]).call(change, MESSAGE)).toEqual(ANSWER);
});

test.each<
  readonly [
    what: string,
    change: Readonly<Record<string, string | undefined>>,
    answer: readonly string[],
  ]
>([
  ["GET", { ":method": "GET" }, refusal(Status.INTERNAL, "method GET: gRPC needs POST", 405)],
  [
    "no content-type",
    { "content-type": undefined },
    refusal(Status.INTERNAL, 'content-type "": gRPC needs application/grpc', 415),
  ],
  [
    "gRPC-web",
    { "content-type": "application/grpc-web" },
    refusal(
      Status.INTERNAL,
      'content-type "application/grpc-web": gRPC needs application/grpc',
      415,
    ),
  ],
  [
    "a time limit without a unit",
    { "grpc-timeout": "10" },
    refusal(
      Status.INTERNAL,
      'grpc-timeout "10" must have 1 to 8 digits and one of H M S m u n',
      400,
    ),
  ],
  [
    "a path in other letters",
    { ":path": "/t.t/echo" },
    refusal(Status.UNIMPLEMENTED, "The server does not implement the method /t.t/echo"),
  ],
])("%s is refused with a status and nothing else", (_, change, answer) => {
  const served = new ServerUnderTest([ECHO]);
  const said = served.call(change, MESSAGE);
  expect(said.slice(0, 5)).toEqual([...answer, "end"]);
  // An error in the headers is answered immediately, so that the client can stop sending.
  expect(said.slice(5)).toEqual(answer[0] === ":status: 200" ? ["reset NO_ERROR"] : []);
  expect(served.server.http.streams.size).toBe(0);
});

test("an expired call is refused at the next tick, so that its client can cancel it first", () => {
  const served = new ServerUnderTest([ECHO]);
  expect(served.call({ "grpc-timeout": "0n" }, MESSAGE)).toEqual([]);
  served.server.tick();
  expect(served.said(served.send(), 1)).toEqual([
    ...refusal(Status.DEADLINE_EXCEEDED, "the deadline had passed before the request arrived"),
    "end",
  ]);
  expect([served.server.http.streams.size, served.refused.length]).toEqual([0, 1]);
});

const ACCEPTED = "grpc-accept-encoding: identity,deflate,gzip";
test.each<
  readonly [
    what: string,
    encoding: string | undefined,
    body: Uint8Array,
    code: Status,
    more: readonly string[],
  ]
>([
  ["no message", undefined, new Uint8Array(0), Status.UNIMPLEMENTED, []],
  ["two messages", undefined, concatenate([MESSAGE, MESSAGE]), Status.UNIMPLEMENTED, []],
  ["half a message", undefined, MESSAGE.subarray(0, 7), Status.INTERNAL, []],
  [
    "a message that is too large",
    undefined,
    prefixed([], 0, 10_001),
    Status.RESOURCE_EXHAUSTED,
    [],
  ],
  [
    "a message that is too large when it is read",
    "gzip",
    prefixed(gzipSync(new Uint8Array(10_001)), 1),
    Status.RESOURCE_EXHAUSTED,
    [],
  ],
  ["an encoding that is not known", "br", prefixed([1], 1), Status.UNIMPLEMENTED, [ACCEPTED]],
])("a request with %s is refused", (_, encoding, body, code, more) => {
  const served = new ServerUnderTest([ECHO]);
  const said = served.call({ "grpc-encoding": encoding }, body);
  expect([...said.slice(0, 3), ...said.slice(4)]).toEqual([
    ...HEAD,
    `grpc-status: ${code}`,
    ...more,
    "end",
  ]);
  expect(served.budget.used).toBe(0);
});

test("a call that reaches no method is reported, by its path if that is known", () => {
  const served = new ServerUnderTest([ECHO]);
  served.call({}, MESSAGE);
  served.call({ ":path": "/t.T/Other" }, MESSAGE);
  served.call({ "grpc-timeout": "0n" }, MESSAGE);
  served.call({}, concatenate([MESSAGE, MESSAGE]));
  expect(served.refused).toEqual([
    { path: undefined, code: Status.UNIMPLEMENTED },
    { path: "/t.T/Echo", code: Status.DEADLINE_EXCEEDED },
    { path: "/t.T/Echo", code: Status.UNIMPLEMENTED },
  ]);
});

test("compressed requests are read, and answered without compression", () => {
  expect(
    new ServerUnderTest([ECHO]).call(
      { "grpc-encoding": "gzip" },
      prefixed(gzipSync(Uint8Array.of(1, 2, 3)), 1),
    ),
  ).toEqual(ANSWER);
});

test("a request is handled once it has ended, also by an empty frame or by trailers", () => {
  const served = new ServerUnderTest([ECHO]);
  expect(served.call({}, MESSAGE, false)).toEqual([]);
  expect(served.budget.used, "the message waits for the end").toBe(3);
  expect(served.said(served.send(data(1, 0, true)), 1)).toEqual(ANSWER);
  expect(served.call({}, MESSAGE, false)).toEqual([]);
  expect(served.said(served.send(headers(3, [["a", "b"]], true)), 3)).toEqual(ANSWER);
  expect(served.budget.used).toBe(0);
});

test("whole messages whose requests do not end are bounded too", () => {
  const served = new ServerUnderTest([ECHO], { callsMax: 1_000 });
  const said = Array.from({ length: 150 }, () =>
    served.call({}, prefixed(new Uint8Array(9_000)), false),
  );
  expect(said.filter((each) => each.length === 0)).toHaveLength(111);
  expect(said.at(-1)).toContain(`grpc-status: ${Status.RESOURCE_EXHAUSTED}`);
  expect(served.budget.used).toBeLessThanOrEqual(1_000_000);
  for (let second = 0; second < 30; second++) served.server.tick();
  expect(served.budget.used, "after 30 seconds they are given up").toBe(0);
  expect(served.server.http.streams.size).toBe(0);
});

test("headers that are too large are refused, and the connection continues", () => {
  const served = new ServerUnderTest([ECHO]);
  const many = Object.fromEntries(
    Array.from({ length: 130 }, (_, place) => [`name-${place}`, "value"]),
  );
  expect(served.call(many, MESSAGE)[0]).toBe(":status: 431");
  expect(served.call({}, MESSAGE)).toEqual(ANSWER);
});

test("calls that were cancelled count until their method is done: resetting them makes no room for more", () => {
  const working: UnaryCall[] = [];
  const served = new ServerUnderTest(
    [{ path: "/t.T/Echo", handle: (_, call) => working.push(call) }],
    {
      callsMax: 10,
    },
  );
  const callAndCancel = (id: number): StreamOutput => {
    const request = headers(id, [
      ...REQUEST.slice(0, 2),
      [":path", "/t.T/Echo"],
      ["content-type", "application/grpc"],
    ]);
    return served.said(
      served.send(request, dataOf(id, MESSAGE, true), rst(id, ErrorCode.CANCEL)),
      id,
    );
  };
  for (let id = 1; id < 1_000; id += 2) {
    expect(callAndCancel(id)).toEqual(id < 20 ? [] : ["reset REFUSED_STREAM"]);
  }
  expect({ working: working.length, lingering: served.server.http.lingering }).toEqual({
    working: 10,
    lingering: 10,
  });
  for (const call of working) {
    call.reply(Uint8Array.of(1));
    call.fail(Status.INTERNAL, "twice");
  }
  expect(served.server.http.lingering).toBe(0);
  expect(served.send(), "the answers go nowhere").toEqual([]);
  expect(callAndCancel(1_001)).toEqual([]);
  expect(working).toHaveLength(11);
});

test("nothing is read after the connection has ended, not even the rest of the same octets", () => {
  let handled = 0;
  const end: Method = {
    path: "/t.T/Echo",
    handle: () => {
      handled += 1;
      served.server.http.fail(ErrorCode.NO_ERROR, "the server stops");
    },
  };
  const served = new ServerUnderTest([end]);
  const request = (id: number): Uint8Array =>
    concatenate([
      headers(id, [
        ...REQUEST.slice(0, 2),
        [":path", "/t.T/Echo"],
        ["content-type", "application/grpc"],
      ]),
      dataOf(id, MESSAGE, true),
    ]);
  served.send(concatenate([request(1), request(3)]));
  expect(handled).toBe(1);
});

test("answers larger than the client's window wait for it, and trailers stay behind them", () => {
  const served = new ServerUnderTest([
    { path: "/t.T/Echo", handle: (_, call) => call.reply(new Uint8Array(70_000)) },
  ]);
  const said = served.call({}, MESSAGE);
  expect(
    said
      .filter((each) => each.startsWith("data"))
      .join("")
      .replaceAll("data ", ""),
  ).toHaveLength(2 * 65_535);
  expect(said).not.toContain("end");
  const update = (id: number): Uint8Array =>
    frame(FrameType.WINDOW_UPDATE, 0, id, [0, 0, 0x7f, 0xff]);
  expect(served.said(served.send(update(0), update(1)), 1).slice(1)).toEqual([
    "grpc-status: 0",
    "end",
  ]);
});

test("metadata follows the status, in its order", () => {
  const trailers = [
    ["a-bin", "AA"],
    ["b", "1"],
    ["b", "2"],
  ] as const;
  const served = new ServerUnderTest([
    { path: "/t.T/Echo", handle: (_, call) => call.fail(Status.ABORTED, "50% é", trailers) },
  ]);
  expect(served.call({}, MESSAGE)).toEqual([
    ...HEAD,
    "grpc-status: 10",
    "grpc-message: 50%25 %C3%A9",
    "a-bin: AA",
    "b: 1",
    "b: 2",
    "end",
  ]);
  expect(served.send(frame(FrameType.PING, 0, 0, new Uint8Array(8)))).toMatchObject([
    { type: FrameType.PING, flags: Flag.ACK },
  ]);
});
