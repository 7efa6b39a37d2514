/**
 * Fuzzes the request decoder of each method. A decoder must never throw. It either rejects a
 * request with a reason, or returns a valid value of its type that survives a round trip.
 */

import { isDeepStrictEqual } from "node:util";
import { applicationRequests } from "../src/app/remote/service.ts";
import { HealthCheckRequest, HealthListRequest } from "../src/lib/gen/grpc/health/v1/health.ts";
import { ServerReflectionRequest } from "../src/lib/gen/grpc/reflection/v1/reflection.ts";
import * as admin from "../src/lib/gen/tsoracle/admin/v1/admin.ts";
import { ApplicationServiceDefinition } from "../src/lib/gen/tsoracle/app/v1/app.ts";
import { NodeServiceDefinition } from "../src/lib/gen/tsoracle/node/v1/node.ts";
import { TsoServiceDefinition } from "../src/lib/gen/tsoracle/v1/tso.ts";
import { methodCodecs } from "../src/lib/grpc/method-codec.ts";
import { adminRequests } from "../src/server/rpc/admin-service.ts";
import { healthRequests } from "../src/server/rpc/health-service.ts";
import { nodeRequests } from "../src/server/rpc/node-service.ts";
import { reflectionRequests } from "../src/server/rpc/reflection-service.ts";
import type { ReadRequest } from "../src/server/rpc/request.ts";
import { tsoRequests } from "../src/server/rpc/tso-service.ts";
import { encodeRequest, field, join } from "../test/support/wire/raw-client.ts";
import { main } from "./harness.ts";

const U64_MAX = 2n ** 64n - 1n;
/** A method with the decoder and the encoder of its requests. */
interface Method {
  readonly name: string;
  readonly read: ReadRequest<unknown>;
  readonly write: (request: never) => Uint8Array;
}

const definitions = {
  ...methodCodecs(TsoServiceDefinition),
  ...methodCodecs(NodeServiceDefinition),
  ...methodCodecs(ApplicationServiceDefinition),
};
/** The requests of the services that have no generated definition, by method. */
const messages: Record<string, { encode(request: never): { finish(): Uint8Array } }> = {
  Check: HealthCheckRequest,
  List: HealthListRequest,
  Watch: HealthCheckRequest,
  ServerReflectionInfo: ServerReflectionRequest,
  ...Object.fromEntries(
    Object.keys(adminRequests).map((name) => [name, Reflect.get(admin, `${name}Request`)]),
  ),
};
const methods: readonly Method[] = Object.entries({
  ...tsoRequests,
  ...nodeRequests,
  ...adminRequests,
  ...applicationRequests,
  ...healthRequests,
  ...reflectionRequests,
}).map(([name, read]) => {
  const message = messages[name];
  if (message) return { name, read, write: (request: never) => message.encode(request).finish() };
  const definition = Object.values(definitions).find(({ path }) => path.endsWith(`/${name}`));
  if (definition === undefined) throw new Error(`there is no method ${name}`);
  return { name, read, write: definition.encodeRequest };
});
if (methods.length < 30) throw new Error(`only ${methods.length} methods were found`);
/** The number of the field that holds nested messages, by method. */
const NESTED: Readonly<Record<string, number>> = {
  GetSeqBatch: 1,
  ClaimSeq: 1,
  CallInSession: 3,
  ServerReflectionInfo: 5,
};

const bytesOf = (...hex: readonly string[]): readonly Uint8Array[] =>
  hex.map((digits) => new Uint8Array(Buffer.from(digits, "hex")));

