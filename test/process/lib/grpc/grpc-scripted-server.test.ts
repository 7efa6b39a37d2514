/**
 * Our `ClientSocket` and a server that misbehaves, or is odd: the cases by which clients of gRPC
 * are tested, played by Node's HTTP/2.
 */
import { once } from "node:events";
import { constants, createServer, type ServerHttp2Stream, type ServerOptions } from "node:http2";
import type { AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";
import { afterEach, describe, expect, test } from "vitest";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { Caller } from "../../../support/wire/grpc-caller.ts";
import { LARGE, marks, pattern } from "../../../support/wire/grpc-peers.ts";
import { grpcFrame } from "../../../support/wire/raw-http2.ts";

const HEAD = { ":status": 200, "content-type": "application/grpc" };

const ends: (() => unknown)[] = [];
afterEach(() => {
  for (const end of ends.splice(0).reverse()) end();
});

/** A connection to a server that does `play` with the `at`-th call. */
async function calling(
  play: (stream: ServerHttp2Stream, at: number) => void,
  options: ServerOptions = {},
): Promise<Caller> {
  const server = createServer(options);
  let calls = 0;
  server.on("stream", (stream: ServerHttp2Stream) => {
    stream.on("error", () => undefined);
    stream.resume();
    play(stream, calls++);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const caller = await Caller.connect(port);
  ends.push(() => {
    caller.socket.destroy();
    server.close();
  });
  return caller;
}

/** Answers as gRPC has it. */
function answer(stream: ServerHttp2Stream, ...parts: readonly Uint8Array[]): void {
  if (!stream.headersSent) stream.respond(HEAD, { waitForTrailers: true });
  stream.once("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  for (const part of parts) stream.write(part);
  stream.end();
}

const isOk = { type: "status", code: Status.OK };
const isLost = { type: "lost", isUnprocessed: false };

describe("GOAWAY", () => {
  test("calls up to its last are answered, later ones were not processed, and the connection ends", async () => {
    const caller = await calling((stream, at) => {
      if (at > 0) return;
      stream.session?.goaway(constants.NGHTTP2_NO_ERROR, stream.id);
      answer(stream, grpcFrame(pattern(5)));
    });
    const [first, second] = await Promise.all([caller.unary(pattern(1)), caller.unary(pattern(2))]);
    expect(first).toMatchObject({ end: isOk, message: pattern(5) });
    expect(second.end).toMatchObject({ type: "lost", isUnprocessed: true });
    expect(await caller.gone).toContain("NO_ERROR");
    expect(caller.socket.isReady).toBe(false);
    await caller.closed;
  });
});

describe("RST_STREAM", () => {
  const part = grpcFrame(pattern(1_000)).subarray(0, 500);
  test.each([
    ["after the headers", undefined],
    ["within a message", part],
    ["after a whole message", grpcFrame(pattern(1_000))],
  ])("%s: no answer, and the connection continues", async (_, data) => {
    const caller = await calling((stream, at) => {
      if (at > 0) return answer(stream, grpcFrame(pattern(5)));
      stream.respond(HEAD, { waitForTrailers: true });
      if (data === undefined) stream.close(constants.NGHTTP2_NO_ERROR);
      else stream.write(data, () => stream.close(constants.NGHTTP2_NO_ERROR));
    });
    const { end, message } = await caller.unary(pattern(1));
    // servers of Node 24 end a stream without data before they reset it
    const reason = expect.stringMatching(
      data === undefined
        ? /^(RST_STREAM with NO_ERROR|the response ended without a status)$/
        : /^RST_STREAM with NO_ERROR$/,
    );
    expect(end).toMatchObject({ ...isLost, reason });
    expect(message).toBeUndefined();
    expect(await caller.unary(pattern(1))).toMatchObject({ end: isOk, message: pattern(5) });
  });

  test("with REFUSED_STREAM: the call may have been processed", async () => {
    const caller = await calling((stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM));
    expect((await caller.unary(pattern(1))).end).toMatchObject({
      type: "lost",
      isUnprocessed: false,
    });
  });
});

test("PINGs around a response are acknowledged with their payloads", async () => {
  const pongs: Buffer[] = [];
  const last = Promise.withResolvers<void>();
  const ping = (stream: ServerHttp2Stream, next: () => void): void => {
    stream.session?.ping(pattern(8, pongs.length), (_, __, payload) => {
      pongs.push(payload);
      next();
    });
  };
  const caller = await calling((stream) =>
    ping(stream, () => {
      stream.respond(HEAD, { waitForTrailers: true });
      ping(stream, () => {
        answer(stream, grpcFrame(pattern(5)));
        ping(stream, last.resolve);
      });
    }),
  );
  expect(await caller.unary(pattern(1))).toMatchObject({ end: isOk, message: pattern(5) });
  await last.promise;
  expect(marks(pongs)).toEqual(marks([0, 1, 2].map((seed) => pattern(8, seed))));
});

describe("a server that takes one call at a time", () => {
  const settings = { maxConcurrentStreams: 1 };

  test("gets one at a time, and all of them", async () => {
    let open = 0;
    let most = 0;
    const caller = await calling(
      (stream) => {
        open += 1;
        most = Math.max(most, open);
        setImmediate(() => {
          open -= 1;
          answer(stream, grpcFrame(pattern(5)));
        });
      },
      { settings },
    );
    const answers = await Promise.all(Array.from({ length: 50 }, () => caller.unary(pattern(1))));
    expect(answers.every(({ end }) => end.type === "status" && end.code === Status.OK)).toBe(true);
    expect(most).toBe(1);
  });

  test("a call that is given up makes room for the next", async () => {
    const begun = Promise.withResolvers<void>();
    const caller = await calling(
      (stream, at) => {
        if (at === 0) begun.resolve();
        else answer(stream, grpcFrame(pattern(5)));
      },
      { settings },
    );
    const cancel = caller.socket.call(caller.head(), pattern(1), () => undefined);
    await begun.promise;
    const next = caller.unary(pattern(1));
    cancel();
    const { end } = await next;
    // it was sent: servers of Node 24 still count the first stream then, and reset this one
    expect(end.type === "lost" ? end.reason : end.code).toSatisfy(
      (found) => found === Status.OK || `${found}`.endsWith("ENHANCE_YOUR_CALM"),
    );
  });

  test("never receives a call that was cancelled while it waited", async () => {
    const held = Promise.withResolvers<ServerHttp2Stream>();
    let calls = 0;
    const caller = await calling(
      (stream, at) => {
        calls += 1;
        if (at === 0) held.resolve(stream);
        else answer(stream, grpcFrame(pattern(5)));
      },
      { settings },
    );
    const first = caller.unary(pattern(1));
    const stream = await held.promise;
    caller.open().stream.cancel();
    caller.socket.call(caller.head(), pattern(1), () => undefined)();
    const last = caller.unary(pattern(1));
    answer(stream, grpcFrame(pattern(5)));
    expect(await Promise.all([first, last])).toMatchObject([{ end: isOk }, { end: isOk }]);
    expect(calls).toBe(2);
  });
});

describe("a large answer in frames of five bytes", () => {
  test.each([
    ["without padding", constants.PADDING_STRATEGY_NONE],
    ["with 255 bytes of padding each", constants.PADDING_STRATEGY_MAX],
  ])("%s", async (_, paddingStrategy) => {
    const bytes = grpcFrame(pattern(LARGE.response));
    const caller = await calling(
      (stream) => {
        stream.respond(HEAD, { waitForTrailers: true });
        let at = 0;
        const next = (): void => {
          if (at + 5 >= bytes.length) return answer(stream, bytes.subarray(at));
          // each leaves before the next is there, or they would share a frame
          stream.write(bytes.subarray(at, at + 5), next);
          at += 5;
        };
        next();
      },
      { paddingStrategy },
    );
    const { message = pattern(0) } = await caller.unary(pattern(1));
    expect(marks([message])).toEqual(marks([pattern(LARGE.response)]));
  });
});

test("answers in gzip are read, and plain ones among them", async () => {
  const caller = await calling((stream) => {
    stream.respond({ ...HEAD, "grpc-encoding": "gzip" }, { waitForTrailers: true });
    answer(stream, grpcFrame(gzipSync(pattern(9_000)), { flag: 1 }), grpcFrame(pattern(10)));
  });
  const call = caller.open();
  expect(await call.ended).toMatchObject(isOk);
  expect(marks(call.messages)).toEqual(marks([pattern(9_000), pattern(10)]));
});
