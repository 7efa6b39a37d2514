/**
 * Our `Listener`, called by grpc-js: the cases are those that implementations of gRPC test each
 * other with, and what they leave out about streams.
 */
import { once } from "node:events";
import { deflateSync, gzipSync } from "node:zlib";
import {
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  type ClientDuplexStream,
  compressionAlgorithms,
  credentials,
  Metadata,
  type StatusObject,
  status,
} from "@grpc/grpc-js";
import { afterEach, describe, expect, test } from "vitest";
import type {
  Method,
  ServerStream,
  ServerStreamEvents,
  StreamMethod,
  UnaryMethod,
} from "../../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { Listener } from "../../../../src/lib/grpc/listener.ts";
import type { ListenerTls } from "../../../../src/lib/net/tls-listener.ts";
import { readPem } from "../../../support/tls-fixtures.ts";
import {
  asBuffer,
  LARGE,
  marks,
  pattern,
  SPECIAL_MESSAGE,
  STREAM,
  TURNS,
  UNARY,
  waitForStall,
} from "../../../support/wire/grpc-peers.ts";
import { exchange, grpcFrame, openSession } from "../../../support/wire/raw-http2.ts";

const MESSAGE_MAX = 4 * 1024 * 1024;
const CHUNK = 64 * 1024;

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

const echoed: UnaryMethod = { path: UNARY, handle: (request, call) => call.reply(request) };

/**
 * A stream that sends every message back, and ends when its client does; where `events` do not say
 * otherwise.
 */
function streaming(
  events: (stream: ServerStream) => Partial<ServerStreamEvents> = () => ({}),
): StreamMethod {
  return {
    path: STREAM,
    open: (stream) => ({
      onMessage: (message) => void stream.send(message.slice()),
      onSent: () => undefined,
      onHalfClosed: () => stream.end(Status.OK, ""),
      onLost: () => undefined,
      ...events(stream),
    }),
  };
}

async function listening(methods: readonly Method[], tls?: ListenerTls): Promise<string> {
  const options = {
    host: "127.0.0.1",
    port: 0,
    messageMax: MESSAGE_MAX,
    connectionsMax: 100,
    onRefused: () => undefined,
  };
  const listener = await Listener.listen({ ...options, tls, methods });
  ends.push(() => listener.close(0));
  return `127.0.0.1:${listener.port}`;
}

function clientOf(
  address: string,
  options: ChannelOptions = {},
  security: ChannelCredentials = credentials.createInsecure(),
): Client {
  const client = new Client(address, security, {
    "grpc.use_local_subchannel_pool": 1,
    "grpc.enable_retries": 0,
    ...options,
  });
  ends.push(() => client.close());
  return client;
}

async function calling(...methods: readonly Method[]): Promise<Client> {
  return clientOf(await listening([echoed, ...methods]));
}

interface Answer extends StatusObject {
  readonly reply: Buffer | undefined;
}

function unary(
  client: Client,
  request: Uint8Array,
  { path = UNARY, deadline = Number.POSITIVE_INFINITY } = {},
): Promise<Answer> {
  return new Promise((resolve) => {
    let reply: Buffer | undefined;
    const onReply = (_: unknown, received?: Buffer): void => {
      reply = received;
    };
    client
      .makeUnaryRequest(path, asBuffer, asBuffer, request, new Metadata(), { deadline }, onReply)
      .on("status", (ended: StatusObject) => resolve({ ...ended, reply }));
  });
}

interface Open {
  readonly stream: ClientDuplexStream<Uint8Array, Buffer>;
  readonly ended: Promise<StatusObject>;
}

function open(
  client: Client,
  { path = STREAM, metadata = new Metadata(), deadline = Number.POSITIVE_INFINITY } = {},
): Open {
  const stream = client.makeBidiStreamRequest<Uint8Array, Buffer>(
    path,
    asBuffer,
    asBuffer,
    metadata,
    { deadline },
  );
  stream.on("error", () => undefined); // the status says it
  return { stream, ended: new Promise((resolve) => stream.on("status", resolve)) };
}

