/** Sends requests to individual nodes, without retries, and records every raw reply. */

import { GrpcTransport } from "../../client/connection/grpc-transport.ts";
import type { Messages, Reply } from "../../client/connection/transport.ts";
import { NOT_LEADER } from "../../lib/base/protocol-wording.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { ClientTls } from "../../lib/net/tls.ts";
import { readHint } from "./rules/hint.ts";
import type { Call, CallOf, PublicMethod } from "./rules/history.ts";

export interface CallerOptions {
  /** The caller's name, in the form `PROCESS.NUMBER`. */
  readonly name: string;
  readonly endpoints: readonly Endpoint[];
  readonly tls: ClientTls | undefined;
  readonly token: string | undefined;
  /** Timeout for connecting, and again for the response, in ms. */
  readonly timeoutMs: number;
  readonly record: (call: Call) => void;
}

const KEEPALIVE_MS = 30_000;

/** A caller with dedicated connections to the nodes. */
export class Caller {
  readonly #options: CallerOptions;
  readonly #transport: GrpcTransport;
  /** The last known leader, or the node in the last leader hint. */
  #leader: Endpoint;

  constructor(options: CallerOptions) {
    const { endpoints, tls, token, timeoutMs } = options;
    this.#options = options;
    this.#transport = new GrpcTransport({
      tls,
      token,
      configured: endpoints,
      connectTimeoutMs: timeoutMs,
      keepaliveMs: KEEPALIVE_MS,
    });
    this.#leader = endpoints[0] ?? "";
  }

  /** Calls the presumed leader. After a refusal, the next call goes to another node. */
  async callLeader<M extends PublicMethod>(
    method: M,
    request: Messages[M]["request"],
  ): Promise<Reply<Messages[M]["response"]>> {
    const asked = this.#leader;
    const reply = await this.callNode(asked, method, request);
    const isRefused = reply.type === "status" && reply.hint !== undefined;
    if (this.#leader === asked && (reply.type === "lost" || isRefused || isLeaderless(reply))) {
      this.#leader = (isRefused && readHint(reply.hint).endpoint) || this.#after(asked);
    }
    return reply;
  }

  /** Never rejects. */
  async callNode<M extends PublicMethod>(
    endpoint: Endpoint,
    method: M,
    request: Messages[M]["request"],
  ): Promise<Reply<Messages[M]["response"]>> {
    const problem = await this.#connect(endpoint);
    const invokedAt = process.hrtime.bigint();
    const clockMs = Date.now(); // read last, so that a pause cannot make this clock look slow
    const { reply, respondedAt } =
      problem === undefined
        ? await this.#send(endpoint, method, request)
        : { reply: notSent(problem), respondedAt: invokedAt };
    const call: CallOf<M> = {
      method,
      endpoint,
      connection: this.#options.name,
      request,
      reply,
      clockMs,
      invokedAt,
      respondedAt,
    };
    this.#options.record(call as Call); // TypeScript cannot narrow M to one member of the union
    return reply;
  }

  close(): void {
    this.#transport.close();
  }

  #after(endpoint: Endpoint): Endpoint {
    const { endpoints } = this.#options;
    return endpoints[(endpoints.indexOf(endpoint) + 1) % endpoints.length] ?? endpoint;
  }

  /** Connects. Returns the reason if that fails, or else `undefined`. */
  #connect(endpoint: Endpoint): Promise<string | undefined> {
    const proven = { isProven: true }; // avoids losing a call on a dead connection
    if (this.#transport.isReady(endpoint, proven)) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      this.#transport.connect(
        endpoint,
        (result) =>
          resolve(result.type === "ready" ? undefined : (result.details ?? "connection refused")),
        proven,
      );
    });
  }

  #send<M extends PublicMethod>(
    endpoint: Endpoint,
    method: M,
    request: Messages[M]["request"],
  ): Promise<{ readonly reply: Reply<Messages[M]["response"]>; readonly respondedAt: bigint }> {
    const { timeoutMs } = this.#options;
    return new Promise((resolve) => {
      const end = (reply: Reply<Messages[M]["response"]>): void => {
        const respondedAt = process.hrtime.bigint();
        clearTimeout(timer);
        resolve({ reply, respondedAt });
      };
      const cancel = this.#transport.send(endpoint, method, request, end);
      const timer = setTimeout(() => {
        cancel("drop");
        const details = `no answer within ${timeoutMs} ms`;
        end({ type: "lost", sent: true, reason: "deadline_exceeded", details });
      }, timeoutMs);
    });
  }
}

/** Detects the hintless refusal that GetTs returns while no leader is known. */
function isLeaderless(reply: Reply<unknown>): boolean {
  return reply.type === "status" && reply.details.startsWith(NOT_LEADER);
}

function notSent(details: string): Reply<never> {
  return { type: "lost", sent: false, reason: "connect_failure", details };
}
