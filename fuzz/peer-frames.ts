/**
 * Fuzzes the frames on the peer port, and the payloads that they carry before a peer is admitted.
 * Each frame must be rejected, or survive a round trip.
 */
import { isDeepStrictEqual } from "node:util";
import type { Configuration } from "../src/paxos/core/model/configuration.ts";
import { charterCodec, membersOf } from "../src/paxos/forming/charter.ts";
import { formingCodec } from "../src/paxos/forming/messages.ts";
import { answerCodec, questionCodec } from "../src/paxos/joining/messages.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
  PEER_PROTOCOL_VERSION as version,
} from "../src/paxos/transport/frames.ts";
import type { PeerIdentity } from "../src/paxos/transport/transport.ts";
import { fromHex, toHex } from "../test/support/decoding.ts";
import { checkPaxosDecoder } from "../test/support/paxos/paxos-values.ts";
import { main } from "./harness.ts";

const identity = {
  node: 2,
  storageId: "d2".repeat(16),
  boot: 7,
  nonce: 99,
  clusterId: "c1".repeat(16),
  channels: ["oracle", "ledger"],
  formats: [1, 2, 3],
  address: "10.0.0.2:7000",
} as unknown as PeerIdentity;
const parts = [new Uint8Array([1, 2, 3]), new Uint8Array(), new Uint8Array(200)];
const { node, storageId } = identity;
const address = "10.0.0.2:7000";
const charter = { clusterId: "c1".repeat(16), founders: [{ id: node, storageId, address }] };
const configuration = {
  version: 1,
  slot: 0,
  members: membersOf(charter),
  nextNodeId: 3,
} as Configuration;

await main({
  name: "peer-frames",
  corpus: [
    encodeRequest({ type: "hello", version, identity, toNode: 1, lane: "bulk" }),
    encodeRequest({ type: "messages", parts, unfinished: false, checksums: [1, 2, 3] }),
    encodeRequest({ type: "messages", parts, unfinished: true, checksums: [1, 2] }),
    encodeRequest({ type: "forming", bytes: new Uint8Array([0x91, 1]) }),
    encodeRequest({ type: "question", bytes: new Uint8Array([0x92, 1, 0xc0]) }),
    encodeRequest({ type: "bye" }),
    encodeResponse({ type: "welcome", version, identity }),
    encodeResponse({ type: "refusal", fault: "wrong-cluster", detail: "another cluster" }),
    encodeResponse({ type: "heard", frames: 2 ** 40 }),
    encodeResponse({ type: "answer", bytes: new Uint8Array([0x90]) }),
    encodeResponse({ type: "bye" }),
    charterCodec.encode(charter),
    formingCodec.encode({ type: "form-hello", list: [{ id: node, address }], heard: storageId }),
    formingCodec.encode({ type: "formed", charter, configuration }),
    questionCodec.encode({ type: "join", node, storageId, address, channels: ["a"], formats: [1] }),
    questionCodec.encode({ type: "change", change: { type: "set-address", id: node, address } }),
    answerCodec.encode({ type: "joined", node, charter, configuration }),
    answerCodec.encode({ type: "refused", kind: "later", detail: "no leader" }),
  ],
  words: [
    "12",
    "0a00",
    "1001",
    "1a04",
    "ffffffffffffffffff01",
    "92",
    "c4",
    "c0",
    "cb7ff8000000000000",
  ].map(fromHex),
  run: (bytes) => {
    const request = decodeRequest(bytes);
    if (request !== undefined && !isSame(decodeRequest(encodeRequest(request)), request)) {
      throw new Error(`a ${request.type} request does not encode and decode to itself`);
    }
    const response = decodeResponse(bytes);
    if (response !== undefined && !isSame(decodeResponse(encodeResponse(response)), response)) {
      throw new Error(`a ${response.type} response does not encode and decode to itself`);
    }
    checkPaxosDecoder(formingCodec, bytes);
    checkPaxosDecoder(charterCodec, bytes);
    checkPaxosDecoder(questionCodec, bytes);
    checkPaxosDecoder(answerCodec, bytes);
  },
});

/** Compares deeply, treating a Buffer and a Uint8Array with the same bytes as equal. */
function isSame(a: unknown, b: unknown): boolean {
  return isDeepStrictEqual(plain(a), plain(b));
}

function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, plain(each)]));
}
