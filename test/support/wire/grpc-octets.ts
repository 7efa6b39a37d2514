/** Feeds arbitrary bytes to the gRPC client and server, and checks their behaviour and clean-up. */
import { isDeepStrictEqual } from "node:util";
import { invariant } from "../../../src/lib/base/invariant.ts";
import { ClientConnection } from "../../../src/lib/grpc/core/client-connection.ts";
import { ReceiveBudget } from "../../../src/lib/grpc/core/message-reader.ts";
import { ServerConnection } from "../../../src/lib/grpc/core/server-connection.ts";
import type { Method, UnaryCall } from "../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { ErrorCode, PREFACE, uint32 } from "../../../src/lib/http2/codes.ts";
import { toHex } from "../decoding.ts";
import { headOf } from "./grpc-wire.ts";
import { concatenate, framesIn } from "./http2-wire.ts";

/** The maximum size of a message, in bytes. */
const MESSAGE_MAX = 4_096;

interface End {
  readonly http: {
    receive(octets: Uint8Array): void;
    take(): readonly Uint8Array[];
    readonly fault: unknown;
  };
  /** The events that were reported to the layer above. */
  readonly log: readonly string[];
  /** Closes the connection, and throws if it has leaked anything. */
  finish(): void;
}

export function createServerEnd(): End {
  const log: string[] = [];
  const budget = new ReceiveBudget(65_536);
  const unsettled: UnaryCall[] = [];
  const methods: readonly Method[] = [
    {
      path: "/t.T/Echo",
      handle: (request, call) => {
        log.push(`echo ${toHex(request)}`);
        call.reply(request);
      },
    },
    {
      path: "/t.T/Later",
      handle: (request, call) => {
        log.push(`later ${toHex(request)}`);
        unsettled.push(call);
      },
    },
    {
      path: "/t.T/Chat",
      open: (stream) => {
        log.push("opened");
        return {
          onMessage: (message) => {
            log.push(`message ${toHex(message)}`);
            stream.send(message.slice());
          },
          onSent: () => undefined,
          onHalfClosed: () => {
            log.push("half-closed");
            stream.end(Status.OK, "");
          },
          onLost: (reason) => log.push(`lost: ${reason}`),
        };
      },
    },
  ];
  const connection = new ServerConnection({
    methods: new Map(methods.map((method) => [method.path, method])),
    callsMax: 100,
    messageMax: MESSAGE_MAX,
    budget,
    onOutput: () => undefined,
  });
  const { http } = connection;
  return {
    http,
    log,
    finish: () => {
      invariant(http.streams.size <= 100, "no more streams are open than allowed");
      for (let second = 0; second < 35; second++) connection.tick();
      http.lose(ErrorCode.CANCEL, "gone");
      for (const call of unsettled) call.reply(new Uint8Array(1));
      invariant(
        http.streams.size === 0 && http.lingering === 0 && http.waiting === 0 && budget.used === 0,
        "nothing is left over",
        {
          streams: http.streams.size,
          lingering: http.lingering,
          waiting: http.waiting,
          used: budget.used,
        },
      );
    },
  };
}

