/** Failpoints that drop a request or its answer, around every method of `TsoService`. */
import { failpointsArmed, isDropped } from "../../base/failpoints.ts";
import type { Caller, UnaryCall } from "../../grpc/core/service.ts";
import type { RuledUnaryMethod } from "../access/method-rules.ts";

export function withFailpoints(method: RuledUnaryMethod): RuledUnaryMethod {
  return {
    ...method,
    handle: (request, call) => {
      if (!failpointsArmed()) return method.handle(request, call);
      if (!isDropped("server/request")) method.handle(request, new BreakableCall(call));
    },
  };
}

class BreakableCall implements UnaryCall {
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

  reply(...answer: Parameters<UnaryCall["reply"]>): void {
    if (!isDropped("server/before-answer")) this.#call.reply(...answer);
  }

  fail(...failure: Parameters<UnaryCall["fail"]>): void {
    if (!isDropped("server/before-refusal")) this.#call.fail(...failure);
  }
}