await main({
  name: "requests",
  corpus: [
    new Uint8Array(),
    encodeRequest("GetTs", { count: 262_144 }),
    encodeRequest("GetSeq", { key: "key é \u{1f600}", count: 65_536 }),
    encodeRequest("GetSeqBatch", {
      entries: ["a", "b", "é"].map((key, index) => ({ key, count: index + 1 })),
    }),
    encodeRequest("AcquireLease", {
      holder: new Uint8Array([0, 1, 255]),
      holder_epoch: U64_MAX,
      ttl_ms: 300_000n,
    }),
    encodeRequest("RenewLease", { lease_id: 2n ** 46n - 1n }),
    encodeRequest("InitSeq", { key: "key", first: U64_MAX }),
    encodeRequest("AcquireExclusiveLease", { holder: Buffer.from("a"), ttl_ms: 1, wait_ms: 1 }),
    encodeRequest("CreateSeq", { key: "key", first: 1n }),
    encodeRequest("ListLeases", { page_size: 1, page_token: "1798000000000" }),
    encodeRequest("ListSeqs", { page_size: 1_000, page_token: "key" }),
    encodeRequest("CopyState", { copy: U64_MAX, part: 3 }),
    // ClaimSeq: a dated claim, and a session request
    field(1, join(field(1, join(field(1, "key"), field(2, 3))), field(2, "order é"), field(3, 1))),
    field(
      1,
      join(field(1, join(field(1, "key"), field(2, 1))), field(4, join(field(1, 7), field(2, 1)))),
    ),
    join(field(1, U64_MAX), field(2, "10.0.0.4:51001"), field(3, "é:1")), // AddLearner
    field(1, "tsoracle.v1.TsoService"), // Check, Watch
    join(field(1, "host"), field(4, "tsoracle.v1.TsoService")), // ServerReflectionInfo
    field(5, join(field(1, "tsoracle.v1.GetTsRequest"), field(2, 100))),
    field(7, ""),
    join(field(2, "#a/1"), field(3, join(field(1, 1), field(2, "issue"), field(4, "vat")))), // CallInSession
    join(
      encodeRequest("GetSeq", { key: "key", count: 1 }),
      field(15, "of a later version"),
      field(16, U64_MAX),
    ),
  ],
  words: [
    // Invalid UTF-8: a wrong first byte, a lone continuation, too short, overlong, surrogates,
    // beyond the last code point.
    ...bytesOf("ff", "80", "e282", "c080", "eda080", "edb080", "f4908080", "f888808080"),
    // Numbers of ten bytes and more, the field number 0, groups, wire types that do not exist.
    ...bytesOf(
      "ffffffffffffffffff01",
      "ffffffffffffffffffff01",
      "8080808010",
      "00",
      "02",
      "0b",
      "0c",
      "0e",
      "0f",
      "1b",
      "1c",
    ),
    // Nested messages whose fields extend past their end, into bytes that are also valid.
    ...bytesOf("0a040a016b101000", "0a020a01"),
    // Repeated keys, and lengths beyond the end.
    ...bytesOf("0a00", "0a0161", "0affffffff0f", "0a80808080f0ffffffff01"),
  ],
  run: (bytes) => {
    for (const method of methods) readWith(method, Buffer.from(bytes));
  },
});

function readWith({ name, read, write }: Method, bytes: Buffer): void {
  const received = read(bytes);
  if (received.type === "malformed") {
    if (typeof received.reason !== "string" || received.reason === "") {
      throw new Error(`${name}: refused without a reason`);
    }
    return;
  }
  if (!hasValidLengths(bytes, NESTED[name] ?? 0)) {
    throw new Error(`${name}: accepted bytes that are not a message`);
  }
  checkValue(name, received.request, bytes);
  const again = read(write(received.request as never));
  if (!isDeepStrictEqual(again, received)) {
    throw new Error(`${name}: the request does not encode and decode to itself`);
  }
}

/**
 * Whether every field ends within its message, including the messages in the field `nested`.
 * Varints may have any length.
 */
function hasValidLengths(bytes: Buffer, nested: number): boolean {
  let at = 0;
  const number = (): bigint => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = bytes[at++] ?? 256;
      if (byte === 256) return -1n; // beyond the end
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
  };
  const groups: bigint[] = [];
  while (at < bytes.length) {
    const tag = number();
    const field = tag >> 3n;
    if (tag < 0n || tag > 0xffff_ffffn || field === 0n) return false;
    const type = Number(tag & 7n);
    if (type === 3) {
      groups.push(field);
    } else if (type === 4) {
      if (groups.pop() !== field) return false;
    } else if (type === 0) {
      if (number() < 0n) return false;
    } else if (type === 2) {
      const length = number();
      if (length < 0n || length > bytes.length - at) return false;
      const inner = bytes.subarray(at, at + Number(length));
      if (groups.length === 0 && Number(field) === nested && !hasValidLengths(inner, 0)) {
        return false;
      }
      at += inner.length;
    } else if (type === 1 || type === 5) {
      at += type === 1 ? 8 : 4;
    } else {
      return false;
    }
  }
  return at === bytes.length && groups.length === 0;
}

/**
 * Allows booleans, unsigned 32-bit and 64-bit numbers, strings and bytes that occur in the input,
 * and arrays and objects of these.
 */
function checkValue(path: string, value: unknown, input: Buffer): void {
  if (value === undefined) return; // an optional field
  if (typeof value === "boolean") return;
  if (path.endsWith(".extensionNumber")) {
    check(path, value === Number(value) >> 0);
  } else if (typeof value === "number") {
    check(path, Number.isInteger(value) && value >= 0 && value <= 0xffff_ffff);
  } else if (typeof value === "bigint") {
    check(path, value >= 0n && value <= U64_MAX);
  }
  // A decoder that replaces invalid UTF-8 with U+FFFD would return a string that was never sent.
  else if (typeof value === "string") {
    check(path, input.includes(value) && value.isWellFormed());
  } else if (value instanceof Uint8Array) {
    check(path, input.includes(Buffer.from(value)));
  } else {
    check(path, typeof value === "object" && value !== null);
    for (const [name, part] of Object.entries(value as object)) {
      checkValue(`${path}.${name}`, part, input);
    }
  }
}

function check(path: string, holds: boolean): void {
  if (!holds) throw new Error(`${path} differs from the bytes that were sent`);
}
