/**
 * What a client's unary and streaming calls have in common: the events they receive, and how they
 * end.
 */
import type { Block } from "../../http2/block.ts";
import { ErrorCode } from "../../http2/codes.ts";
import type { Http2Connection } from "../../http2/connection.ts";
import type { Loss } from "../../http2/events.ts";
import type { Stream } from "../../http2/stream.ts";
import type { Unreadable } from "./message-reader.ts";
import type { ResponseHead } from "./response-head.ts";
import type { Field } from "./service.ts";

/** How a call ended. */
export type CallEnd =
  /** The server sent a gRPC status. */
  | {
      readonly type: "status";
      readonly code: number;
      readonly details: string;
      readonly trailers: readonly Field[];
    }
  /**
   * No status arrived, or the response is malformed (`isUnreadable`). `isUnprocessed` means that
   * the server has not processed the request and never will, so it is safe to retry.
   */
  | {
      readonly type: "lost";
      readonly isUnprocessed: boolean;
      readonly isUnreadable: boolean;
      readonly reason: string;
    };

/** A call, as the connection sees it. */
export interface ClientCall {
  start(stream: Stream<ClientCall>): void;
  onBlock(block: Block<ResponseHead>, isEnd: boolean): void;
  onData(bytes: Uint8Array, from: number, to: number, isEnd: boolean): void;
  onSent(): void;
  onLoss(loss: Loss): void;
}

export type ClientHttp = Http2Connection<ResponseHead, ClientCall>;

/**
 * Returns the outcome of a call whose response is not gRPC, such as a proxy's error page, or
 * `undefined` if the response is gRPC.
 */
export function problemOf({ httpStatus, isGrpc, code }: ResponseHead): CallEnd | undefined {
  if (code !== undefined || (httpStatus === "200" && isGrpc)) return undefined;
  return lost(
    httpStatus === "200" ? "the response is not gRPC" : `Received HTTP status code ${httpStatus}`,
  );
}

/** Returns the outcome of a call from its trailers, or from a response that has only headers. */
export function endOf({ code, details, fields }: ResponseHead): CallEnd {
  return code === undefined
    ? lost("the response ended without a status")
    : { type: "status", code, details, trailers: fields };
}

/** Error codes that have a meaning in gRPC, with the messages that grpc-js uses. */
const MEANINGS = new Map<number, string>([
  [ErrorCode.ENHANCE_YOUR_CALM, "Bandwidth exhausted"],
  [ErrorCode.INADEQUATE_SECURITY, "the connection is not secure enough"],
]);

export function endOfLoss({ code, isUnprocessed, reason }: Loss): CallEnd {
  const meaning = MEANINGS.get(code);
  return {
    type: "lost",
    isUnprocessed,
    isUnreadable: false,
    reason: meaning === undefined ? reason : `${meaning}: ${reason}`,
  };
}

export function lost(reason: string, isUnreadable = false): CallEnd {
  return { type: "lost", isUnprocessed: false, isUnreadable, reason };
}

export function unreadable({ details }: Unreadable): CallEnd {
  return lost(`the response cannot be decoded: ${details}`, true);
}
