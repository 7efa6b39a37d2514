/**
 * `tsoracle.v1.TsoService`. Statuses, messages and the order of checks are fixed by
 * `docs/reference/grpc.md`.
 */
import { epochParts } from "../../lib/base/epoch.ts";
import { LEASE_WORDS } from "../../lib/base/protocol-wording.ts";
import {
  AcquireLeaseRequest,
  AcquireLeaseResponse,
  GetCurrentMaxSafeRequest,
  GetCurrentMaxSafeResponse,
  GetSafeFrontierRequest,
  GetSafeFrontierResponse,
  GetSeqBatchRequest,
  GetSeqBatchResponse,
  ReleaseLeaseRequest,
  ReleaseLeaseResponse,
  RenewLeaseRequest,
  RenewLeaseResponse,
} from "../../lib/gen/tsoracle/v1/tso.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { blockStart } from "../../oracle/rules/blocks.ts";
import { ANY_USER, HOLD_LEASE, type RuledUnaryMethod, TAKE_ALL } from "../access/method-rules.ts";
import { UNRESTRICTED } from "../access/user.ts";
import type { Serving } from "../requests/serving.ts";
import { type Answer, failed, ok, okWithHint } from "../shared/answer.ts";
import { withFailpoints } from "./breakable-call.ts";
import { getSeqMethod, readGetSeq } from "./get-seq.ts";
import { getTsMethod, readGetTs } from "./get-ts.ts";
import { strictly } from "./request.ts";
import { type Admitted, unary } from "./unary.ts";

const SERVICE = "/tsoracle.v1.TsoService";

/** The decoder for the requests of each method. */
export const tsoRequests = {
  GetTs: readGetTs,
  GetCurrentMaxSafe: strictly(GetCurrentMaxSafeRequest),
  GetSeq: readGetSeq,
  GetSeqBatch: strictly(GetSeqBatchRequest, { nestedField: 1 }),
  AcquireLease: strictly(AcquireLeaseRequest),
  RenewLease: strictly(RenewLeaseRequest),
  ReleaseLease: strictly(ReleaseLeaseRequest),
  GetSafeFrontier: strictly(GetSafeFrontierRequest),
};

export function tsoMethods(serving: Serving): readonly RuledUnaryMethod[] {
  return createMethods(serving).map(withFailpoints);
}

function createMethods(serving: Serving): readonly RuledUnaryMethod[] {
  return [
    getTsMethod(`${SERVICE}/GetTs`, serving),
    unary(serving, {
      path: `${SERVICE}/GetCurrentMaxSafe`,
      rule: ANY_USER,
      request: tsoRequests.GetCurrentMaxSafe,
      response: GetCurrentMaxSafeResponse,
      answer: async () => {
        const point = await serving.safePoint();
        if (point === undefined) {
          return okWithHint({ maxSafePhysicalMs: 0n, epochHi: 0n, epochLo: 0n }, serving.hint);
        }
        const { hi, lo } = epochParts(point.epoch);
        return ok({ maxSafePhysicalMs: BigInt(point.physicalMs), epochHi: hi, epochLo: lo });
      },
    }),
    getSeqMethod(`${SERVICE}/GetSeq`, serving),
    unary(serving, {
      path: `${SERVICE}/GetSeqBatch`,
      rule: TAKE_ALL,
      request: tsoRequests.GetSeqBatch,
      response: GetSeqBatchResponse,
      answer: async ({ entries }, { user }) => {
        serving.measures.batchKeys.observe(entries.length);
        const answer = await serving.getBlocks(entries, user);
        if (!answer.ok) return answer;
        const { starts, epoch } = answer.value;
        return ok({
          grants: entries.map(({ key, count }, index) => ({
            key,
            start: blockStart(starts, index),
            count,
          })),
          epoch: epochParts(epoch),
        });
      },
    }),
    unary(serving, {
      path: `${SERVICE}/AcquireLease`,
      rule: HOLD_LEASE,
      request: tsoRequests.AcquireLease,
      response: AcquireLeaseResponse,
      answer: async ({ holder, holderEpoch, ttlMs }) => {
        const answer = await serving.acquireLease({ holder, holderEpoch, ttlMs });
        if (!answer.ok) return answer;
        const { lease, expiresAtMs, epoch } = answer.value;
        return ok({
          leaseId: BigInt(lease.id),
          tsUpperBound: BigInt(lease.bound),
          expiresAtMs: BigInt(expiresAtMs),
          epoch: epochParts(epoch),
        });
      },
    }),
    unary(serving, {
      path: `${SERVICE}/RenewLease`,
      rule: { name: "leases" },
      request: tsoRequests.RenewLease,
      response: RenewLeaseResponse,
      answer: async ({ leaseId }, admitted) => {
        const found =
          admitted.user === UNRESTRICTED ? FOUND : await findLease(serving, leaseId, admitted);
        if (!found.ok) return found;
        if (!found.value) {
          return failed(Status.NOT_FOUND, `${LEASE_WORDS.unknown} id ${leaseId}`);
        }
        const answer = await serving.renewLease(leaseId);
        if (!answer.ok) return answer;
        const { lease, expiresAtMs, epoch } = answer.value;
        return ok({
          tsUpperBound: BigInt(lease.bound),
          expiresAtMs: BigInt(expiresAtMs),
          epoch: epochParts(epoch),
        });
      },
    }),
    unary(serving, {
      path: `${SERVICE}/ReleaseLease`,
      rule: { name: "leases" },
      request: tsoRequests.ReleaseLease,
      response: ReleaseLeaseResponse,
      answer: async ({ leaseId }, admitted) => {
        const found =
          admitted.user === UNRESTRICTED ? FOUND : await findLease(serving, leaseId, admitted);
        const answer = found.ok && found.value ? await serving.releaseLease(leaseId) : found;
        return answer.ok ? ok({}) : answer;
      },
    }),
    unary(serving, {
      path: `${SERVICE}/GetSafeFrontier`,
      rule: ANY_USER,
      request: tsoRequests.GetSafeFrontier,
      response: GetSafeFrontierResponse,
      answer: async () => {
        const frontier = await serving.frontier();
        if (frontier === undefined) {
          return okWithHint({ frontierPhysicalMs: 0n, epochHi: 0n, epochLo: 0n }, serving.hint);
        }
        const { hi, lo } = epochParts(frontier.epoch);
        return ok({ frontierPhysicalMs: BigInt(frontier.physicalMs), epochHi: hi, epochLo: lo });
      },
    }),
  ];
}

const FOUND = ok(true);

/**
 * Returns whether a lease exists, or a refusal if the user may not hold it. An ID never changes its
 * holder, so any view that has the lease will do. If a current view lacks it, no command may be
 * submitted: IDs are predictable, and another user's lease could get this one in the meantime.
 */
async function findLease(
  serving: Serving,
  id: bigint,
  { user, deny }: Admitted,
): Promise<Answer<boolean>> {
  let lease = serving.view.lease(Number(id));
  if (lease === undefined) {
    const read = await serving.readView();
    if (!read.ok) return read;
    lease = read.value.view.lease(Number(id));
  }
  if (lease === undefined) return ok(false);
  return user.mayHold(lease.holder) ? FOUND : deny(`renew or release lease ${id}`);
}
