/**
 * The frames of a peer stream, and their encoding (`proto/tsoracle/paxos/v1/peer.proto`). Decoding
 * rejects every frame that the protocol does not allow.
 */

import { lengthOf, type Pieces, PiecesWriter } from "../../lib/base/encoding/pieces.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { invariant } from "../../lib/base/invariant.ts";
import {
  type Claim,
  ConnectRequest,
  ConnectResponse,
  Fault,
  type Hello,
  Lane as WireLane,
} from "../../lib/gen/tsoracle/paxos/v1/peer.ts";
import { ADDRESS_LENGTH_MAX } from "../core/model/configuration.ts";
import {
  areChannelNames,
  FORMATS_MAX,
  type Lane,
  type PeerFault,
  type PeerIdentity,
  PREDECESSORS_MAX,
  RELEASE_BYTES_MAX,
} from "./transport.ts";

/** The version of the peer protocol. Nodes with different versions refuse each other. */
export const PEER_PROTOCOL_VERSION = 1;

/**
 * The maximum number of message bytes in one frame, which is enough for a snapshot chunk and its
 * fields. A longer message is split across frames, so that a `bye` or `refusal` never waits behind
 * more than one frame, and a peer that has not been admitted cannot make this node buffer more than
 * one.
 */
export const FRAME_BYTES = 260 * 1024;
/**
 * The largest frame that a node accepts, in bytes. It leaves room for the message lengths, or for
 * the channel names in a hello.
 */
export const FRAME_BYTES_MAX = 320 * 1024;
/** The maximum encoding overhead of each part in a frame, in bytes. */
export const PART_OVERHEAD = 10;

export interface HelloFrame {
  readonly type: "hello";
  readonly version: number;
  readonly identity: PeerIdentity;
  readonly toNode: number;
  readonly lane: Lane;
}

export interface MessagesFrame {
  readonly type: "messages";
  readonly parts: readonly Uint8Array[];
  /** Whether the last part continues in the next frame. */
  readonly unfinished: boolean;
  /** The checksum of each message that ends in this frame, in order. */
  readonly checksums: readonly number[];
}

export type RequestFrame =
  | HelloFrame
  | MessagesFrame
  | { readonly type: "forming"; readonly bytes: Uint8Array }
  /** The first and only frame from a process that is not a member. */
  | { readonly type: "question"; readonly bytes: Uint8Array }
  | { readonly type: "bye" };

export interface WelcomeFrame {
  readonly type: "welcome";
  readonly version: number;
  readonly identity: PeerIdentity;
}

export type RefusalFault = Exclude<PeerFault, "unreachable">;

export interface RefusalFrame {
  readonly type: "refusal";
  readonly fault: RefusalFault;
  readonly detail: string;
  /** The refusing process, if its cluster was recovered from the cluster of the refused process. */
  readonly successor?: PeerIdentity | undefined;
}

export type ResponseFrame =
  | WelcomeFrame
  | RefusalFrame
  | { readonly type: "heard"; readonly frames: number }
  | { readonly type: "answer"; readonly bytes: Uint8Array }
  | { readonly type: "bye" };

/** The tags of a `MessagesFrame` in protobuf. */
const Tag = { MESSAGES: 0x12, PART: 0x0a, UNFINISHED: 0x10, CHECKSUMS: 0x1a } as const;
const CHECKSUM_BYTES = 4;

const LANES: { readonly [L in Lane]: WireLane } = {
  control: WireLane.LANE_CONTROL,
  bulk: WireLane.LANE_BULK,
  transfer: WireLane.LANE_TRANSFER,
};
const FAULTS: { readonly [F in RefusalFault]: Fault } = {
  "wrong-cluster": Fault.FAULT_WRONG_CLUSTER,
  "wrong-node": Fault.FAULT_WRONG_NODE,
  "wrong-version": Fault.FAULT_WRONG_VERSION,
  "older-boot": Fault.FAULT_OLDER_BOOT,
  "duplicate-process": Fault.FAULT_DUPLICATE_PROCESS,
  "too-many-disks": Fault.FAULT_TOO_MANY_DISKS,
  malformed: Fault.FAULT_MALFORMED,
};
/** A received refusal message is truncated to this many characters. */
const DETAIL_MAX = 1_000;

export function encodeRequest(frame: RequestFrame): Buffer {
  return bufferOf(ConnectRequest.encode(toWireRequest(frame)).finish());
}

