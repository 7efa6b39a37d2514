/**
 * A client and a server connected in memory. Bytes are split and delayed, calls are cancelled, and
 * the server may stop at any moment.
 */
import * as fc from "fast-check";
import { invariant } from "../../../../src/lib/base/invariant.ts";
import type { CallEnd } from "../../../../src/lib/grpc/core/client-call.ts";
import { ClientConnection } from "../../../../src/lib/grpc/core/client-connection.ts";
import type { ClientStream } from "../../../../src/lib/grpc/core/client-stream.ts";
import { ReceiveBudget } from "../../../../src/lib/grpc/core/message-reader.ts";
import { ServerConnection } from "../../../../src/lib/grpc/core/server-connection.ts";
import type { Method, ServerStream, UnaryCall } from "../../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { ErrorCode } from "../../../../src/lib/http2/codes.ts";
import { property } from "../../../support/property.ts";
import { headOf } from "../../../support/wire/grpc-wire.ts";
import { concatenate } from "../../../support/wire/http2-wire.ts";

/** Builds a message that identifies its call: a 4-byte number, then bytes derived from it. */
function messageOf(number: number, length: number): Uint8Array {
  const message = new Uint8Array(4 + length).fill(number * 7);
  new DataView(message.buffer).setUint32(0, number);
  return message;
}

const numberOf = (message: Uint8Array): number =>
  new DataView(message.buffer, message.byteOffset).getUint32(0);

function isMessage(message: Uint8Array | undefined, number: number, length: number): boolean {
  return message !== undefined && Buffer.compare(message, messageOf(number, length)) === 0;
}

/** One call as its caller knows it. */
interface Call {
  readonly number: number;
  readonly length: number;
  cancel: () => void;
  isCancelled: boolean;
  ends: number;
  end: CallEnd | undefined;
}

interface Chat extends Call {
  readonly stream: ClientStream;
  /** The lengths of the sent messages. `returned` counts those that the server has echoed. */
  readonly sent: number[];
  returned: number;
}

class World {
  readonly #calls: Call[] = [];
  readonly #chats: Chat[] = [];
  /** The numbers of the calls that have reached a method handler. */
  readonly #seen = new Set<number>();
  readonly #unsettled: { readonly request: Uint8Array; readonly call: UnaryCall }[] = [];
  readonly #serverStreams: ServerStream[] = [];
  readonly #budget = new ReceiveBudget(64 * 1024 * 1024);
  readonly #client: ClientConnection;
  readonly #server: ServerConnection;
  #toServer: Uint8Array = new Uint8Array(0);
  #toClient: Uint8Array = new Uint8Array(0);
  #isGoing = false;
  #hasFailed = false;

