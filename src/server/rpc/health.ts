/** The states that `grpc.health.v1` reports, and the callers that watch them. */

import { OVERLOAD } from "../../lib/base/protocol-wording.ts";
import {
  HealthCheckResponse,
  HealthCheckResponse_ServingStatus,
} from "../../lib/gen/grpc/health/v1/health.ts";
import type { ServerStream } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import { encode } from "./unary.ts";

export type Health = HealthCheckResponse_ServingStatus;

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = HealthCheckResponse_ServingStatus;

/** The node state from which the health of each service is derived. */
export interface NodeHealth {
  /** Whether this node is serving or knows the leader. */
  readonly isReady: boolean;
  /** Whether this node is serving as the leader. */
  readonly isServing: boolean;
}

/** The services, and when each is `SERVING` while the node runs. `""` is the node itself. */
const SERVICES = new Map<string, (node: NodeHealth) => boolean>([
  ["", () => true],
  ["tsoracle.v1.TsoService", ({ isReady }) => isReady],
  ["tsoracle.node.v1.NodeService", () => true],
  ["tsoracle.leader", ({ isServing }) => isServing],
]);
export const SERVICE_NAMES = [...SERVICES.keys()];

/** Maximum number of Watch calls across all connections. Each uses about 3 KB. */
export const WATCHERS_MAX = 20_000;
/** The number of watchers notified per event loop turn, so that other calls are not delayed. */
const WATCHERS_AT_A_TIME = 200;
/** Polling interval while there are watchers, in ms. A stalled write raises no event. */
const COMPARE_MS = 1_000;

const MESSAGES: ReadonlyMap<Health, Uint8Array> = new Map(
  [SERVING, NOT_SERVING, SERVICE_UNKNOWN].map((status) => [
    status,
    encode(HealthCheckResponse, { status }),
  ]),
);

/** One Watch call. It has no queue, so a slow client may skip states but always gets the latest. */
export class Watcher {
  readonly service: string | undefined;
  readonly stream: ServerStream;
  sent: Health | undefined;
  isBlocked = false;

  constructor(service: string | undefined, stream: ServerStream) {
    this.service = service;
    this.stream = stream;
  }
}

export class HealthStates {
  readonly #read: () => NodeHealth;
  readonly #timers: ServerTimers;
  readonly #watchers = new Set<Watcher>();
  #states: ReadonlyMap<string, Health> = new Map();
  #hasEnded = false;
  #isClosed = false;
  /**
   * Whether watchers are being notified. "again" means that the states changed during that round.
   */
  #notifying: "no" | "yes" | "again" = "no";
  #stopComparing: (() => void) | undefined;

  constructor(read: () => NodeHealth, timers: ServerTimers) {
    this.#read = read;
    this.#timers = timers;
  }

  /** Returns the health of a service, or `undefined` if the service is unknown. */
  of(service: string): Health | undefined {
    return this.all().get(service);
  }

  all(): ReadonlyMap<string, Health> {
    this.compare();
    return this.#states;
  }

  /**
   * Refreshes the states on each of `changes`. The end of `changes` means that the node stopped.
   */
  async follow(changes: AsyncIterable<unknown>): Promise<void> {
    for await (const _ of changes) this.compare();
    this.end();
  }

  /** Refreshes the states, and notifies the watchers if any state has changed. */
  compare(): void {
    const states = this.#statesNow();
    if (SERVICE_NAMES.every((name) => states.get(name) === this.#states.get(name))) return;
    this.#states = states;
    this.#notifyAll();
  }

  /** Marks all services NOT_SERVING, because the node has stopped or is about to close. */
  end(): void {
    this.#hasEnded = true;
    this.compare();
  }

  /** Sends NOT_SERVING to all watchers and ends their calls. */
  close(): void {
    this.#isClosed = true;
    this.end();
    this.#notifyAll();
  }

  /** Sends the current state of `service`, and then each change. */
  watch(service: string, stream: ServerStream): Watcher {
    // The name of an unknown service is not kept, because it may be long.
    const watcher = new Watcher(SERVICES.has(service) ? service : undefined, stream);
    if (this.#watchers.size >= WATCHERS_MAX) {
      stream.end(Status.RESOURCE_EXHAUSTED, `${OVERLOAD}: ${WATCHERS_MAX} calls of Watch are open`);
      return watcher;
    }
    this.#watchers.add(watcher);
    this.#stopComparing ??= this.#timers.every(COMPARE_MS, () => this.compare());
    this.compare();
    this.#notify(watcher);
    return watcher;
  }

  /** Called when the client has read everything that was sent to `watcher`. */
  onSent(watcher: Watcher): void {
    watcher.isBlocked = false;
    if (this.#watchers.has(watcher)) this.#notify(watcher);
  }

  remove(watcher: Watcher): void {
    this.#watchers.delete(watcher);
    if (this.#watchers.size > 0) return;
    this.#stopComparing?.();
    this.#stopComparing = undefined;
  }

  #statesNow(): ReadonlyMap<string, Health> {
    const node = this.#hasEnded ? undefined : this.#read();
    return new Map(
      [...SERVICES].map(([name, isServing]) => [
        name,
        node !== undefined && isServing(node) ? SERVING : NOT_SERVING,
      ]),
    );
  }

  #notifyAll(): void {
    if (this.#notifying !== "no") {
      this.#notifying = "again";
      return;
    }
    this.#notifying = "yes";
    const left = this.#watchers.values();
    const notifySome = (): void => {
      for (let count = 0; count < WATCHERS_AT_A_TIME; count++) {
        const { done, value } = left.next();
        if (done === true) {
          const isChanged = this.#notifying === "again";
          this.#notifying = "no";
          if (isChanged) this.#notifyAll();
          return;
        }
        this.#notify(value);
      }
      this.#timers.soon(notifySome);
    };
    notifySome();
  }

  #notify(watcher: Watcher): void {
    const { service, stream } = watcher;
    const state = service === undefined ? SERVICE_UNKNOWN : this.#states.get(service);
    const message = state !== undefined && MESSAGES.get(state);
    if (message && state !== watcher.sent && (!watcher.isBlocked || this.#isClosed)) {
      watcher.sent = state;
      watcher.isBlocked = !stream.send(message);
    }
    if (!this.#isClosed) return;
    this.remove(watcher);
    stream.end(Status.UNAVAILABLE, "the server is shutting down");
  }
}
