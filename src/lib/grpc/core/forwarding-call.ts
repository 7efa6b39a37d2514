import type { Caller, Field, UnaryCall } from "./service.ts";
import type { Status } from "./status.ts";

/**
 * Passes everything to another call, so that a subclass can change one kind of response. It is a
 * class because the getters of an object literal keep their call alive until a full garbage
 * collection.
 */
export class ForwardingCall implements UnaryCall {
  readonly #call: UnaryCall;

  constructor(call: UnaryCall) {
    this.#call = call;
  }

  get caller(): Caller {
    return this.#call.caller;
  }

  get isAwaited(): boolean {
    return this.#call.isAwaited;
  }

  reply(message: Uint8Array, trailers?: readonly Field[]): void {
    this.#call.reply(message, trailers);
  }

  fail(code: Status, details: string, trailers?: readonly Field[]): void {
    this.#call.fail(code, details, trailers);
  }
}
