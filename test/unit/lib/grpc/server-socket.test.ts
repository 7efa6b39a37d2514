import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { expect, test } from "vitest";
import { ReceiveBudget } from "../../../../src/lib/grpc/core/message-reader.ts";
import { ServerSocket } from "../../../../src/lib/grpc/server-socket.ts";
import { Flag, FrameType, PREFACE } from "../../../../src/lib/http2/codes.ts";
import { headOf, prefixed } from "../../../support/wire/grpc-wire.ts";
import { concatenate, frame, settings } from "../../../support/wire/http2-wire.ts";

class FakeSocket extends Duplex {
  setNoDelay(): void {}
  override _read(): void {}
  override _write(_: unknown, __: unknown, done: () => void): void {
    done();
  }
}

test("a long request is handled in the turn in which it arrives, and many short ones are not", async () => {
  const lengths: number[] = [];
  const socket = new FakeSocket();
  new ServerSocket(socket as unknown as Socket, {
    methods: new Map([
      [
        "/t.T/Echo",
        {
          path: "/t.T/Echo",
          handle: (request, call) => {
            lengths.push(request.length);
            call.reply(new Uint8Array());
          },
        },
      ],
    ]),
    messageMax: 65_536,
    callsMax: 1_000,
    streamingMax: 1,
    budget: new ReceiveBudget(65_536),
  });
  const call = (id: number, length: number) =>
    concatenate([
      frame(FrameType.HEADERS, Flag.END_HEADERS, id, headOf("/t.T/Echo")),
      frame(FrameType.DATA, Flag.END_STREAM, id, prefixed(new Array(length).fill(7))),
    ]);
  socket.emit("data", concatenate([PREFACE, settings(), call(1, 12_000)]));
  expect(lengths).toEqual([12_000]);
  socket.emit(
    "data",
    concatenate(Array.from({ length: 200 }, (_, index) => call(2 * index + 3, 1))),
  );
  expect(lengths.length).toBeLessThan(201);
  await expect.poll(() => lengths.length).toBe(201);
});
