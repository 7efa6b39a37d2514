/** Extracts facts from a history: what was granted, and which responses violate the protocol. */

import {
  type Reading,
  readBatch,
  readBlock,
  readBound,
  readLease,
  readTimestamps,
} from "../../../client/answers.ts";
import { classifyFailure } from "../../../client/routing/verdict.ts";
import type {
  EpochAnswer,
  RecordedLeaseGrant,
  Release,
  SafePointRead,
  TimestampGrant,
} from "../../../testing/checkers/oracle.ts";
import type { SequenceRequest } from "../../../testing/checkers/sequences.ts";
import type { Call, CallOf } from "./history.ts";

/** A fact that was extracted from the response to `call`. */
type From<Fact, C extends Call = Call> = Fact & { readonly call: C };

export interface BlocksTaken extends SequenceRequest {
  readonly call: CallOf<"getSeq"> | CallOf<"getSeqBatch">;
}

export interface Frontier {
  readonly frontierMs: bigint;
  readonly call: CallOf<"getSafeFrontier">;
}

export interface Facts {
  readonly timestamps: From<TimestampGrant, CallOf<"getTs">>[];
  /** The epoch of every response that contains one. */
  readonly epochs: From<EpochAnswer>[];
  readonly safePoints: From<SafePointRead>[];
  readonly frontiers: Frontier[];
  /** Block requests that received a response. */
  readonly blocks: BlocksTaken[];
  /** Block requests with an unknown outcome. */
  readonly openBlocks: Omit<BlocksTaken, "answer">[];
  readonly leases: From<RecordedLeaseGrant, CallOf<"acquireLease"> | CallOf<"renewLease">>[];
  readonly releases: Release[];
  /** Responses that do not match their request or are out of range. */
  readonly malformed: { readonly call: Call; readonly detail: string }[];
}

export function extractFacts(calls: readonly Call[]): Facts {
  const facts: Facts = {
    timestamps: [],
    epochs: [],
    safePoints: [],
    frontiers: [],
    blocks: [],
    openBlocks: [],
    leases: [],
    releases: [],
    malformed: [],
  };
  for (const call of calls) addFacts(facts, call);
  return facts;
}

function addFacts(facts: Facts, call: Call): void {
  const { invokedAt, respondedAt } = call;
  const times = { invokedAt, respondedAt };
  /** Records the epoch of a response and returns its value. */
  const valueIn = <T>(reading: Reading<T>): T | undefined => {
    if (reading.type === "malformed") facts.malformed.push({ call, detail: reading.detail });
    if (reading.type !== "value") return undefined;
    if (reading.epoch !== undefined) facts.epochs.push({ epoch: reading.epoch, call, ...times });
    return reading.value;
  };
  switch (call.method) {
    case "getTs": {
      if (call.reply.type !== "answer") return;
      const reading = readTimestamps(call.reply.value, call.request.count);
      const range = valueIn(
        reading.type === "value" ? { ...reading, epoch: reading.value.epoch } : reading,
      );
      if (range !== undefined) {
        facts.timestamps.push({ first: range.first, count: range.count, call, ...times });
      }
      return;
    }
    case "getCurrentMaxSafe": {
      if (call.reply.type !== "answer") return;
      const { maxSafePhysicalMs, epochHi, epochLo } = call.reply.value;
      const bound = valueIn(readBound(maxSafePhysicalMs, epochHi, epochLo));
      if (bound !== undefined) {
        facts.safePoints.push({ safePhysicalMs: BigInt(bound.physicalMs), call, ...times });
      }
      return;
    }
    case "getSafeFrontier": {
      if (call.reply.type !== "answer") return;
      const { frontierPhysicalMs, epochHi, epochLo } = call.reply.value;
      const bound = valueIn(readBound(frontierPhysicalMs, epochHi, epochLo));
      if (bound !== undefined) facts.frontiers.push({ frontierMs: BigInt(bound.physicalMs), call });
      return;
    }
    case "getSeq":
    case "getSeqBatch":
      addBlocks(facts, call, valueIn);
      return;
    case "acquireLease":
    case "renewLease": {
      if (call.reply.type !== "answer") return;
      const id = call.method === "acquireLease" ? call.reply.value.leaseId : call.request.leaseId;
      const lease = valueIn(readLease(id, call.reply.value));
      if (lease === undefined) return;
      facts.leases.push({
        type: call.method === "acquireLease" ? "acquire" : "renew",
        id,
        holder: "", // filled in by `leases.ts`
        bound: BigInt(lease.upperBoundMs),
        expiresAtMs: BigInt(lease.expiresAtMs),
        call,
        ...times,
      });
      return;
    }
    case "releaseLease":
      facts.releases.push({
        id: call.request.leaseId,
        invokedAt,
        respondedAt: call.reply.type === "answer" ? respondedAt : undefined,
      });
      return;
    default:
      return call satisfies never;
  }
}

function addBlocks(
  facts: Facts,
  call: BlocksTaken["call"],
  valueIn: <T>(reading: Reading<T>) => T | undefined,
): void {
  const { invokedAt, respondedAt } = call;
  const blocks = call.method === "getSeq" ? [call.request] : call.request.entries;
  let starts: readonly bigint[] | undefined;
  if (call.method === "getSeq" && call.reply.type === "answer") {
    const block = valueIn(readBlock(call.request, call.reply.value));
    starts = block && [block.start];
  } else if (call.method === "getSeqBatch" && call.reply.type === "answer") {
    starts = valueIn(readBatch(blocks, call.reply.value))?.map(({ start }) => start);
  } else if (mayHaveRun(call)) {
    facts.openBlocks.push({ blocks, invokedAt, call });
  }
  if (starts !== undefined) {
    facts.blocks.push({ blocks, invokedAt, answer: { starts, respondedAt }, call });
  }
}

/** Whether a call may have taken effect, or still may. */
export function mayHaveRun({ method, endpoint, reply }: Call): boolean {
  if (reply.type === "answer") return true;
  const verdict = classifyFailure(method, endpoint, reply);
  return (verdict.type === "lost" || verdict.type === "failed") && verdict.mayBeApplied;
}
