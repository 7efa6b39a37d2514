/** Our `ClientSocket`, calling a server of grpc-js: the same cases as the other way round. */
import {
  Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServiceDefinition,
  type sendUnaryData,
  status,
} from "@grpc/grpc-js";
import { afterEach, describe, expect, test } from "vitest";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { readPem } from "../../../support/tls-fixtures.ts";
import { Caller } from "../../../support/wire/grpc-caller.ts";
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

const CHUNK = 64 * 1024;
const MESSAGE_MAX = 4 * 1024 * 1024;

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

type Duplex = ServerDuplexStream<Buffer, Buffer>;

interface Methods {
  readonly unary: (call: ServerUnaryCall<Buffer, Buffer>, done: sendUnaryData<Buffer>) => void;
  readonly stream: (call: Duplex) => void;
}

const bytes = {
  requestSerialize: asBuffer,
  requestDeserialize: asBuffer,
  responseSerialize: asBuffer,
  responseDeserialize: asBuffer,
};
const SERVICE: ServiceDefinition = {
  unary: { path: UNARY, requestStream: false, responseStream: false, ...bytes },
  stream: { path: STREAM, requestStream: true, responseStream: true, ...bytes },
};

/** Sends back what it gets, where `methods` do not say otherwise. */
async function listening(
  methods: Partial<Methods> = {},
  credentials = ServerCredentials.createInsecure(),
): Promise<number> {
  const server = new Server({
    "grpc.max_receive_message_length": MESSAGE_MAX,
    "grpc-node.flow_control_window": CHUNK,
  });
  ends.push(() => server.forceShutdown());
  const echo: Methods = {
    unary: ({ request }, done) => done(null, request),
    stream: (call) => {
      call.on("data", (message) => call.write(message));
      call.on("end", () => call.end());
    },
  };
  server.addService(SERVICE, { ...echo, ...methods });
  return new Promise((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", credentials, (error, port) =>
      error === null ? resolve(port) : reject(error),
    );
  });
}

async function connected(
  port: number,
  tls?: Parameters<typeof Caller.connect>[1],
): Promise<Caller> {
  const caller = await Caller.connect(port, tls);
  ends.push(() => caller.socket.destroy());
  return caller;
}

async function calling(methods?: Partial<Methods>): Promise<Caller> {
  return connected(await listening(methods));
}

const isOk = { type: "status", code: Status.OK };

describe("unary calls", () => {
  test("exchange empty messages", async () => {
    expect(await (await calling()).unary(pattern(0))).toMatchObject({
      end: isOk,
      message: pattern(0),
    });
  });

  test("can exceed the initial HTTP/2 windows in both directions", async () => {
    const requests: Buffer[] = [];
    const caller = await calling({
      unary: ({ request }, done) => {
        requests.push(request);
        done(null, pattern(LARGE.response, 1));
      },
    });
    const { message = pattern(0) } = await caller.unary(pattern(LARGE.request));
    expect(marks([message, ...requests])).toEqual(
      marks([pattern(LARGE.response, 1), pattern(LARGE.request)]),
    );
  });

  test("succeed with 1,000 in flight on one connection", async () => {
    const caller = await calling();
    const answers = await Promise.all(
      Array.from({ length: 1_000 }, (_, at) => caller.unary(pattern(100, at))),
    );
    expect(marks(answers.map(({ message = pattern(0) }) => message))).toEqual(
      marks(answers.map((_, at) => pattern(100, at))),
    );
  });

  test("work over TLS with a client certificate", async () => {
    const identity = [{ private_key: readPem("server.key"), cert_chain: readPem("server.pem") }];
    const port = await listening(
      {},
      ServerCredentials.createSsl(readPem("authority.pem"), identity, true),
    );
    const caller = await connected(port, {
      ca: readPem("authority.pem"),
      cert: readPem("client.pem"),
      key: readPem("client.key"),
    });
    const { message = pattern(0) } = await caller.unary(pattern(LARGE.request));
    expect(marks([message])).toEqual(marks([pattern(LARGE.request)]));
  });
});