/** Like `encodeRequest` for a `MessagesFrame`, but does not copy long parts. */
export function encodeMessages(
  parts: readonly Pieces[],
  unfinished: boolean,
  checksums: readonly number[],
): Pieces {
  const lengths = parts.map(lengthOf);
  const sums = checksums.length * CHECKSUM_BYTES;
  const length = lengths.reduce(
    (sum, bytes) => sum + 1 + varintLength(bytes) + bytes,
    (unfinished ? 2 : 0) + (sums === 0 ? 0 : 1 + varintLength(sums) + sums),
  );
  const out = new PiecesWriter();
  out.uint8(Tag.MESSAGES);
  out.varint(length);
  for (const [index, part] of parts.entries()) {
    out.uint8(Tag.PART);
    out.varint(lengths[index] ?? 0);
    out.pieces(part);
  }
  if (unfinished) {
    out.uint8(Tag.UNFINISHED);
    out.uint8(1);
  }
  if (sums > 0) {
    out.uint8(Tag.CHECKSUMS);
    out.varint(sums);
    for (const checksum of checksums) {
      for (let shift = 0; shift < 32; shift += 8) out.uint8((checksum >>> shift) & 0xff);
    }
  }
  return out.take();
}

export function encodeResponse(frame: ResponseFrame): Buffer {
  return bufferOf(ConnectResponse.encode(toWireResponse(frame)).finish());
}

/** @returns undefined if the bytes are not a valid frame. */
export function decodeRequest(bytes: Uint8Array): RequestFrame | undefined {
  const messages = bytes[0] === Tag.MESSAGES ? readMessages(bytes) : undefined;
  if (messages !== undefined) return messages;
  const raw = tryDecode(ConnectRequest, bytes);
  if (raw === undefined || countFields(raw) !== 1) return undefined;
  if (raw.hello !== undefined) return decodeHello(raw.hello);
  if (raw.messages !== undefined) return messagesFrom(raw.messages);
  if (raw.forming !== undefined) return { type: "forming", bytes: raw.forming };
  if (raw.question !== undefined) return { type: "question", bytes: raw.question };
  return { type: "bye" };
}

/** @returns undefined if the bytes are not a valid frame. */
export function decodeResponse(bytes: Uint8Array): ResponseFrame | undefined {
  const raw = tryDecode(ConnectResponse, bytes);
  if (raw === undefined || countFields(raw) !== 1) return undefined;
  if (raw.welcome !== undefined) {
    const identity = decodeIdentity(raw.welcome.claim);
    return identity && { type: "welcome", version: raw.welcome.version, identity };
  }
  if (raw.refusal !== undefined) {
    const { fault, detail } = raw.refusal;
    const name = lookUpName(FAULTS, fault);
    const successor = decodeIdentity(raw.refusal.successor);
    const refusal = { detail: detail.slice(0, DETAIL_MAX), ...(successor && { successor }) };
    return name && { type: "refusal", fault: name, ...refusal };
  }
  if (raw.heard !== undefined) {
    const frames = Number(raw.heard.frames);
    return Number.isSafeInteger(frames) ? { type: "heard", frames } : undefined;
  }
  if (raw.answer !== undefined) return { type: "answer", bytes: raw.answer };
  return { type: "bye" };
}

/**
 * Decodes a `MessagesFrame` without copying: the parts are views into `bytes`.
 * @returns undefined for a frame that `encodeMessages` would not write. The generated code then
 * decodes or rejects it.
 */
function readMessages(bytes: Uint8Array): MessagesFrame | undefined {
  const parts: Uint8Array[] = [];
  let unfinished = false;
  const head = readVarint(bytes, 1);
  if (head === undefined || head.at + head.value !== bytes.length) return undefined;
  for (let at = head.at; at < bytes.length;) {
    const length = readVarint(bytes, at + 1);
    if (length === undefined) return undefined;
    if (bytes[at] === Tag.UNFINISHED && length.value === 1 && !unfinished) {
      unfinished = true;
      at = length.at;
      continue;
    }
    const end = length.at + length.value;
    if (end > bytes.length) return undefined;
    if (bytes[at] === Tag.CHECKSUMS && end === bytes.length) {
      const checksums = readChecksums(bytes, length.at);
      return checksums && messagesFrom({ parts, unfinished, checksums });
    }
    if (bytes[at] !== Tag.PART || unfinished) return undefined;
    parts.push(bytes.subarray(length.at, end));
    at = end;
  }
  return messagesFrom({ parts, unfinished, checksums: [] });
}

/** Reads all checksums from offset `from` to the end. */
function readChecksums(bytes: Uint8Array, from: number): readonly number[] | undefined {
  const length = bytes.length - from;
  if (length === 0 || length % CHECKSUM_BYTES !== 0) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset + from, length);
  return Array.from({ length: length / CHECKSUM_BYTES }, (_, index) =>
    view.getUint32(index * CHECKSUM_BYTES, true),
  );
}

/** @returns undefined unless every message that ends in the frame has a checksum. */
function messagesFrom({
  parts,
  unfinished,
  checksums,
}: Omit<MessagesFrame, "type">): MessagesFrame | undefined {
  if (checksums.length !== parts.length - (unfinished ? 1 : 0)) return undefined;
  return { type: "messages", parts, unfinished, checksums };
}

