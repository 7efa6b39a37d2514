import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FrameType, PREFACE, Setting } from "../../../../src/lib/http2/codes.ts";
import { property } from "../../../support/property.ts";
import {
  checkOctets,
  createClientEnd,
  createServerEnd,
  cutAt,
  realTraffic,
} from "../../../support/wire/grpc-octets.ts";
import {
  concatenate,
  frame,
  headers,
  openConnection,
  REQUEST,
  RESPONSE,
  rst,
  settings,
  windowUpdate,
} from "../../../support/wire/http2-wire.ts";

const anyId = fc.constantFrom(0, 1, 1, 1, 3, 3, 5, 7, 2, 2 ** 31 + 1);
/** Frames of every type, most of them almost valid. */
const anyFrame = fc.oneof(
  {
    weight: 3,
    arbitrary: fc
      .tuple(fc.nat(10), fc.nat(255), anyId, fc.uint8Array({ maxLength: 12 }))
      .map((parts) => frame(...parts)),
  },
  fc
    .tuple(anyId, fc.constantFrom(REQUEST, RESPONSE, [["a", "b"]] as const), fc.boolean())
    .map((parts) => headers(...parts)),
  fc
    .tuple(fc.constantFrom(0, 0, 1, 8), anyId, fc.uint8Array({ maxLength: 40 }))
    .map(([flags, id, payload]) =>
      frame(FrameType.DATA, flags, id, [0, 0, 0, 0, payload.length, ...payload]),
    ),
  fc
    .tuple(anyId, fc.constantFrom(0, 1, 65_535, 2 ** 31 - 1))
    .map((parts) => windowUpdate(...parts)),
  fc.tuple(anyId, fc.nat(13)).map((parts) => rst(...parts)),
  fc
    .constantFrom(0, 1, 65_535, 2 ** 31 - 1)
    .map((window) => settings([Setting.INITIAL_WINDOW_SIZE, window])),
);
const anyTraffic = fc.oneof(
  fc.uint8Array({ maxLength: 300 }),
  fc.array(anyFrame, { maxLength: 20 }).map(concatenate),
);
const anyCuts = fc.array(fc.nat(2_000), { maxLength: 10 });

property(
  "a connection survives arbitrary octets, and reports the same events however they are split",
  fc.property(fc.constantFrom("server", "client"), anyTraffic, anyCuts, (role, traffic, cuts) => {
    const [whole, pieces] = [[traffic], cutAt(traffic, cuts)].map((parts) => {
      const end = openConnection({ role, streamsMax: 3 });
      if (role === "client") for (let count = 0; count < 3; count++) end.connection.open();
      const answers = parts.map((part) => {
        end.connection.receive(part);
        return end.connection.streams.size;
      });
      expect(Math.max(...answers)).toBeLessThanOrEqual(3);
      return { events: end.events, output: end.take(), fault: end.connection.fault };
    });
    expect(pieces).toEqual(whole);
  }),
);

property(
  "a gRPC server and client survive arbitrary octets without leaks",
  fc.property(anyTraffic, anyCuts, (traffic, cuts) => {
    checkOctets(createServerEnd, concatenate([PREFACE, settings(), traffic]), cuts);
    checkOctets(createClientEnd, concatenate([settings(), traffic]), cuts);
  }),
);

const { fromClient, fromServer } = realTraffic();

property(
  "a gRPC server and client survive real traffic with one octet changed",
  fc.property(fc.nat(), fc.integer({ min: 1, max: 255 }), anyCuts, (place, change, cuts) => {
    for (const [create, traffic] of [
      [createServerEnd, fromClient],
      [createClientEnd, fromServer],
    ] as const) {
      checkOctets(
        create,
        traffic.map((octet, at) => (at === place % traffic.length ? octet ^ change : octet)),
        cuts,
      );
    }
  }),
);

test("real traffic is understood", () => {
  const server = createServerEnd();
  const client = createClientEnd();
  server.http.receive(fromClient);
  client.http.receive(fromServer);
  expect(server.log).toEqual([
    "echo 00",
    "echo 01",
    "echo 02",
    "opened",
    "message 0303",
    "half-closed",
    "opened",
    "message 0404",
  ]);
  expect(client.log).toHaveLength(6);
  expect(client.log.slice(0, 3).every((line) => line.includes('"code":0'))).toBe(true);
});
