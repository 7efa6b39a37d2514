/**
 * GetTs. Its messages are encoded and decoded by hand, because the generated code would dominate
 * the cost of a call.
 */
import { epochParts } from "../../lib/base/epoch.ts";
import { GetTsRequest, GetTsResponse } from "../../lib/gen/tsoracle/v1/tso.ts";
import type { UnaryCall } from "../../lib/grpc/core/service.ts";
import type { Grant } from "../../oracle/rules/allocator.ts";
import type { RuledUnaryMethod } from "../access/method-rules.ts";
import { User } from "../access/user.ts";
import type { ActiveLeadership } from "../leader/gate.ts";
import type { Serving } from "../requests/serving.ts";
import type { TimestampRequest } from "../requests/timestamp-batcher.ts";
import { type Failure, invalid, timestampFailure } from "../shared/answer.ts";
import type { MethodMeter } from "../shared/measures.ts";
import { type Received, readFinalVarint, strictly } from "./request.ts";

/** Field tags. */
const TAG = { count: 0x08, physicalMs: 0x08, logicalStart: 0x10, grantedCount: 0x18 };
/** Five tags, plus at most 7, 3, 3, 10 and 10 bytes for their varints. */
const ANSWER_BYTES_MAX = 38;

export function getTsMethod(path: string, serving: Serving): RuledUnaryMethod {
  const meter = serving.measures.meterOf(path);
  const method = { meter, writer: new AnswerWriter() };
  return {
    path,
    rule: "timestamps",
    handle: (bytes, call) => {
      serving.counters.requests += 1;
      const user = serving.access.admit(call, meter.method, "timestamps");
      if (!(user instanceof User)) return meter.fail(call, user.failure);
      const received = readGetTs(bytes);
      if (received.type === "malformed") return meter.fail(call, invalid(received.reason));
      const { count } = received.request;
      if (count === 0) return meter.fail(call, invalid("count must be >= 1"));
      meter.requests += 1;
      serving.takeTimestamps(new GetTsCall(count, call, method));
    },
  };
}

const readGenerated = strictly(GetTsRequest);

/**
 * Decodes a request that has only a count below 2^28. Every other request goes to the generated
 * code.
 */
export function readGetTs(bytes: Uint8Array): Received<GetTsRequest> {
  const count = bytes[0] === TAG.count ? readFinalVarint(bytes, 1) : undefined;
  return count === undefined ? readGenerated(bytes) : { type: "read", request: { count } };
}

/** The state shared by all GetTs calls. */
interface GetTsMethod {
  readonly meter: MethodMeter;
  readonly writer: AnswerWriter;
}

class GetTsCall implements TimestampRequest {
  readonly count: number;
  readonly #call: UnaryCall;
  readonly #method: GetTsMethod;

  constructor(count: number, call: UnaryCall, method: GetTsMethod) {
    this.count = count;
    this.#call = call;
    this.#method = method;
  }

  granted(grant: Grant, leadership: ActiveLeadership): void {
    const { meter, writer } = this.#method;
    meter.reply(this.#call, writer.write(grant, leadership));
  }

  failed(failure: Failure): void {
    this.#method.meter.fail(this.#call, timestampFailure(failure));
  }
}

/** Encodes the same bytes as the generated code. All responses share one buffer. */
export class AnswerWriter {
  readonly #bytes = new Uint8Array(ANSWER_BYTES_MAX);
  /**
   * A preallocated view for each possible length. Creating a view takes longer than encoding a
   * response.
   */
  readonly #views = Array.from({ length: ANSWER_BYTES_MAX + 1 }, (_, length) =>
    this.#bytes.subarray(0, length),
  );
  /**
   * The leadership whose epoch is cached in `#epoch`. The epoch fields come last in the message and
   * change only with the leadership.
   */
  #leadership: Pick<ActiveLeadership, "epoch"> | undefined;
  #epoch = new Uint8Array();

  /** The returned view is valid until the next call. */
  write(
    { physicalMs, logicalStart, count }: Grant,
    leadership: Pick<ActiveLeadership, "epoch">,
  ): Uint8Array {
    if (leadership !== this.#leadership) this.#begin(leadership);
    const bytes = this.#bytes;
    let end = 0;
    if (physicalMs !== 0) {
      bytes[end++] = TAG.physicalMs;
      end = writeVarint(bytes, end, physicalMs);
    }
    if (logicalStart !== 0) {
      bytes[end++] = TAG.logicalStart;
      end = writeVarint(bytes, end, logicalStart);
    }
    bytes[end++] = TAG.grantedCount;
    end = writeVarint(bytes, end, count);
    for (const byte of this.#epoch) bytes[end++] = byte;
    return this.#views[end] ?? bytes.subarray(0, end);
  }

  #begin(leadership: Pick<ActiveLeadership, "epoch">): void {
    const { hi, lo } = epochParts(leadership.epoch);
    this.#epoch = GetTsResponse.encode({
      physicalMs: 0n,
      logicalStart: 0,
      count: 0,
      epochHi: hi,
      epochLo: lo,
    }).finish(); // fields that are zero are omitted
    this.#leadership = leadership;
  }
}

/** Writes a varint of at most 53 bits. Returns the position after it. */
function writeVarint(bytes: Uint8Array, at: number, value: number): number {
  let end = at;
  let rest = value;
  // `>>>` works on 32 bits only
  for (; rest >= 2 ** 32; rest = Math.floor(rest / 128)) bytes[end++] = (rest & 0x7f) | 0x80;
  for (; rest >= 0x80; rest >>>= 7) bytes[end++] = rest | 0x80;
  bytes[end++] = rest;
  return end;
}