  constructor(callsMax: number) {
    const methods: readonly Method[] = [
      {
        path: "/t.T/Unary",
        handle: (request, call) => {
          this.#see(numberOf(request));
          if (numberOf(request) % 2 === 0) call.reply(request);
          else this.#unsettled.push({ request: request.slice(), call });
        },
      },
      { path: "/t.T/Chat", open: (stream) => this.#open(stream) },
    ];
    this.#server = new ServerConnection({
      methods: new Map(methods.map((method) => [method.path, method])),
      callsMax,
      messageMax: 4 * 1024 * 1024,
      budget: this.#budget,
      onOutput: () => undefined,
    });
    this.#client = new ClientConnection({
      messageMax: 4 * 1024 * 1024,
      onOutput: () => undefined,
      onReady: () => undefined,
      onGoaway: () => {
        this.#isGoing = true;
      },
      onProof: () => undefined,
    });
  }

  call(length: number): void {
    if (this.#isGoing) return;
    const call: Call = {
      number: this.#number(),
      length,
      cancel: () => undefined,
      isCancelled: false,
      ends: 0,
      end: undefined,
    };
    this.#calls.push(call);
    call.cancel = this.#client.call(
      headOf("/t.T/Unary"),
      messageOf(call.number, length),
      (end, message) => {
        call.ends += 1;
        call.end = end;
        invariant(
          end.type === "lost" || isMessage(message, call.number, length),
          "a call gets its own answer",
        );
      },
    );
  }

  chat(): void {
    if (this.#isGoing) return;
    const number = this.#number();
    const stream = this.#client.stream(headOf("/t.T/Chat", [["number", String(number)]]), {
      onMessage: (message) => {
        invariant(
          isMessage(message, chat.number, chat.sent[chat.returned] ?? -1),
          "what was said comes back in its order",
        );
        chat.returned += 1;
      },
      onSent: () => undefined,
      onEnd: (end) => {
        chat.ends += 1;
        chat.end = end;
      },
    });
    const chat: Chat = {
      number,
      length: 0,
      stream,
      sent: [],
      returned: 0,
      cancel: () => stream.cancel(),
      isCancelled: false,
      ends: 0,
      end: undefined,
    };
    this.#chats.push(chat);
  }

  say(place: number, lengths: readonly number[]): void {
    const chat = this.#chats[place % Math.max(1, this.#chats.length)];
    if (chat === undefined || chat.end !== undefined || chat.isCancelled) return;
    for (const length of lengths) {
      chat.sent.push(length);
      chat.stream.send(messageOf(chat.number, length));
    }
  }

  halfClose(place: number): void {
    const chat = this.#chats[place % Math.max(1, this.#chats.length)];
    if (chat === undefined) return;
    chat.stream.halfClose();
    // No further messages are sent on this stream.
    this.#chats.splice(this.#chats.indexOf(chat), 1);
    this.#calls.push(chat);
  }

  pause(place: number, isClient: boolean, isPaused: boolean): void {
    const streams = isClient ? this.#chats.map(({ stream }) => stream) : this.#serverStreams;
    const stream = streams[place % Math.max(1, streams.length)];
    if (isPaused) stream?.pause();
    else stream?.resume();
  }

  cancel(place: number): void {
    const all = [...this.#calls, ...this.#chats];
    const call = all[place % Math.max(1, all.length)];
    if (call === undefined) return;
    call.isCancelled ||= call.ends === 0;
    call.cancel();
  }

  settle(count: number): void {
    for (const { request, call } of this.#unsettled.splice(0, count)) call.reply(request);
  }

  /** The server ends a stream before the client does. */
  hangUp(place: number): void {
    this.#serverStreams[place % Math.max(1, this.#serverStreams.length)]?.end(
      Status.ABORTED,
      "enough",
    );
  }

  drain(): void {
    this.#server.http.drain();
  }

  refuse(): void {
    this.#server.http.refuseStreams();
  }

  /** The server ends the connection. */
  fail(): void {
    this.#hasFailed = true;
    this.#server.http.fail(ErrorCode.INTERNAL_ERROR, "a fault");
  }

  /** Delivers some of the bytes in flight in each direction. Returns whether any were in flight. */
  move(up: number, down: number): boolean {
    this.#toServer = concatenate([this.#toServer, ...this.#client.http.take()]);
    this.#toClient = concatenate([this.#toClient, ...this.#server.http.take()]);
    const isAny = this.#toServer.length + this.#toClient.length > 0;
    this.#server.http.receive(this.#toServer.subarray(0, up));
    this.#client.receive(this.#toClient.subarray(0, down));
    this.#toServer = this.#toServer.slice(up);
    this.#toClient = this.#toClient.slice(down);
    return isAny;
  }

  finish(): void {
    for (const chat of [...this.#chats]) this.halfClose(this.#chats.indexOf(chat));
    for (const call of this.#calls) if ("stream" in call) (call as Chat).stream.resume();
    for (let quiet = 0, turn = 0; quiet < 3; turn++) {
      invariant(turn < 10_000, "it comes to an end");
      for (const stream of this.#serverStreams) stream.resume();
      this.settle(this.#unsettled.length);
      quiet = this.move(1_000_000, 1_000_000) ? 0 : quiet + 1;
    }
    if (this.#hasFailed) this.#client.lose("the server has hung up");
    this.#check();
  }

  #check(): void {
    const { http: client, calls, budget } = this.#client;
    const { http: server } = this.#server;
    const faults = [client.fault, server.fault].filter((fault) => fault !== undefined);
    invariant(this.#hasFailed || faults.length === 0, "two ends of ours understand each other", {
      faults,
    });
    for (const call of this.#calls) {
      const { number, end } = call;
      invariant(
        call.ends === (call.isCancelled ? 0 : 1),
        "a call ends once, unless it is given up",
        { ...call },
      );
      if (end?.type !== "lost") continue;
      // The client does not trust REFUSED_STREAM, because a proxy may send it for a call that has
      // run.
      const isRefused = end.isUnprocessed || end.reason.includes("REFUSED_STREAM");
      invariant(isRefused || this.#hasFailed, "only a connection that ends loses a call", {
        number,
        reason: end.reason,
      });
      invariant(!(isRefused && this.#seen.has(number)), "a refused call never reached a method", {
        number,
      });
    }
    const left = {
      calls,
      client: client.streams.size,
      server: server.streams.size,
      lingering: server.lingering,
      waiting: client.waiting + server.waiting,
    };
    invariant(
      Object.values({ ...left, used: budget.used + this.#budget.used }).every(
        (count) => count === 0,
      ),
      "nothing is left over",
      left,
    );
    server.lose(ErrorCode.CANCEL, "the end");
  }

  #number(): number {
    return this.#calls.length + this.#chats.length;
  }

  #see(number: number): void {
    invariant(!this.#seen.has(number), "a request is seen once", { number });
    this.#seen.add(number);
  }

  #open(stream: ServerStream): ReturnType<Extract<Method, { open: unknown }>["open"]> {
    this.#serverStreams.push(stream);
    this.#see(Number(stream.headers.find(([name]) => name === "number")?.[1]));
    return {
      onMessage: (message) => {
        stream.send(message.slice());
      },
      onSent: () => undefined,
      onHalfClosed: () => stream.end(Status.OK, ""),
      onLost: () => undefined,
    };
  }
}

const place = fc.nat(20);
const length = fc.oneof(
  { weight: 4, arbitrary: fc.nat(300) },
  fc.constantFrom(16_375, 16_384, 70_000),
  {
    weight: 1,
    arbitrary: fc.constant(1_200_000),
  },
);
const octets = fc.oneof(fc.nat(30), fc.nat(3_000), fc.constant(100_000));
const step: fc.Arbitrary<(world: World) => void> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.tuple(octets, octets).map((both) => (world: World) => world.move(...both)),
  },
  { weight: 4, arbitrary: length.map((octets) => (world: World) => world.call(octets)) },
  fc.constant((world: World) => world.chat()),
  {
    weight: 3,
    arbitrary: fc
      .tuple(place, fc.array(length, { maxLength: 4 }))
      .map((said) => (world: World) => world.say(...said)),
  },
  place.map((which) => (world: World) => world.halfClose(which)),
  fc
    .tuple(place, fc.boolean(), fc.boolean())
    .map((which) => (world: World) => world.pause(...which)),
  { weight: 2, arbitrary: place.map((which) => (world: World) => world.cancel(which)) },
  place.map((count) => (world: World) => world.settle(count)),
  place.map((which) => (world: World) => world.hangUp(which)),
);
const ending = fc.constantFrom(
  (world: World) => world.fail(),
  (world: World) => world.drain(),
  (world: World) => world.refuse(),
);

property(
  "every call ends once, with its own answer or an error, and leaks no resources",
  fc.property(
    fc.integer({ min: 1, max: 6 }),
    fc.array(step, { minLength: 5, maxLength: 60 }),
    fc.option(ending),
    fc.nat(60),
    (callsMax, steps, end, at) => {
      const world = new World(callsMax);
      world.move(100_000, 100_000);
      steps.forEach((each, index) => {
        if (index === at) end?.(world);
        each(world);
      });
      world.finish();
    },
  ),
);
