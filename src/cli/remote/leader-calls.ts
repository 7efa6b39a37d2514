/**
 * Many calls to the leading node, whichever that is meanwhile: a call that meets a change of
 * leader, a lost connection or an overload is repeated.
 */
import { setTimeout as delay } from "node:timers/promises";
import { Status } from "../../grpc/core/status.ts";
import type { MethodCodec } from "../../grpc/method-codec.ts";
import { CliError } from "../io/exit-codes.ts";
import {
  type ConnectedNode,
  type ConnectionFlags,
  connectToLeader,
  errorOf,
  withClient,
} from "./connection.ts";
import type { NodeReply } from "./node-caller.ts";

/** Pause before a call is repeated, ms. */
const PAUSE_MS = 50;

/** Runs `use` with calls to the leader, and closes their connection. */
export async function withLeader<T>(
  flags: ConnectionFlags,
  use: (calls: LeaderCalls) => Promise<T>,
): Promise<T> {
  const calls = new LeaderCalls(flags, await connectToLeader(flags));
  try {
    return await use(calls);
  } finally {
    await calls.close();
  }
}

export class LeaderCalls {
  readonly #flags: ConnectionFlags;
  #leader: Promise<ConnectedNode>;

  constructor(flags: ConnectionFlags, leader: ConnectedNode) {
    this.#flags = flags;
    this.#leader = Promise.resolve(leader);
  }

  /**
   * Calls a method for which twice is the same as once. The time limit of the flags is for each
   * call, with its repetitions. Returns the status of a refusal that a repetition would not change.
   * @throws CliError once the time is over, with the exit code for the last failure.
   */
  async call<Request, Response>(
    method: MethodCodec<Request, Response>,
    request: Request,
    { changes = false }: { readonly changes?: boolean } = {},
  ): Promise<Exclude<NodeReply<Response>, { type: "lost" }>> {
    const deadline = performance.now() + this.#flags.timeout;
    for (;;) {
      const leader = this.#leader;
      const reply = await this.#ask(leader, method, request, deadline - performance.now());
      if (reply.type === "value" || (reply.type === "status" && isFinal(reply))) return reply;
      if (performance.now() + PAUSE_MS >= deadline) throw await this.#errorOf(reply, changes);
      await delay(PAUSE_MS);
      if (this.#leader === leader && !isOverload(reply)) this.#renew();
    }
  }

  /** As `call`, for a response that must come. @throws CliError also for a refusal. */
  async value<Request, Response>(
    method: MethodCodec<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const reply = await this.call(method, request);
    if (reply.type === "value") return reply.value;
    throw await this.#errorOf(reply, false);
  }

  async close(): Promise<void> {
    const leader = await this.#leader.catch(() => undefined);
    leader?.node.close();
  }

  async #ask<Request, Response>(
    leader: Promise<ConnectedNode>,
    method: MethodCodec<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<NodeReply<Response>> {
    try {
      return await (await leader).node.call(method, request, timeoutMs);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      return { type: "lost", mayHaveRun: false, isTimeout: false, reason: error.message };
    }
  }

  async #errorOf(
    reply: Exclude<NodeReply<unknown>, { type: "value" }>,
    changes: boolean,
  ): Promise<CliError> {
    const leader = await this.#leader.catch(() => undefined);
    return errorOf(reply, leader?.endpoint ?? this.#flags.endpoints.join(", "), changes);
  }

  #renew(): void {
    this.#leader = this.#findAgain();
    this.#leader.catch(() => undefined); // each call that waits for it reports the failure
  }

  /** Lets a client search, which follows hints and asks every endpoint. */
  async #findAgain(): Promise<ConnectedNode> {
    const before = await this.#leader.catch(() => undefined);
    before?.node.close();
    const endpoint = await withClient(this.#flags, async (client) => {
      await client.getTs();
      return client.cachedLeader?.endpoint;
    });
    return connectToLeader({
      ...this.#flags,
      endpoints: endpoint === undefined ? this.#flags.endpoints : [endpoint],
    });
  }
}

type StatusReply = Extract<NodeReply<unknown>, { type: "status" }>;

/** Whether the leader has refused the request, so that it would refuse the same one again. */
function isFinal(reply: StatusReply): boolean {
  return reply.hint === undefined && reply.code !== Status.UNAVAILABLE && !isOverload(reply);
}

function isOverload(reply: NodeReply<unknown>): boolean {
  return (
    reply.type === "status" &&
    reply.code === Status.RESOURCE_EXHAUSTED &&
    reply.details.startsWith("overloaded")
  );
}
