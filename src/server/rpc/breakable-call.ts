/** Failpoints that drop a request or its answer, around every method of `TsoService`. */
import { failpointsArmed, isDropped } from "../../lib/base/failpoints.ts";
import { ForwardingCall } from "../../lib/grpc/core/forwarding-call.ts";
import type { UnaryCall } from "../../lib/grpc/core/service.ts";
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

class BreakableCall extends ForwardingCall {
  override reply(...answer: Parameters<UnaryCall["reply"]>): void {
    if (!isDropped("server/before-answer")) super.reply(...answer);
  }

  override fail(...failure: Parameters<UnaryCall["fail"]>): void {
    if (!isDropped("server/before-refusal")) super.fail(...failure);
  }
}