describe("how calls end", () => {
  test.each(["test status message", SPECIAL_MESSAGE])(
    "a status and the message %j arrive as they are",
    async (details) => {
      const error = { code: status.UNKNOWN, details };
      const caller = await calling({
        unary: (_, done) => done(error),
        stream: (call) => call.emit("error", error),
      });
      const end = { type: "status", code: Status.UNKNOWN, details };
      expect(await caller.unary(pattern(1))).toMatchObject({ end, message: undefined });
      expect(await caller.open().ended).toMatchObject(end);
    },
  );

  test("text and binary metadata and trailers arrive, with repeated names in order", async () => {
    const caller = await calling({
      unary: ({ metadata, request }, done) => {
        const trailers = new Metadata();
        for (const name of ["x-text", "x-bytes-bin"]) {
          for (const value of metadata.get(name)) trailers.add(name, value);
        }
        done(null, request, trailers);
      },
    });
    const texts = [["x-text", "first"] as const, ["x-text", "second"] as const];
    const binary = [0, 1, 2, 300].map(
      (length) => ["x-bytes-bin", pattern(length).toString("base64")] as const,
    );
    const { end } = await caller.unary(pattern(1), { metadata: [...texts, ...binary] });
    const trailers = end.type === "status" ? end.trailers : [];
    const valuesOf = (wanted: string) =>
      trailers.filter(([name]) => name === wanted).map(([, value]) => value);
    expect(valuesOf("x-text").join(", ")).toBe("first, second"); // Node joins those of one name
    expect(valuesOf("x-bytes-bin").join(", ")).toBe(binary.map(([, value]) => value).join(", "));
  });

  test.each(["/interop.Test/Unknown", "/interop.Unknown/Unary"])(
    "%s is not implemented",
    async (path) => {
      const caller = await calling();
      const end = { type: "status", code: Status.UNIMPLEMENTED };
      expect((await caller.unary(pattern(LARGE.request), { path })).end).toMatchObject(end);
      expect(await caller.open({ path }).ended).toMatchObject(end);
    },
  );

  test.each(["after it began", "after the first response"])(
    "a call that is cancelled %s is cancelled for its method",
    async (when) => {
      const opened = Promise.withResolvers<void>();
      const cancelled = Promise.withResolvers<void>();
      const caller = await calling({
        stream: (call) => {
          call.on("data", (message) => call.write(message));
          call.on("cancelled", cancelled.resolve);
          opened.resolve();
        },
      });
      const call = caller.open();
      await opened.promise;
      if (when !== "after it began") {
        call.stream.send(pattern(10));
        expect(await call.next()).toEqual(pattern(10));
      }
      call.stream.cancel();
      await cancelled.promise;
      expect((await caller.unary(pattern(1))).end).toMatchObject(isOk);
    },
  );

  test("a unary call that is given up is cancelled for its method, and never answered", async () => {
    const begun = Promise.withResolvers<void>();
    const cancelled = Promise.withResolvers<void>();
    let isFirst = true;
    const caller = await calling({
      unary: (call, done) => {
        if (!isFirst) return done(null, call.request);
        isFirst = false;
        begun.resolve();
        call.on("cancelled", () => {
          done(null, call.request);
          cancelled.resolve();
        });
      },
    });
    let answers = 0;
    const cancel = caller.socket.call(caller.head(), pattern(1), () => answers++);
    await begun.promise;
    cancel();
    await cancelled.promise;
    expect((await caller.unary(pattern(1))).end).toMatchObject(isOk);
    expect(answers).toBe(0);
  });

  test("a server that is shut down ends the connection behind its last answer", async () => {
    const begun = Promise.withResolvers<sendUnaryData<Buffer>>();
    const server = new Server();
    server.addService(SERVICE, {
      unary: (_: unknown, done: sendUnaryData<Buffer>) => begun.resolve(done),
      stream: () => undefined,
    });
    const port = await new Promise<number>((resolve) => {
      server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (_, bound) =>
        resolve(bound),
      );
    });
    const caller = await connected(port);
    const answer = caller.unary(pattern(1));
    const done = await begun.promise;
    const isDown = new Promise((resolve) => server.tryShutdown(resolve));
    expect(await caller.gone).toContain("NO_ERROR");
    done(null, pattern(2));
    expect(await answer).toMatchObject({ end: isOk, message: pattern(2) });
    await Promise.all([caller.closed, isDown]);
  });
});