async function received(
  stream: ClientDuplexStream<Uint8Array, Buffer>,
): Promise<readonly Buffer[]> {
  const messages: Buffer[] = [];
  for await (const message of stream) messages.push(message);
  return messages;
}

describe("unary calls", () => {
  test("exchange empty messages", async () => {
    expect(await unary(await calling(), pattern(0))).toMatchObject({
      code: status.OK,
      reply: pattern(0),
    });
  });

  test("can exceed the initial HTTP/2 windows in both directions", async () => {
    let request = pattern(0);
    const large: UnaryMethod = {
      path: UNARY,
      handle: (bytes, call) => {
        request = asBuffer(bytes);
        call.reply(pattern(LARGE.response, 1));
      },
    };
    const { reply } = await unary(clientOf(await listening([large])), pattern(LARGE.request));
    expect(request.equals(pattern(LARGE.request))).toBe(true);
    expect(reply?.equals(pattern(LARGE.response, 1))).toBe(true);
  });

  test.each(["gzip", "deflate"] as const)("requests in %s are read", async (encoding) => {
    const client = clientOf(await listening([echoed]), {
      "grpc.default_compression_algorithm": compressionAlgorithms[encoding],
    });
    const request = Buffer.alloc(LARGE.request, "compressible ");
    expect((await unary(client, request)).reply?.equals(request)).toBe(true);
  });

  test("succeed with 1,000 in flight on one connection", async () => {
    const client = await calling();
    const answers = await Promise.all(
      Array.from({ length: 1_000 }, (_, at) => unary(client, pattern(100, at))),
    );
    expect(marks(answers.map(({ reply = pattern(0) }) => reply))).toEqual(
      marks(answers.map((_, at) => pattern(100, at))),
    );
  });

  test("work over TLS with a required client certificate", async () => {
    const address = await listening([echoed], {
      cert: readPem("server.pem"),
      key: readPem("server.key"),
      clientCa: readPem("authority.pem"),
    });
    // grpc-js would name the server by its address, which Node refuses from release 26 on
    const named = { "grpc.ssl_target_name_override": "localhost" };
    const known = clientOf(
      address,
      named,
      credentials.createSsl(readPem("authority.pem"), readPem("client.key"), readPem("client.pem")),
    );
    expect((await unary(known, pattern(LARGE.request))).reply?.equals(pattern(LARGE.request))).toBe(
      true,
    );
    const unknown = clientOf(address, named, credentials.createSsl(readPem("authority.pem")));
    expect((await unary(unknown, pattern(1))).code).toBe(status.UNAVAILABLE);
  });
});

