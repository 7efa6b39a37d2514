/**
 * Fuzzes what a client parses: the response of each method, a proxy's response and the leader hint.
 * Each input must be reported as malformed, or yield values that the client may return to its
 * caller. Also fuzzes the string that an application stores for a lost request, which must be
 * rejected or survive a round trip.
 */

import {
  readBatch,
  readBlock,
  readBound,
  readLease,
  readTimestamps,
} from "../src/client/answers.ts";
import { codecOf, replyOf } from "../src/client/connection/grpc-transport.ts";
import type { Messages, Method } from "../src/client/connection/transport.ts";
import { readLostRequest, textOf } from "../src/client/sequences/lost-request.ts";
import { readAnswers } from "../src/client/sequences/queue.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { invariant } from "../src/lib/base/invariant.ts";
import { LEADER_HINT_TRAILER } from "../src/lib/base/leader-hint.ts";
import { decodeDetails, encodeDetails, Status } from "../src/lib/grpc/core/status.ts";
import { readConnectAnswer } from "../src/lib/net/dial.ts";
import { PHYSICAL_MS_MAX } from "../src/oracle/rules/timestamp.ts";
import { fromHex } from "../test/support/decoding.ts";
import { field, join } from "../test/support/wire/raw-client.ts";
import { main } from "./harness.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const BLOCKS = [
  { key: "a", count: 1 },
  { key: "é", count: 2 },
] as const;
const [BLOCK] = BLOCKS;
const U64_MAX = 2n ** 64n - 1n;

/** Each reader returns the value in a method's response, or the reason why it is malformed. */
const READERS: {
  readonly [M in Method]?: (answer: Messages[M]["response"]) => { readonly type: string };
} = {
  getTs: (answer) => readTimestamps(answer, 3),
  getSeq: (answer) => readBlock(BLOCK, answer),
  getSeqBatch: (answer) => readBatch(BLOCKS, answer),
  claimSeq: (answer) => readAnswers([{ request: { blocks: [...BLOCKS] } }], answer, true),
  acquireLease: (answer) => readLease(answer.leaseId, answer),
  acquireExclusiveLease: ({ lease, epoch }) =>
    lease === undefined ? { type: "malformed" } : readLease(lease.id, { ...lease, epoch }),
  renewLease: (answer) => readLease(1n, answer),
  getSafeFrontier: ({ frontierPhysicalMs, epochHi, epochLo }) =>
    readBound(frontierPhysicalMs, epochHi, epochLo),
};

const epoch = join(field(1, 1), field(2, U64_MAX));
const grant = (key: string, count: number): Uint8Array =>
  join(field(1, key), field(2, U64_MAX), field(3, count));

await main({
  name: "answers",
  corpus: [
    join(field(1, PHYSICAL_MS_MAX), field(2, 5), field(3, 3), field(4, 1), field(5, 2)), // getTs
    join(grant("a", 1), field(4, epoch)), // getSeq
    join(field(1, grant("a", 1)), field(1, grant("é", 2)), field(2, epoch)), // getSeqBatch
    join(field(1, field(1, fromHex("0102"))), field(2, epoch)), // claimSeq
    join(field(1, join(field(3, join(field(1, 5), field(2, "no such session"))))), field(2, epoch)),
    join(field(1, 7), field(2, PHYSICAL_MS_MAX), field(3, PHYSICAL_MS_MAX), field(4, epoch)),
    join(field(1, join(field(1, 7), field(5, 8), field(6, 9))), field(2, 1), field(3, epoch)),
    join(field(1, "10.0.0.2:50551"), field(2, epoch)), // a leader hint
    ...[
      "HTTP/1.1 200 OK\r\n\r\nPRI",
      "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 403 Forbidden\r\nA: b\r\n\r\n",
      "100%25 of é, %ff%",
      textOf({ session: 7, serial: 8, blocks: BLOCKS }),
      textOf({ session: 7, serial: 8, blocks: [BLOCK], part: { skip: 1, count: 2 } }),
    ].map(utf8),
  ],
  words: [
    ...["ff", "ffffffffffffffffff01", "0a00", "0a0161", "0b", "0c"].map(fromHex),
    ...["\r\n\r\n", "HTTP/1.1 ", "%", "tsoracle-lost:", "="].map(utf8),
  ],
  run: (bytes) => {
    for (const method of Object.keys(READERS) as Method[]) checkAnswer(method, bytes);
    checkProxy(Buffer.from(bytes));
    const text = Buffer.from(bytes).toString("latin1");
    const details = decodeDetails(text);
    invariant(decodeDetails(encodeDetails(details)) === details, "details arrive unchanged");
    checkLostRequest(text);
  },
});

function checkAnswer<M extends Method>(method: M, bytes: Uint8Array): void {
  const trailers = [[LEADER_HINT_TRAILER, Buffer.from(bytes).toString("base64")]] as const;
  const end = { type: "status", code: Status.OK, details: "", trailers } as const;
  const reply = replyOf(end, bytes, codecOf(method).decodeResponse);
  if (reply.type !== "answer") {
    invariant(
      reply.type === "lost" && reply.reason === "decode_error",
      "undecodable bytes are reported",
    );
    return;
  }
  const reading = READERS[method]?.(reply.value);
  if (reading?.type === "value") checkNumbers(reading);
}

/** Checks that a caller receives only unsigned integers: 64 bits wide, or 128 for epochs. */
function checkNumbers(value: unknown): void {
  if (typeof value === "number") {
    invariant(
      Number.isSafeInteger(value) && value >= 0,
      "a number is a non-negative safe integer",
      { value },
    );
  } else if (typeof value === "bigint") {
    invariant(value >= 0n && value < 2n ** 128n, "a bigint fits in 128 unsigned bits", { value });
  } else if (typeof value === "object" && value !== null) {
    for (const part of Object.values(value)) checkNumbers(part);
  }
}

/** Bytes after the proxy's response belong to the tunnel and must not be lost. */
function checkProxy(bytes: Buffer): void {
  const answer = readConnectAnswer(bytes);
  if (answer.type === "open") {
    invariant(
      bytes
        .subarray(0, bytes.length - answer.rest.length)
        .toString("latin1")
        .endsWith("\r\n\r\n"),
      "a tunnel begins after the answer of the proxy",
    );
  } else if (answer.type === "refused") {
    invariant(/^[345]\d\d[\x20-\x7e]*$/.test(answer.status), "a refusal can be printed", answer);
  }
}

function checkLostRequest(text: string): void {
  try {
    const request = readLostRequest(text);
    if (request !== undefined) {
      invariant(textOf(request) === text.trimEnd(), "a lost request survives a round trip");
    }
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_INVALID_ARGUMENT") throw error;
  }
}
