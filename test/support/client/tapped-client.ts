/** A client of a simulated cluster, whose messages and clocks a test controls. */
import type { Messages, Method, Reply } from "../../../src/client/connection/transport.ts";
import type { ClientOptions } from "../../../src/client/options.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
import { toCaller } from "../../../src/testing/failover/client-wire.ts";
import type { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { extendTimers } from "../../../src/testing/failover/idle-timers.ts";
import { endpointOf } from "../../../src/testing/failover/node.ts";
import { VirtualProcess } from "../../../src/testing/failover/virtual-process.ts";

export type SentRequest = {
  [M in Method]: { readonly method: M; readonly request: Messages[M]["request"] };
}[Method];

/** What the network or a proxy does to one request. By default, it does nothing. */
export interface Fate {
  /** The delay of the request, which arrives even if the client has cancelled it. */
  readonly requestMs?: number | "lost";
  readonly replyMs?: number | "lost";
  /** The client receives this instead of the node's reply, without waiting for the node. */
  readonly substitute?: Reply<unknown>;
  /** Receives the node's successful response, even if the client does not. */
  readonly onAnswer?: (response: unknown) => void;
}

export const BROKEN: Reply<never> = {
  type: "lost",
  sent: true,
  reason: "transport",
  details: "the connection broke",
};

export function createStatus(code: number, details = "injected"): Reply<never> {
  return { type: "status", code, details, hint: undefined };
}

export class TappedClient {
  readonly client: OracleClient;
  /** The offset of the client's wall clock. */
  wallOffMs = 0;
  readonly #cluster: FailoverCluster;
  readonly #process = new VirtualProcess(() => undefined);
  #wakesAt = -1;
  /** The total time for which the monotonic clock has stopped, once it resumes at `#resumesAt`. */
  #stoppedMs = 0;
  #resumesAt = 0;

  constructor(
    cluster: FailoverCluster,
    options: ClientOptions,
    chooseFate: (sent: SentRequest) => Fate,
  ) {
    this.#cluster = cluster;
    const create = (world: ClientWorld): OracleClient =>
      OracleClient.inWorld(cluster.ids.map(endpointOf), options, this.#tap(world, chooseFate));
    this.client = cluster["addClient"](create, () => toCaller(undefined));
  }

  get isAsleep(): boolean {
    return this.#cluster.now <= this.#wakesAt;
  }

  /** Suspends the client. A suspended machine, unlike a process, stops its monotonic clock. */
  sleep(ms: number, what: "process" | "machine"): void {
    if (this.isAsleep) return;
    const { timers, now } = this.#cluster;
    this.#wakesAt = now + ms;
    if (what === "machine") {
      this.#stoppedMs += ms;
      this.#resumesAt = this.#wakesAt;
    }
    this.#process.sleep();
    timers.after(ms, () => this.#process.wake(timers));
  }

  #tap(world: ClientWorld, chooseFate: (sent: SentRequest) => Fate): ClientWorld {
    const cluster = this.#cluster;
    const wire = world.transport;
    const delay = (ms: number | "lost", run: () => void): void => {
      if (ms === 0) run();
      else if (ms !== "lost") cluster.timers.after(ms, run);
    };
    const send: typeof wire.send = (endpoint, method, request, done) => {
      const fate = chooseFate({ method, request } as SentRequest);
      const { requestMs = 0, replyMs = 0, substitute, onAnswer } = fate;
      let isAwaited = true;
      const deliver = (reply: Reply<unknown>): void => {
        const receive = (): void => {
          if (isAwaited) done(reply as Parameters<typeof done>[0]);
        };
        delay(replyMs, () => this.#process.deliver(receive, "socket"));
      };
      if (substitute !== undefined) delay(1, () => deliver(substitute));
      delay(requestMs, () =>
        wire.send(endpoint, method, request, (reply) => {
          if (reply.type === "answer") onAnswer?.(reply.value);
          if (substitute === undefined) deliver(reply);
        }),
      );
      return () => {
        isAwaited = false;
      };
    };
    const timers = this.#process.timers(cluster.timers);
    // As in Node, a timer takes at least 1 ms. A tiny delay could fail to advance virtual time.
    const after: typeof timers.after = (ms, run) => timers.after(Math.max(1, ms), run);
    return {
      random: world.random,
      timers: {
        ...extendTimers({ ...timers, after }),
        now: () => Math.max(cluster.now, this.#resumesAt) - this.#stoppedMs,
        wall: () => world.timers.wall() + this.wallOffMs,
      },
      transport: {
        send,
        isReady: (endpoint) => wire.isReady(endpoint),
        connect: (endpoint, done) => wire.connect(endpoint, done),
        // The connections stay open, so that delayed requests still arrive.
        disconnect: () => undefined,
        close: () => undefined,
      },
    };
  }
}