describe("how calls end", () => {
  test.each(["test status message", SPECIAL_MESSAGE])(
    "a status and the message %j arrive as they are",
    async (details) => {
      const failing: UnaryMethod = {
        path: UNARY,
        handle: (_, call) => call.fail(Status.UNKNOWN, details),
      };
      const ending = streaming((stream) => ({
        onMessage: () => stream.end(Status.UNKNOWN, details),
      }));
      const client = clientOf(await listening([failing, ending]));
      expect(await unary(client, pattern(1))).toMatchObject({ code: status.UNKNOWN, details });
      const { stream, ended } = open(client);
      stream.resume().write(pattern(1));
      expect(await ended).toMatchObject({ code: status.UNKNOWN, details });
    },
  );

  test("text and binary trailers arrive, with repeated names in order", async () => {
    const own = ({ headers }: ServerStream) => headers.filter(([name]) => name.startsWith("x-"));
    const client = await calling(
      streaming((stream) => ({ onHalfClosed: () => stream.end(Status.OK, "", own(stream)) })),
    );
    const metadata = new Metadata();
    for (const value of ["first", "second, third"]) metadata.add("x-text", value);
    for (const length of [0, 1, 2, 300]) metadata.add("x-bytes-bin", pattern(length));
    const { stream, ended } = open(client, { metadata });
    stream.resume().end();
    const { metadata: trailers } = await ended;
    // Node joins those of one name
    expect(trailers.get("x-text").join(", ")).toBe("first, second, third");
    expect(trailers.get("x-bytes-bin")).toEqual([0, 1, 2, 300].map((length) => pattern(length)));
  });

  test.each(["/interop.Test/Unknown", "/interop.Unknown/Unary"])(
    "%s is not implemented",
    async (path) => {
      const client = await calling();
      expect((await unary(client, pattern(LARGE.request), { path })).code).toBe(
        status.UNIMPLEMENTED,
      );
      const { stream, ended } = open(client, { path });
      stream.resume();
      expect((await ended).code).toBe(status.UNIMPLEMENTED);
    },
  );

  test.each(["after it began", "after the first response"])(
    "a call that is cancelled %s is lost for its method",
    async (when) => {
      const opened = Promise.withResolvers<void>();
      const lost = Promise.withResolvers<string>();
      const client = await calling(
        streaming(() => {
          opened.resolve();
          // grpc-js ends its half before it resets the stream
          return { onHalfClosed: () => undefined, onLost: lost.resolve };
        }),
      );
      const { stream, ended } = open(client);
      await opened.promise;
      if (when !== "after it began") {
        stream.write(pattern(10));
        expect(await once(stream, "data")).toEqual([pattern(10)]);
      }
      stream.cancel();
      expect((await ended).code).toBe(status.CANCELLED);
      expect(await lost.promise).toContain("CANCEL");
      expect((await unary(client, pattern(1))).code).toBe(status.OK);
    },
  );

  test("a deadline that passes while the method sleeps", async () => {
    const lost = Promise.withResolvers<string>();
    const client = await calling(
      streaming(() => ({
        onMessage: () => undefined,
        onHalfClosed: () => undefined,
        onLost: lost.resolve,
      })),
    );
    expect((await unary(client, pattern(1))).code).toBe(status.OK); // now there is a connection
    const { stream, ended } = open(client, { deadline: Date.now() + 100 });
    stream.resume().write(pattern(27_182));
    expect((await ended).code).toBe(status.DEADLINE_EXCEEDED);
    await lost.promise;
  });
});

