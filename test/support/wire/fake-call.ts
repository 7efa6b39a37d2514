/** Calls a gRPC method without a network, and captures its response. */
import {
  ANONYMOUS_CALLER,
  type Caller,
  type Field,
  type UnaryMethod,
} from "../../../src/lib/grpc/core/service.ts";
import type { Status } from "../../../src/lib/grpc/core/status.ts";

export interface CallAnswer {
  readonly code: Status;
  readonly details: string;
  readonly message: Uint8Array | undefined;
  readonly trailers: readonly Field[];
}

/**
 * The request's bytes are valid only until the method returns, and the response's only until
 * `reply` returns, as on a connection that reuses its buffers.
 */
export function callMethod(
  methods: readonly UnaryMethod[],
  name: string,
  request: Uint8Array,
  caller: Caller = ANONYMOUS_CALLER,
): Promise<CallAnswer> {
  const method = methods.find(({ path }) => path.endsWith(`/${name}`));
  if (method === undefined) throw new Error(`there is no method ${name}`);
  return new Promise((resolve) => {
    const bytes = new Uint8Array(request);
    method.handle(bytes, {
      caller,
      isAwaited: true,
      reply: (message, trailers = []) =>
        resolve({ code: 0, details: "", message: new Uint8Array(message), trailers }),
      fail: (code, details, trailers = []) =>
        resolve({ code, details, message: undefined, trailers }),
    });
    bytes.fill(0xff);
  });
}
