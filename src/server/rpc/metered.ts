/** Counts the calls of methods that do not count them themselves, by the status that ends them. */
import type {
  Method,
  ServerStream,
  ServerStreamEvents,
  StreamMethod,
  UnaryMethod,
} from "../../grpc/core/service.ts";
import { Status } from "../../grpc/core/status.ts";
import type { Measures, MethodMeter } from "../shared/measures.ts";

export function metered(methods: readonly Method[], measures: Measures): readonly Method[] {
  return methods.map((method) => {
    const meter = measures.meterOf(method.path);
    return "open" in method ? meteredStream(method, meter) : meteredUnary(method, meter);
  });
}

function meteredUnary(method: UnaryMethod, meter: MethodMeter): UnaryMethod {
  return {
    path: method.path,
    handle: (request, call) =>
      method.handle(request, {
        get isAwaited() {
          return call.isAwaited;
        },
        reply: (message, trailers) => meter.reply(call, message, trailers),
        fail: (code, details, trailers) =>
          meter.fail(call, { code, details, ...(trailers && { trailers }) }),
      }),
  };
}

function meteredStream({ path, open }: StreamMethod, meter: MethodMeter): StreamMethod {
  return {
    path,
    open: (stream) => {
      const metered = new MeteredStream(stream, meter);
      const events = open(metered);
      return {
        onMessage: (message) => events.onMessage(message),
        onSent: () => events.onSent(),
        onHalfClosed: () => events.onHalfClosed(),
        onLost: (reason) => {
          metered.count(Status.CANCELLED);
          events.onLost(reason);
        },
      } satisfies ServerStreamEvents;
    },
  };
}

class MeteredStream implements ServerStream {
  readonly #stream: ServerStream;
  readonly #meter: MethodMeter;
  #isCounted = false;

  constructor(stream: ServerStream, meter: MethodMeter) {
    this.#stream = stream;
    this.#meter = meter;
  }

  get headers(): ServerStream["headers"] {
    return this.#stream.headers;
  }

  count(status: Status): void {
    if (!this.#isCounted) this.#meter.count(status);
    this.#isCounted = true;
  }

  send(...parts: readonly Uint8Array[]): boolean {
    return this.#stream.send(...parts);
  }

  end(...[code, ...rest]: Parameters<ServerStream["end"]>): void {
    this.count(code);
    this.#stream.end(code, ...rest);
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }
}
