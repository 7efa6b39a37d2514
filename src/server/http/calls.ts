/**
 * Runs the gRPC calls of one HTTP request. Each goes to this node's method first, which checks the
 * caller's rights. If another node leads, the call goes there over gRPC. A gRPC port never
 * forwards, so a call cannot loop.
 */
import type { Readable } from "node:stream";
import { codecOf, replyOf } from "../../client/connection/grpc-transport.ts";
import type { Messages, Method, Reply } from "../../client/connection/transport.ts";
import { classifyFailure, isRefusedWith, REPEATS } from "../../client/routing/verdict.ts";
import { Backoff } from "../../lib/base/backoff.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import { LeaderHint } from "../../lib/gen/tsoracle/v1/tso.ts";
import type { OnAnswer } from "../../lib/grpc/core/client-unary.ts";
import type { Caller, UnaryMethod } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { type Endpoint, parseEndpoint } from "../../lib/net/endpoint.ts";
import type { Forwarder } from "./forwarder.ts";
import { invalid, Problem } from "./problem.ts";
import type { Oracle } from "./routes.ts";

/** Time limit of all calls of a request, in ms. */
const DEADLINE_MS = 10_000;
/** How long attempts that found no leader and had no effect are repeated, in ms. */
const LEADER_WAIT_MS = 2_000;
/** The pause between such attempts. */
const RETRY = { baseMs: 25, maxMs: 250 };
const RESEND = "send the same request again";

export interface CallParts {
  /** By path. */
  readonly methods: ReadonlyMap<string, UnaryMethod>;
  readonly forwarder: Forwarder;
  /** Returns the status with which the access rules refuse `caller` the numbers of `key`, if any. */
  readonly findTakingRefusal: (
    caller: Caller,
    key: string,
  ) => { readonly code: number; readonly details: string } | undefined;
}

/** An attempt that had no effect, because it did not reach the leader. */
interface Missed {
  readonly reason: string;
  readonly hint?: Uint8Array | undefined;
}

export class HttpRequestCalls implements Oracle {
  readonly #parts: CallParts;
  readonly #caller: Caller;
  readonly #socket: Readable;
  readonly #startedAt = performance.now();

  constructor(parts: CallParts, caller: Caller, socket: Readable) {
    this.#parts = parts;
    this.#caller = caller;
    this.#socket = socket;
  }

  get mayHaveLeft(): boolean {
    return this.#socket.readableEnded;
  }

  async call<M extends Method>(
    method: M,
    request: Messages[M]["request"],
  ): Promise<Messages[M]["response"]> {
    const message = codecOf(method).encodeRequest(request);
    let waitUntil: number | undefined;
    const backoff = new Backoff(RETRY);
    for (;;) {
      const local = await this.#send(method, message, undefined);
      // A follower answers the frontier with zeros and a hint.
      if (local.type === "answer" && local.hint === undefined) return local.value;
      let missed = readFailure(method, local, undefined);
      const leader = findLeader(missed);
      if (leader !== undefined) {
        const remote = await this.#send(method, message, leader);
        if (remote.type === "answer" && remote.hint === undefined) return remote.value;
        missed = readFailure(method, remote, leader);
      }
      waitUntil ??= Math.min(performance.now() + LEADER_WAIT_MS, this.#startedAt + DEADLINE_MS);
      const pauseMs = backoff.next();
      if (performance.now() + pauseMs > waitUntil) {
        throw new Problem("TSO_NO_LEADER", missed.reason);
      }
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
      if (this.mayHaveLeft) throw new Problem("TSO_NO_LEADER", missed.reason);
    }
  }

  checkTaking(key: string): void {
    const refusal = this.#parts.findTakingRefusal(this.#caller, key);
    if (refusal === undefined) return;
    const code = refusal.code === Status.UNAUTHENTICATED ? "TSO_UNAUTHENTICATED" : "TSO_DENIED";
    throw new Problem(code, refusal.details);
  }

  /** @param leader `undefined` for this node. */
  #send<M extends Method>(
    method: M,
    message: Uint8Array,
    leader: Endpoint | undefined,
  ): Promise<Reply<Messages[M]["response"]>> {
    const { path, decodeResponse } = codecOf(method);
    const caller = this.#caller;
    return new Promise((resolve, reject) => {
      if (this.#socket.destroyed) throw new Problem("TSO_CLOSED", "the connection is closed");
      let timer: NodeJS.Timeout | undefined;
      let isAnswered = false;
      const onAnswer: OnAnswer = (end, bytes) => {
        isAnswered = true;
        clearTimeout(timer);
        resolve(replyOf(end, bytes, decodeResponse));
      };
      const cancel =
        leader === undefined
          ? this.#callLocally(path, message, onAnswer)
          : this.#parts.forwarder.send(leader, caller, path, message, onAnswer);
      if (isAnswered) return;
      // Node shares one timer among all timeouts of the same whole number of ms.
      const leftMs = Math.max(1, Math.ceil(this.#startedAt + DEADLINE_MS - performance.now()));
      timer = setTimeout(() => {
        cancel?.();
        const code = REPEATS[method] === "read" ? "TSO_DEADLINE" : "TSO_OUTCOME_UNKNOWN";
        reject(new Problem(code, `no answer within ${DEADLINE_MS} ms; ${RESEND}`));
      }, leftMs).unref();
    });
  }

  #callLocally(path: string, message: Uint8Array, onAnswer: OnAnswer): undefined {
    this.#parts.methods.get(path)?.handle(message, {
      caller: this.#caller,
      isAwaited: true,
      reply: (bytes, trailers = []) =>
        onAnswer({ type: "status", code: Status.OK, details: "", trailers }, bytes),
      fail: (code, details, trailers = []) =>
        onAnswer({ type: "status", code, details, trailers }, undefined),
    });
  }
}

/**
 * Interprets a reply as the client does.
 * @throws Problem unless the call had no effect and another attempt may reach the leader.
 */
function readFailure(method: Method, reply: Reply<unknown>, leader: Endpoint | undefined): Missed {
  const node = leader === undefined ? "this node" : `the leader at ${leader}`;
  const notServing =
    leader === undefined
      ? "this node is not serving, and does not know the address of a leader"
      : `${node} is not serving`;
  if (reply.type === "answer") return { reason: notServing, hint: reply.hint };
  const verdict = classifyFailure(method, node, reply);
  switch (verdict.type) {
    case "not-leader": {
      const { hint, storeError } = verdict;
      return { reason: storeError === undefined ? notServing : reply.details, hint };
    }
    case "stale":
      return { reason: notServing };
    case "final":
      if (isRefusedWith(verdict.error, Status.NOT_FOUND)) throw invalid(reply.details, 404);
      throw new Problem(
        verdict.error.code,
        leader === undefined ? reply.details : `${node}: ${reply.details}`,
      );
    case "lost":
    case "failed": {
      const reason = `the call to ${node} failed: ${verdict.detail}`;
      if (verdict.mayBeApplied) throw new Problem("TSO_OUTCOME_UNKNOWN", `${reason}; ${RESEND}`);
      if (verdict.type === "failed") throw new Problem("TSO_SERVER_ERROR", reason);
      return { reason };
    }
    default:
      return unreachable(verdict);
  }
}

function findLeader({ hint }: Missed): Endpoint | undefined {
  return hint && parseEndpoint(LeaderHint.decode(hint).leaderEndpoint ?? "")?.endpoint;
}