/** Reads a varint below 2^28 at offset `from`, and returns it with the offset that follows it. */
function readVarint(
  bytes: Uint8Array,
  from: number,
): { readonly value: number; readonly at: number } | undefined {
  let value = 0;
  for (let at = from; at < from + 4; at++) {
    const byte = bytes[at] ?? 0x80;
    value += (byte & 0x7f) * 128 ** (at - from);
    if (byte < 0x80) return { value, at: at + 1 };
  }
  return undefined;
}

function varintLength(value: number): number {
  return value < 128 ? 1 : 1 + varintLength(Math.floor(value / 128));
}

function toWireRequest(frame: RequestFrame): ConnectRequest {
  switch (frame.type) {
    case "hello": {
      const { version, identity, toNode, lane } = frame;
      return { hello: { version, claim: encodeIdentity(identity), toNode, lane: LANES[lane] } };
    }
    case "messages": {
      const { parts, unfinished, checksums } = frame;
      return { messages: { parts: parts.map(bufferOf), unfinished, checksums: [...checksums] } };
    }
    case "forming":
      return { forming: bufferOf(frame.bytes) };
    case "question":
      return { question: bufferOf(frame.bytes) };
    default:
      return { bye: {} };
  }
}

function toWireResponse(frame: ResponseFrame): ConnectResponse {
  switch (frame.type) {
    case "welcome":
      return { welcome: { version: frame.version, claim: encodeIdentity(frame.identity) } };
    case "refusal": {
      const { fault, detail, successor } = frame;
      return {
        refusal: {
          fault: FAULTS[fault],
          detail,
          successor: successor && encodeIdentity(successor),
        },
      };
    }
    case "heard":
      return { heard: { frames: BigInt(frame.frames) } };
    case "answer":
      return { answer: bufferOf(frame.bytes) };
    default:
      return { bye: {} };
  }
}

function decodeHello({
  version,
  claim: raw,
  toNode,
  lane: rawLane,
}: Hello): HelloFrame | undefined {
  const identity = decodeIdentity(raw);
  const lane = lookUpName(LANES, rawLane);
  return identity && lane && { type: "hello", version, identity, toNode, lane };
}

const ID = /^[0-9a-f]{32}$/;

function encodeIdentity({
  node,
  storageId,
  boot,
  nonce,
  clusterId = "",
  channels,
  formats,
  address = "",
  endpoint = "",
  predecessors = [],
  release = new Uint8Array(),
}: PeerIdentity): Claim {
  invariant(
    ID.test(storageId) && (clusterId === "" || ID.test(clusterId)),
    "ids of disks and clusters are 32 hex digits",
    { storageId, clusterId },
  );
  invariant(areChannelNames(channels), "the channels of a peer identity are within their limits", {
    channels: channels.length,
  });
  return {
    node,
    storageId,
    boot: BigInt(boot),
    nonce: BigInt(nonce),
    clusterId,
    channels: [...channels],
    formats: [...formats],
    address,
    endpoint,
    predecessors: [...predecessors],
    release: bufferOf(release),
  };
}

function decodeIdentity(raw: Claim | undefined): PeerIdentity | undefined {
  if (raw === undefined) return undefined;
  const { node, storageId, clusterId, channels, formats, address, endpoint, predecessors } = raw;
  const boot = Number(raw.boot);
  const nonce = Number(raw.nonce);
  const isKnown =
    Number.isSafeInteger(boot) && Number.isSafeInteger(nonce) && node >= 1 && ID.test(storageId);
  if (!isKnown || !(clusterId === "" || ID.test(clusterId)) || !areChannelNames(channels)) {
    return undefined;
  }
  if (formats.length > FORMATS_MAX || raw.release.length > RELEASE_BYTES_MAX) return undefined;
  if (predecessors.length > PREDECESSORS_MAX || !predecessors.every((id) => ID.test(id))) {
    return undefined;
  }
  if (Math.max(address.length, endpoint.length) > ADDRESS_LENGTH_MAX) return undefined;
  return {
    node: node as NodeId,
    storageId,
    boot,
    nonce,
    clusterId: clusterId === "" ? undefined : clusterId,
    channels,
    formats,
    ...(address === "" ? {} : { address }),
    ...(endpoint === "" ? {} : { endpoint }),
    ...(predecessors.length === 0 ? {} : { predecessors }),
    ...(raw.release.length === 0 ? {} : { release: new Uint8Array(raw.release) }),
  };
}

function tryDecode<T>(reader: { decode(bytes: Uint8Array): T }, bytes: Uint8Array): T | undefined {
  try {
    return reader.decode(bytes);
  } catch {
    return undefined; // for invalid bytes, the generated code throws errors of many types
  }
}

function countFields(frame: object): number {
  return Object.values(frame).filter((value) => value !== undefined).length;
}

function lookUpName<Name extends string>(
  numbers: { readonly [N in Name]: number },
  number: number,
): Name | undefined {
  return (Object.keys(numbers) as Name[]).find((name) => numbers[name] === number);
}

/** Returns a Buffer view of the same bytes, as the generated code and grpc-js require. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