/** Creates a client with five calls in flight: three unary and two streaming. */
export function createClientEnd(): End {
  const log: string[] = [];
  const ends = new Map<string, number>();
  const end = (name: string, what: string): void => {
    log.push(`${name} ${what}`);
    ends.set(name, (ends.get(name) ?? 0) + 1);
  };
  let calls = 0;
  const connection = new ClientConnection({
    messageMax: MESSAGE_MAX,
    onOutput: () => undefined,
    onReady: () => {
      if (calls > 0) return;
      for (; calls < 3; calls++) {
        const name = `call ${calls}`;
        connection.call(headOf("/t.T/Echo"), Uint8Array.of(calls), (result, message) =>
          end(name, `${JSON.stringify(result)} ${toHex(message ?? new Uint8Array())}`),
        );
      }
      for (; calls < 5; calls++) {
        const name = `stream ${calls}`;
        const stream = connection.stream(headOf("/t.T/Chat"), {
          onMessage: (message) => log.push(`${name} ${toHex(message)}`),
          onSent: () => undefined,
          onEnd: (result) => end(name, JSON.stringify(result)),
        });
        stream.send(Uint8Array.of(calls, calls));
        if (calls === 3) stream.halfClose();
      }
    },
    onGoaway: () => undefined,
    onProof: () => undefined,
  });
  const { http, budget } = connection;
  return {
    http: {
      receive: (octets) => connection.receive(octets),
      take: () => http.take(),
      fault: undefined,
    },
    log,
    finish: () => {
      connection.lose("gone");
      invariant(
        http.streams.size === 0 &&
          connection.calls === 0 &&
          http.waiting === 0 &&
          budget.used === 0,
        "nothing is left over",
      );
      invariant(
        ends.size === calls && [...ends.values()].every((count) => count === 1),
        "every call ends once",
        { ends: [...ends], calls },
      );
    },
  };
}

/**
 * Throws if `octets` cause an internal error, or if the result differs when they arrive one by one.
 */
export function checkOctets(
  create: () => End,
  octets: Uint8Array,
  cuts: readonly number[] = [],
): void {
  const runs = [framesOf(octets), Array.from(octets, (octet) => Uint8Array.of(octet))].map(
    (pieces) => run(create(), pieces),
  );
  invariant(isDeepStrictEqual(runs[0], runs[1]), "octets one by one mean what whole frames mean", {
    runs,
  });
  // Frames in one chunk are answered together, which can split and order the responses differently,
  // so these results are not compared.
  for (const pieces of [[octets], cutAt(octets, cuts)]) run(create(), pieces);
}

function run(
  end: End,
  pieces: readonly Uint8Array[],
): { readonly log: readonly string[]; readonly output: string } {
  for (const piece of pieces) end.http.receive(piece.slice());
  const output = concatenate(end.http.take());
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  invariant(output.length < 10_000 + 500 * length, "there are not many more octets out than in", {
    length,
    output: output.length,
  });
  framesIn(
    output[0] === PREFACE[0] && output[1] === PREFACE[1] ? output.subarray(PREFACE.length) : output,
  );
  const log = [...end.log];
  end.finish();
  return { log, output: toHex(output) };
}

export function cutAt(octets: Uint8Array, cuts: readonly number[]): readonly Uint8Array[] {
  const places = [
    0,
    ...[...cuts].map((cut) => cut % (octets.length + 1)).sort((a, b) => a - b),
    octets.length,
  ];
  return places.slice(1).map((to, index) => octets.subarray(places[index], to));
}

/** Splits `octets` at the frame boundaries. The last chunk may be an incomplete frame. */
function framesOf(octets: Uint8Array): readonly Uint8Array[] {
  const pieces: Uint8Array[] = [];
  let at = octets[0] === PREFACE[0] ? Math.min(PREFACE.length, octets.length) : 0;
  pieces.push(octets.subarray(0, at));
  while (at + 9 <= octets.length) {
    const end = Math.min(at + 9 + (uint32(octets, at) >>> 8), octets.length);
    pieces.push(octets.subarray(at, end));
    at = end;
  }
  pieces.push(octets.subarray(at));
  return pieces;
}

/** Returns the bytes that the client and the server send in a successful exchange. */
export function realTraffic(): {
  readonly fromClient: Uint8Array;
  readonly fromServer: Uint8Array;
} {
  const client = createClientEnd();
  const server = createServerEnd();
  const fromClient: Uint8Array[] = [];
  const fromServer: Uint8Array[] = [];
  for (let turn = 0; turn < 4; turn++) {
    const said = concatenate(client.http.take());
    fromClient.push(said);
    server.http.receive(said);
    const answered = concatenate(server.http.take());
    fromServer.push(answered);
    client.http.receive(answered);
  }
  return { fromClient: concatenate(fromClient), fromServer: concatenate(fromServer) };
}
