/**
 * Validates and converts server responses. A response that violates the contract in
 * `docs/reference/grpc.md` is reported as malformed, and its content never reaches a caller.
 */
import { type Epoch, epochFromParts } from "../lib/base/epoch.ts";
import type {
  EpochWire,
  GetSeqBatchResponse,
  GetSeqResponse,
  GetTsResponse,
  SeqGrantEntry,
} from "../lib/gen/tsoracle/v1/tso.ts";
import { GRANT_COUNT_MAX, PHYSICAL_MS_MAX, packTimestamp } from "../oracle/rules/timestamp.ts";
import type { BlockRequest } from "./arguments.ts";
import type { LeaseGrant, SequenceBlock, TimeBound, TimestampRange } from "./results.ts";

/** The result of validating a response. */
export type Reading<T> =
  /** `epoch` is undefined if the response does not contain one. */
  | { readonly type: "value"; readonly value: T; readonly epoch: Epoch | undefined }
  /** A non-leader answers `getSafeFrontier` and `getCurrentMaxSafe` with zeros, not an error. */
  | { readonly type: "not-leader" }
  | Malformed;

export interface Malformed {
  readonly type: "malformed";
  readonly detail: string;
}

/** Validates the response to a request for `requested` timestamps. */
export function readTimestamps(
  { physicalMs, logicalStart, count, epochHi, epochLo }: GetTsResponse,
  requested: number,
): { readonly type: "value"; readonly value: TimestampRange } | Malformed {
  if (count !== requested) return malformed(`returned ${count} timestamps instead of ${requested}`);
  if (physicalMs > PHYSICAL_MS_MAX || logicalStart + count > GRANT_COUNT_MAX) {
    return malformed(
      `returned timestamps out of range: physical part ${physicalMs}, logical parts ${logicalStart} to ${logicalStart + count - 1}`,
    );
  }
  const first = packTimestamp({ physicalMs: Number(physicalMs), logical: logicalStart });
  return { type: "value", value: { first, count, epoch: epochFromParts(epochHi, epochLo) } };
}

export function readBlock(requested: BlockRequest, answer: GetSeqResponse): Reading<SequenceBlock> {
  if (answer.epoch === undefined) return WITHOUT_EPOCH;
  return readGrant(requested, answer, decodeEpoch(answer.epoch));
}

export function readBatch(
  requested: readonly BlockRequest[],
  answer: GetSeqBatchResponse,
): Reading<SequenceBlock[]> {
  if (answer.epoch === undefined) return WITHOUT_EPOCH;
  const { grants } = answer;
  if (grants.length !== requested.length) {
    return malformed(`returned ${grants.length} blocks instead of ${requested.length}`);
  }
  const epoch = decodeEpoch(answer.epoch);
  const blocks: SequenceBlock[] = [];
  for (const [index, request] of requested.entries()) {
    const reading = readGrant(request, grants[index], epoch);
    if (reading.type !== "value") return reading;
    blocks.push(reading.value);
  }
  return { type: "value", value: blocks, epoch };
}

export function readLease(
  id: bigint,
  answer: {
    readonly tsUpperBound: bigint;
    readonly expiresAtMs: bigint;
    readonly epoch: EpochWire | undefined;
  },
): Reading<LeaseGrant> {
  const { tsUpperBound, expiresAtMs } = answer;
  if (answer.epoch === undefined) return WITHOUT_EPOCH;
  if (tsUpperBound > PHYSICAL_MS_MAX || expiresAtMs > BigInt(Number.MAX_SAFE_INTEGER)) {
    return malformed(
      `returned a lease out of range: bound ${tsUpperBound} ms, expiry ${expiresAtMs} ms`,
    );
  }
  const epoch = decodeEpoch(answer.epoch);
  const value = {
    id,
    upperBoundMs: Number(tsUpperBound),
    expiresAtMs: Number(expiresAtMs),
    epoch,
  };
  return { type: "value", value, epoch };
}

export function readBound(
  physicalMs: bigint,
  epochHi: bigint,
  epochLo: bigint,
): Reading<TimeBound> {
  const epoch = epochFromParts(epochHi, epochLo);
  if (physicalMs === 0n && epoch === 0n) return { type: "not-leader" };
  if (physicalMs > PHYSICAL_MS_MAX) {
    return malformed(
      `returned a bound of ${physicalMs} ms, which exceeds the largest possible timestamp`,
    );
  }
  return { type: "value", value: { physicalMs: Number(physicalMs), epoch }, epoch };
}

function readGrant(
  requested: BlockRequest,
  grant: SeqGrantEntry | undefined,
  epoch: Epoch,
): Reading<SequenceBlock> {
  if (grant === undefined || grant.key !== requested.key || grant.count !== requested.count) {
    return malformed(
      `returned ${grant?.count} of ${JSON.stringify(grant?.key)} instead of ${requested.count} of ${JSON.stringify(requested.key)}`,
    );
  }
  const { key, count } = requested;
  return { type: "value", value: { key, count, start: grant.start, epoch }, epoch };
}

function decodeEpoch({ hi, lo }: EpochWire): Epoch {
  return epochFromParts(hi, lo);
}

function malformed(detail: string): Malformed {
  return { type: "malformed", detail };
}

const WITHOUT_EPOCH = malformed("returned a response without an epoch");
