/** GetSeq, the second most frequent call. The usual form of its request is decoded by hand. */
import { epochParts } from "../../lib/base/epoch.ts";
import { GetSeqRequest, GetSeqResponse } from "../../lib/gen/tsoracle/v1/tso.ts";
import type { UnaryCall } from "../../lib/grpc/core/service.ts";
import { blockStart } from "../../oracle/rules/blocks.ts";
import { forbidsTaking, type RuledUnaryMethod } from "../access/method-rules.ts";
import { User } from "../access/user.ts";
import type { ActiveLeadership } from "../leader/gate.ts";
import type { BlocksRequest, Serving } from "../requests/serving.ts";
import { type Failure, invalid } from "../shared/answer.ts";
import type { MethodMeter } from "../shared/measures.ts";
import { type Received, readFinalVarint, strictly } from "./request.ts";
import { encode } from "./unary.ts";

const TAG = { key: 0x0a, count: 0x10 };

export function getSeqMethod(path: string, serving: Serving): RuledUnaryMethod {
  const meter = serving.measures.meterOf(path);
  return {
    path,
    rule: "take",
    handle: (bytes, call) => {
      serving.counters.requests += 1;
      const user = serving.access.admit(call, meter.method, "take");
      if (!(user instanceof User)) return meter.fail(call, user.failure);
      const received = readGetSeq(bytes);
      if (received.type === "malformed") return meter.fail(call, invalid(received.reason));
      meter.requests += 1;
      const request = new GetSeqCall(received.request, user, call, meter);
      const forbidden = forbidsTaking(user, request.group);
      if (forbidden === undefined) serving.takeBlocks(request);
      else request.failed(serving.access.deny(call, meter.method, user, forbidden).failure);
    },
  };
}

const readGenerated = strictly(GetSeqRequest);

/**
 * Decodes an ASCII key followed by a count, with the result that the generated code would give.
 * Every other request goes to the generated code.
 */
export function readGetSeq(bytes: Uint8Array): Received<GetSeqRequest> {
  const length = bytes[1] ?? 0;
  const end = 2 + length;
  if (bytes[0] !== TAG.key || length >= 0x80 || bytes[end] !== TAG.count) {
    return readGenerated(bytes);
  }
  const count = readFinalVarint(bytes, end + 1);
  if (count === undefined) return readGenerated(bytes);
  const units = new Array<number>(length);
  for (let at = 0; at < length; at++) {
    const byte = bytes[2 + at] ?? 0;
    if (byte >= 0x80) return readGenerated(bytes);
    units[at] = byte;
  }
  return { type: "read", request: { key: String.fromCharCode.apply(undefined, units), count } };
}

class GetSeqCall implements BlocksRequest {
  readonly group: readonly [GetSeqRequest];
  readonly user: User;
  readonly meter: MethodMeter;
  readonly #call: UnaryCall;

  constructor(request: GetSeqRequest, user: User, call: UnaryCall, meter: MethodMeter) {
    this.group = [request];
    this.user = user;
    this.meter = meter;
    this.#call = call;
  }

  get isAwaited(): boolean {
    return this.#call.isAwaited;
  }

  granted(starts: readonly bigint[], { epoch }: ActiveLeadership): void {
    const [{ key, count }] = this.group;
    const start = blockStart(starts, 0);
    const message = encode(GetSeqResponse, { key, start, count, epoch: epochParts(epoch) });
    this.meter.reply(this.#call, message);
  }

  failed(failure: Failure): void {
    this.meter.fail(this.#call, failure);
  }
}