describe("streams", () => {
  test("can be empty", async () => {
    const { stream, ended } = open(await calling(streaming()));
    stream.end();
    expect(await received(stream)).toEqual([]);
    expect((await ended).code).toBe(status.OK);
  });

  test("carry alternating messages", async () => {
    let turn = 0;
    const requests: number[] = [];
    const answering = streaming((stream) => ({
      onMessage: ({ length }) => {
        requests.push(length);
        stream.send(pattern(TURNS[turn++]?.response ?? 0));
      },
    }));
    const { stream, ended } = open(await calling(answering));
    for (const { request, response } of TURNS) {
      stream.write(pattern(request));
      expect(marks(await once(stream, "data"))).toEqual(marks([pattern(response)]));
    }
    stream.end();
    expect((await ended).code).toBe(status.OK);
    expect(requests).toEqual(TURNS.map(({ request }) => request));
  });

  test("carry 1,000 messages each way concurrently, and more after the client half-closes", async () => {
    const got: Buffer[] = [];
    const both = streaming((stream) => {
      for (let at = 0; at < 1_000; at++) stream.send(pattern(at, at));
      return {
        onMessage: (message) => got.push(asBuffer(message)),
        onHalfClosed: () => {
          for (let at = 1_000; at < 1_010; at++) stream.send(pattern(at, at));
          stream.end(Status.OK, "");
        },
      };
    });
    const { stream, ended } = open(await calling(both));
    for (let at = 0; at < 1_000; at++) stream.write(pattern(at, -at));
    stream.end();
    expect(marks(await received(stream))).toEqual(
      marks(Array.from({ length: 1_010 }, (_, at) => pattern(at, at))),
    );
    expect(marks(got)).toEqual(marks(Array.from({ length: 1_000 }, (_, at) => pattern(at, -at))));
    expect((await ended).code).toBe(status.OK);
  });

  test("carry messages that are larger than the windows", async () => {
    const { stream } = open(await calling(streaming()));
    for (const seed of [1, 2]) stream.write(pattern(MESSAGE_MAX - seed, seed));
    stream.end();
    expect(marks(await received(stream))).toEqual(
      marks([1, 2].map((seed) => pattern(MESSAGE_MAX - seed, seed))),
    );
  });

  test("plain messages within a call in gzip or deflate", async () => {
    for (const [encoding, compress] of [
      ["gzip", gzipSync] as const,
      ["deflate", deflateSync] as const,
    ]) {
      const got: Buffer[] = [];
      const address = await listening([
        streaming(() => ({ onMessage: (message) => got.push(asBuffer(message)) })),
      ]);
      const session = await openSession(address);
      ends.push(() => session.destroy());
      const body = [
        grpcFrame(compress(pattern(9_000)), { flag: 1 }),
        grpcFrame(pattern(10)),
        grpcFrame(compress(pattern(0)), { flag: 1 }),
      ];
      expect(
        await exchange(session, { path: STREAM, body, headers: { "grpc-encoding": encoding } }),
      ).toMatchObject({ grpcStatus: status.OK });
      expect(marks(got)).toEqual(marks([pattern(9_000), pattern(10), pattern(0)]));
    }
  });

  test("a client that does not read holds the method back, and gets everything once it does", async () => {
    const count = 200;
    let sent = 0;
    const producing = streaming((stream) => {
      const produce = (): void => {
        while (sent < count) if (!stream.send(pattern(CHUNK, sent++))) return;
        stream.end(Status.OK, "");
      };
      return { onMessage: produce, onSent: produce };
    });
    const client = clientOf(await listening([echoed, producing]), {
      "grpc-node.flow_control_window": CHUNK,
    });
    const { stream } = open(client);
    stream.write(pattern(1));
    const [first] = await once(stream, "data"); // until then grpc-js takes all that comes
    stream.pause();
    expect(
      await waitForStall(
        () => sent,
        () => unary(client, pattern(1)),
      ),
    ).toBeLessThan(30);
    expect(marks([first, ...(await received(stream))])).toEqual(
      marks(Array.from({ length: count }, (_, at) => pattern(CHUNK, at))),
    );
  });

  test("a method that pauses is sent one window, and gets everything once it continues", async () => {
    const count = 200;
    const got: Buffer[] = [];
    const paused = Promise.withResolvers<ServerStream>();
    const client = await calling(
      streaming((stream) => {
        stream.pause();
        paused.resolve(stream);
        return { onMessage: (message) => got.push(asBuffer(message)) };
      }),
    );
    const { stream, ended } = open(client);
    for (let at = 0; at < count; at++) stream.write(pattern(CHUNK, at));
    stream.resume().end();
    expect(
      await waitForStall(
        () => got.length,
        () => unary(client, pattern(1)),
      ),
    ).toBeLessThanOrEqual((1024 * 1024) / CHUNK);
    (await paused.promise).resume();
    expect((await ended).code).toBe(status.OK);
    expect(marks(got)).toEqual(marks(Array.from({ length: count }, (_, at) => pattern(CHUNK, at))));
  });

  test("the connection survives methods that repeatedly end while their client is still sending", async () => {
    const client = await calling(
      streaming((stream) => ({ onMessage: () => stream.end(Status.ABORTED, "enough") })),
    );
    for (let at = 0; at < 50; at++) {
      const { stream, ended } = open(client);
      stream.resume();
      for (let message = 0; message < 10; message++) stream.write(pattern(CHUNK));
      expect(await ended).toMatchObject({ code: status.ABORTED, details: "enough" });
    }
    expect(
      (await unary(client, pattern(LARGE.request))).reply?.equals(pattern(LARGE.request)),
    ).toBe(true);
  });
});