describe("streams", () => {
  test("can be empty", async () => {
    const call = (await calling()).open();
    call.stream.halfClose();
    expect(await call.ended).toMatchObject(isOk);
    expect(call.messages).toEqual([]);
  });

  test("carry alternating messages", async () => {
    const requests: number[] = [];
    const caller = await calling({
      stream: (call) => {
        call.on("data", ({ length }) => {
          requests.push(length);
          call.write(pattern(TURNS[requests.length - 1]?.response ?? 0));
        });
        call.on("end", () => call.end());
      },
    });
    const call = caller.open();
    for (const { request, response } of TURNS) {
      call.stream.send(pattern(request));
      expect(marks([await call.next()])).toEqual(marks([pattern(response)]));
    }
    call.stream.halfClose();
    expect(await call.ended).toMatchObject(isOk);
    expect(requests).toEqual(TURNS.map(({ request }) => request));
  });

  test("carry 1,000 messages each way concurrently, and more after the client half-closes", async () => {
    const got: Buffer[] = [];
    const caller = await calling({
      stream: (call) => {
        for (let at = 0; at < 1_000; at++) call.write(pattern(at, at));
        call.on("data", (message) => got.push(message));
        call.on("end", () => {
          for (let at = 1_000; at < 1_010; at++) call.write(pattern(at, at));
          call.end();
        });
      },
    });
    const call = caller.open();
    for (let at = 0; at < 1_000; at++) call.stream.send(pattern(at, -at));
    call.stream.halfClose();
    expect(await call.ended).toMatchObject(isOk);
    expect(marks(call.messages)).toEqual(
      marks(Array.from({ length: 1_010 }, (_, at) => pattern(at, at))),
    );
    expect(marks(got)).toEqual(marks(Array.from({ length: 1_000 }, (_, at) => pattern(at, -at))));
  });

  test("carry messages that are larger than the windows", async () => {
    const call = (await calling()).open();
    const sent = [1, 2].map((seed) => pattern(MESSAGE_MAX - seed, seed));
    for (const message of sent) call.stream.send(message);
    call.stream.halfClose();
    expect(await call.ended).toMatchObject(isOk);
    expect(marks(call.messages)).toEqual(marks(sent));
  });

  test("a method that does not read holds our client back, and gets everything once it does", async () => {
    const count = 400;
    const bytes = 8 * 1024;
    const begun = Promise.withResolvers<Duplex>();
    const caller = await calling({ stream: begun.resolve });
    await caller.unary(pattern(1)); // now the call begins immediately
    let sent = 0;
    const produce = (): void => {
      while (sent < count) if (!call.stream.send(pattern(bytes, sent++))) return;
      call.stream.halfClose();
    };
    const call = caller.open({ onSent: produce });
    produce();
    const method = await begun.promise;
    expect(
      await waitForStall(
        () => sent,
        () => caller.unary(pattern(1)),
      ),
    ).toBeLessThan(30);
    const got: Buffer[] = [];
    method.on("data", (message) => got.push(message));
    method.on("end", () => method.end());
    expect(await call.ended).toMatchObject(isOk);
    expect(marks(got)).toEqual(marks(Array.from({ length: count }, (_, at) => pattern(bytes, at))));
  });

  test("a client that pauses is sent one window, and gets everything once it continues", async () => {
    const count = 200;
    const caller = await calling({
      stream: (call) => {
        for (let at = 0; at < count; at++) call.write(pattern(CHUNK, at));
        call.end();
      },
    });
    const call = caller.open();
    call.stream.pause();
    const { messages } = call;
    expect(
      await waitForStall(
        () => messages.length,
        () => caller.unary(pattern(1)),
      ),
    ).toBeLessThanOrEqual((1024 * 1024) / CHUNK);
    call.stream.resume();
    expect(await call.ended).toMatchObject(isOk);
    expect(marks(messages)).toEqual(
      marks(Array.from({ length: count }, (_, at) => pattern(CHUNK, at))),
    );
  });

  test("the connection survives methods that repeatedly end while our client is still sending", async () => {
    const error = { code: status.ABORTED, details: "enough" };
    const caller = await calling({
      stream: (call) => call.once("data", () => call.emit("error", error)),
    });
    for (let at = 0; at < 50; at++) {
      const call = caller.open();
      for (let message = 0; message < 10; message++) call.stream.send(pattern(CHUNK));
      expect(await call.ended).toMatchObject({ type: "status", ...error });
    }
    const { message = pattern(0) } = await caller.unary(pattern(LARGE.request));
    expect(marks([message])).toEqual(marks([pattern(LARGE.request)]));
  });
});
