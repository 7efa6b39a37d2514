/** `grpc.health.v1.Health`, for load balancers and Kubernetes gRPC probes. */
import {
  HealthCheckRequest,
  HealthCheckResponse,
  HealthListRequest,
  HealthListResponse,
} from "../../lib/gen/grpc/health/v1/health.ts";
import type { Method, ServerStream, ServerStreamEvents } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { failed, ok } from "../shared/answer.ts";
import { type HealthStates, SERVICE_NAMES, type Watcher } from "./health.ts";
import { strictly } from "./request.ts";
import { immediate } from "./unary.ts";

const SERVICE = "/grpc.health.v1.Health";

/** The decoder for the requests of each method. */
export const healthRequests = {
  Check: strictly(HealthCheckRequest, { stringsName: "service name" }),
  List: strictly(HealthListRequest),
  Watch: strictly(HealthCheckRequest, { stringsName: "service name" }),
};

export function healthMethods(states: HealthStates): readonly Method[] {
  return [
    immediate({
      path: `${SERVICE}/Check`,
      request: healthRequests.Check,
      response: HealthCheckResponse,
      answer: ({ service }) => {
        const status = states.of(service);
        if (status !== undefined) return ok({ status });
        const known = SERVICE_NAMES.map((name) => JSON.stringify(name)).join(", ");
        return failed(Status.NOT_FOUND, `unknown service; there are ${known}`);
      },
    }),
    immediate({
      path: `${SERVICE}/List`,
      request: healthRequests.List,
      response: HealthListResponse,
      answer: () => {
        const statuses = [...states.all()].map(([name, status]) => [name, { status }] as const);
        return ok({ statuses: Object.fromEntries(statuses) });
      },
    }),
    { path: `${SERVICE}/Watch`, open: (stream) => new WatchCall(states, stream) },
  ];
}

class WatchCall implements ServerStreamEvents {
  readonly #states: HealthStates;
  readonly #stream: ServerStream;
  #watcher: Watcher | undefined;

  constructor(states: HealthStates, stream: ServerStream) {
    this.#states = states;
    this.#stream = stream;
  }

  onMessage(message: Uint8Array): void {
    if (this.#watcher !== undefined) {
      return this.#refuse(
        Status.UNIMPLEMENTED,
        "the method accepts one message, and the request has two",
      );
    }
    const received = healthRequests.Watch(message);
    if (received.type === "malformed") {
      return this.#refuse(Status.INVALID_ARGUMENT, received.reason);
    }
    this.#watcher = this.#states.watch(received.request.service, this.#stream);
  }

  onSent(): void {
    if (this.#watcher !== undefined) this.#states.onSent(this.#watcher);
  }

  onHalfClosed(): void {
    if (this.#watcher === undefined) {
      this.#refuse(Status.UNIMPLEMENTED, "the method needs a message, and the request has none");
    }
  }

  onLost(): void {
    if (this.#watcher !== undefined) this.#states.remove(this.#watcher);
  }

  #refuse(code: Status, details: string): void {
    this.onLost();
    this.#stream.end(code, details);
  }
}
