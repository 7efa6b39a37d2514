/** Header blocks between our HPACK and that of Node's `http2`, both ways, over sockets. */
import { once } from "node:events";
import {
  type ClientHttp2Session,
  connect,
  createServer,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import {
  type AddressInfo,
  connect as connectSocket,
  createServer as createSocketServer,
  type Server,
  type Socket,
} from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { HpackDecoder } from "../../../../src/lib/http2/hpack/decoder.ts";
import { encodeFields, TABLE_SIZE_ZERO } from "../../../../src/lib/http2/hpack/encoder.ts";
import type { Field } from "../../../../src/lib/http2/hpack/field.ts";
import { STATIC_TABLE } from "../../../../src/lib/http2/hpack/static-table.ts";

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS = 1;
const SETTINGS = 4;
const END_STREAM = 1;
const END_HEADERS = 4;
const PADDED = 8;
const PRIORITY = 0x20;

interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

test("what Node's client sends is decoded, with every byte that it can send, by the table or without", async () => {
  const decoder = new HpackDecoder({ listMax: 100_000, interpret: ({ fields }) => fields });
  const received: (readonly Field[])[] = [];
  const session = await clientOf((frame, socket) => {
    const block = blockOf(frame);
    received.push(decoder.decode(block, 0, block.length));
    socket.write(
      frameOf(HEADERS, END_HEADERS | END_STREAM, frame.stream, encodeFields([[":status", "200"]])),
    );
  });
  // Letters around a byte make Huffman coding the shorter form, which the client then takes.
  const bytes = Array.from({ length: 256 }, (_, byte) => byte).filter(
    (byte) => !FORBIDDEN.has(byte),
  );
  const requests = Array.from({ length: 60 }, (_, round): OutgoingHttpHeaders => {
    const own = bytes
      .filter((byte) => byte % 20 === round % 20)
      .map((byte) => [`x-${byte}`, `${"a".repeat(30)}${String.fromCharCode(byte)}e`]);
    return {
      ":method": "POST",
      ":path": `/service/Method${round % 7}`,
      "grpc-timeout": `${round % 11}S`,
      ...Object.fromEntries(own),
    };
  });
  for (const headers of requests) await answerTo(session, headers);

  const authority = received[0]?.find(([name]) => name === ":authority")?.[1];
  const expected = requests.map((headers) => ({
    ":scheme": "http",
    ":authority": authority,
    ...headers,
  }));
  expect(received.map((fields) => Object.fromEntries(fields))).toEqual(expected);
  expect(decoder.tableSize).toBeGreaterThan(3_000);
});

test("Node's client reads our responses", async () => {
  const statuses = STATIC_TABLE.filter(([name]) => name === ":status").map(([, status]) => status);
  let answers = 0;
  const session = await clientOf((frame, socket) => {
    const fields: readonly Field[] = [
      [":status", statuses[answers] ?? "201"],
      ["content-type", "application/grpc"],
      ["x-number", `${answers}`.repeat(200)],
    ];
    const start = answers === 0 ? [TABLE_SIZE_ZERO] : [];
    answers += 1;
    socket.write(
      frameOf(
        HEADERS,
        END_HEADERS | END_STREAM,
        frame.stream,
        Uint8Array.from([...start, ...encodeFields(fields)]),
      ),
    );
  });
  for (const [index, status] of [...statuses, "201"].entries()) {
    const answer = await answerTo(session, {});
    expect(answer).toMatchObject({
      ":status": Number(status),
      "content-type": "application/grpc",
      "x-number": `${index}`.repeat(200),
    });
  }
});

test("Node's server reads our requests, with every name of the static table that a request may have", async () => {
  const server = createServer();
  onTestFinished(() => void server.close());
  const port = await portOf(server);
  const names = [...new Set(STATIC_TABLE.map(([name]) => name))].filter(
    (name) => !name.startsWith(":") && !NOT_IN_REQUESTS.has(name),
  );
  const rest = names.map((name): Field => [name, name === "content-length" ? "0" : `of-${name}`]);
  const pseudo = (method: string, path: string, scheme: string): Field[] => [
    [":method", method],
    [":path", path],
    [":scheme", scheme],
    [":authority", "a.example"],
  ];
  const requests = [
    [...pseudo("GET", "/", "http"), ...rest],
    [...pseudo("POST", "/index.html", "https"), ["accept-encoding", "gzip, deflate"] as const],
    [...pseudo("PUT", "/service/Method", "http"), ["x-own", "é".repeat(300)] as const],
  ];
  const received: string[][] = [];
  const done = new Promise<void>((resolve) => {
    server.on(
      "stream",
      (stream: ServerHttp2Stream, _headers: IncomingHttpHeaders, _flags: number, raw: string[]) => {
        received.push(raw);
        stream.respond({}, { endStream: true });
        if (received.length === requests.length) resolve();
      },
    );
  });
  const socket = connectSocket(port, "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  socket.resume();
  socket.write(PREFACE);
  socket.write(frameOf(SETTINGS, 0, 0, new Uint8Array()));
  for (const [index, fields] of requests.entries()) {
    const block = Uint8Array.from([
      ...(index === 0 ? [TABLE_SIZE_ZERO] : []),
      ...encodeFields(fields),
    ]);
    socket.write(frameOf(HEADERS, END_HEADERS | END_STREAM, 2 * index + 1, block));
  }
  await Promise.race([
    done,
    once(socket, "close").then(() => Promise.reject(new Error("the server ended the connection"))),
  ]);
  expect(received).toEqual(requests.map((fields) => fields.flat()));
});

/** What Node's client does not send in a value: the end of a text in C, and what ends a line. */
const FORBIDDEN = new Set([0, 10, 13]);
/** Of HTTP/1 alone. */
const NOT_IN_REQUESTS = new Set(["transfer-encoding"]);

/** Node's client, connected to a server that hands each frame of headers to `onHeaders`. */
async function clientOf(
  onHeaders: (frame: Frame, socket: Socket) => void,
): Promise<ClientHttp2Session> {
  const server = createSocketServer((socket) => {
    let left = Buffer.alloc(0);
    let isStarted = false;
    socket.write(frameOf(SETTINGS, 0, 0, new Uint8Array()));
    socket.on("data", (data: Buffer) => {
      left = Buffer.concat([left, data]);
      if (!isStarted && left.length < PREFACE.length) return;
      if (!isStarted) left = left.subarray(PREFACE.length);
      isStarted = true;
      for (let frame = frameAt(left); frame !== undefined; frame = frameAt(left)) {
        left = left.subarray(9 + frame.payload.length);
        if (frame.type === SETTINGS && frame.flags === 0) {
          socket.write(frameOf(SETTINGS, 1, 0, new Uint8Array()));
        }
        if (frame.type === HEADERS) onHeaders(frame, socket);
      }
    });
  });
  onTestFinished(() => void server.close());
  const session = connect(`http://127.0.0.1:${await portOf(server)}`);
  onTestFinished(() => session.destroy());
  return session;
}

async function portOf(server: Server): Promise<number> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

async function answerTo(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
): Promise<IncomingHttpHeaders> {
  const stream = session.request(headers, { endStream: true });
  const [answer] = await once(stream, "response");
  stream.resume();
  return answer;
}

function frameAt(bytes: Buffer): Frame | undefined {
  if (bytes.length < 9 || bytes.length < 9 + bytes.readUIntBE(0, 3)) return undefined;
  const payload = bytes.subarray(9, 9 + bytes.readUIntBE(0, 3));
  return {
    type: bytes.readUInt8(3),
    flags: bytes.readUInt8(4),
    stream: bytes.readUInt32BE(5),
    payload,
  };
}

/** A frame's header block without what may stand around it. */
function blockOf({ flags, payload }: Frame): Uint8Array {
  expect(flags & END_HEADERS, "the whole block is in one frame").toBe(END_HEADERS);
  const padding = flags & PADDED ? payload.readUInt8(0) : 0;
  return payload.subarray(
    (flags & PADDED ? 1 : 0) + (flags & PRIORITY ? 5 : 0),
    payload.length - padding,
  );
}

function frameOf(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}
