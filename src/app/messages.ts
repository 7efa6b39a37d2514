/** What the nodes of an application send to each other, in addition to the log's messages. */
import {
  bytes,
  createCodec,
  list,
  optional,
  record,
  text,
  union,
  whole,
} from "../base/encoding/shape.ts";
import { CHANNELS_MAX } from "../paxos/transport/transport.ts";
import { type Batch, batchShape, type Capabilities, capabilitiesShape } from "./rules/entries.ts";
import { type Check, checksShape } from "./rules/state.ts";

/** An RPC of `node.oracle`. `nonce` identifies the calling process, and `id` its request. */
export interface OracleRequest {
  readonly type: "request";
  readonly nonce: number;
  readonly id: number;
  readonly path: string;
  readonly message: Uint8Array;
}

export interface OracleResponse {
  readonly type: "response";
  readonly nonce: number;
  readonly id: number;
  /** The gRPC status, or undefined if the node is not the leader. */
  readonly code: number | undefined;
  readonly details: string;
  readonly message: Uint8Array;
}

/** Sent periodically to every member. */
export interface Report {
  readonly type: "report";
  readonly compactedThrough: number;
  readonly machines: readonly { readonly name: string; readonly checks: readonly Check[] }[];
}

export type AppMessage =
  | { readonly type: "calls"; readonly machine: string; readonly batch: Batch }
  | OracleRequest
  | OracleResponse
  | Report;

export const messageCodec = createCodec(
  "a message between application nodes",
  1,
  union<AppMessage, "type">("type", {
    calls: [1, record({ machine: text, batch: batchShape })],
    request: [2, record({ nonce: whole(), id: whole(), path: text, message: bytes })],
    response: [
      3,
      record({
        nonce: whole(),
        id: whole(),
        code: optional(whole(16)),
        details: text,
        message: bytes,
      }),
    ],
    report: [
      4,
      record({
        compactedThrough: whole(),
        machines: list(record({ name: text, checks: checksShape }), CHANNELS_MAX),
      }),
    ],
  }),
);

/** The definitions that a process has, newest first. It is part of the process's identity. */
export type Release = readonly {
  readonly name: string;
  readonly versions: readonly Capabilities[];
}[];

export const releaseCodec = createCodec<Release>(
  "the release of an application node",
  1,
  list(record({ name: text, versions: list(capabilitiesShape) }), CHANNELS_MAX),
);
