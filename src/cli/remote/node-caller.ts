/**
 * Calls one given node. `OracleClient` always calls the leader, and only has the methods of
 * `tsoracle.v1`.
 */
import { messageOf } from "../../base/errors.ts";
import type { Channel } from "../../client/connection/channel.ts";
import { channelTo } from "../../client/connection/channel-to.ts";
import { hintIn } from "../../client/connection/leader-hint.ts";
import type { Connected } from "../../client/connection/transport.ts";
import { NodeServiceDefinition } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import { type MethodCodec, methodCodecs } from "../../grpc/method-codec.ts";
import type { ClientSecurity } from "../../net/tls.ts";

/** The methods of `tsoracle.node.v1`. */
export const NODE_METHODS = methodCodecs(NodeServiceDefinition);

export type NodeReply<T> =
  | { readonly type: "value"; readonly value: T }
  /** The node answered with a status other than OK. `hint`: the leader-hint trailer. */
  | {
      readonly type: "status";
      readonly code: number;
      readonly details: string;
      readonly hint: Uint8Array | undefined;
    }
  /**
   * There is no usable response. `mayHaveRun`: the node may have executed the request. `isTimeout`:
   * no response arrived within the time limit.
   */
  | {
      readonly type: "lost";
      readonly mayHaveRun: boolean;
      readonly isTimeout: boolean;
      readonly reason: string;
    };

/** Longer than any call, which turns keepalives and idle timeouts off. */
const DAY_MS = 86_400_000;

export class NodeCaller {
  readonly #channel: Channel;

  constructor(endpoint: string, tls: ClientSecurity | undefined, connectTimeoutMs: number) {
    this.#channel = channelTo(endpoint, tls, {
      connectTimeoutMs,
      keepaliveMs: DAY_MS,
      idleMs: DAY_MS,
    });
  }

  /** Why there is no connection, if there is none. */
  get problem(): string {
    return this.#channel.problem;
  }

  connect(): Promise<Connected> {
    return new Promise((resolve) => {
      this.#channel.connect(resolve);
    });
  }

  /** Never rejects. */
  call<Request, Response>(
    method: MethodCodec<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<NodeReply<Response>> {
    return new Promise((resolve) => {
      const cancel = this.#channel.call(
        method.path,
        method.encodeRequest(request),
        (end, message) => {
          clearTimeout(timer);
          if (end.type === "lost")
            resolve({
              type: "lost",
              mayHaveRun: !end.isUnprocessed,
              isTimeout: false,
              reason: end.reason,
            });
          else if (end.code !== Status.OK || message === undefined) {
            resolve({
              type: "status",
              code: end.code,
              details: end.details,
              hint: hintIn(end.trailers),
            });
          } else resolve(read(method, message));
        },
      );
      const timer = setTimeout(
        () => {
          cancel();
          resolve({ type: "lost", mayHaveRun: true, isTimeout: true, reason: "no answer in time" });
        },
        Math.max(0, timeoutMs),
      );
    });
  }

  close(): void {
    this.#channel.close();
  }
}

function read<Response>(
  { decodeResponse }: MethodCodec<never, Response>,
  message: Uint8Array,
): NodeReply<Response> {
  try {
    return { type: "value", value: decodeResponse(message) };
  } catch (error) {
    // the generated code throws plain errors for malformed messages
    return {
      type: "lost",
      mayHaveRun: true,
      isTimeout: false,
      reason: `the answer cannot be decoded: ${messageOf(error)}`,
    };
  }
}
