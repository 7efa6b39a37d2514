/** The methods of `tsoracle.node.v1` for leases. */
import { epochParts } from "../../lib/base/epoch.ts";
import { OVERLOAD } from "../../lib/base/protocol-wording.ts";
import {
  AcquireExclusiveLeaseRequest,
  AcquireExclusiveLeaseResponse,
  type Lease,
  ListLeasesRequest,
  ListLeasesResponse,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { HOLD_LEASE, type RuledUnaryMethod } from "../access/method-rules.ts";
import type { User } from "../access/user.ts";
import { resolvePageSize } from "../listing/page-size.ts";
import { Throttle } from "../listing/throttle.ts";
import type { GrantedLease } from "../requests/leases.ts";
import type { Serving } from "../requests/serving.ts";
import { type Answer, failed, ok } from "../shared/answer.ts";
import { strictly } from "./request.ts";
import { unary } from "./unary.ts";

const SERVICE = "/tsoracle.node.v1.NodeService";
/** The queue is short because a page can pass over the leases of all other users. */
const PAGES_WAITING_MAX = 16;

/** The decoder for the requests of each method. */
export const leaseRequests = {
  AcquireExclusiveLease: strictly(AcquireExclusiveLeaseRequest),
  ListLeases: strictly(ListLeasesRequest),
};

export function leaseMethods(serving: Serving): readonly RuledUnaryMethod[] {
  const throttle = new Throttle({ everyMs: 0, max: PAGES_WAITING_MAX, timers: serving.timers });
  return [
    unary(serving, {
      path: `${SERVICE}/AcquireExclusiveLease`,
      rule: HOLD_LEASE,
      request: leaseRequests.AcquireExclusiveLease,
      response: AcquireExclusiveLeaseResponse,
      answer: async (request) => {
        const answer = await serving.acquireExclusiveLease(request);
        if (!answer.ok) return answer;
        const { granted, created = false, epoch } = answer.value;
        return ok({
          lease: leaseMessage(answer.value),
          granted,
          created,
          epoch: epochParts(epoch),
        });
      },
    }),
    unary(serving, {
      path: `${SERVICE}/ListLeases`,
      rule: { name: "list-leases" },
      request: leaseRequests.ListLeases,
      response: ListLeasesResponse,
      answer: async (request, { user }) =>
        (await throttle.run(() => readPage(serving, user, request))) ??
        failed(
          Status.RESOURCE_EXHAUSTED,
          `${OVERLOAD}: ${throttle.max} requests for a page of leases wait already`,
        ),
    }),
  ];
}

async function readPage(
  serving: Serving,
  user: User,
  { pageSize, pageToken }: ListLeasesRequest,
): Promise<Answer<ListLeasesResponse>> {
  const size = resolvePageSize(pageSize);
  if (!size.ok) return size;
  if (!/^\d{0,16}$/.test(pageToken)) {
    return failed(Status.INVALID_ARGUMENT, "page_token is not from a page of leases");
  }
  const answer = await serving.listLeases({
    after: Number(pageToken),
    count: size.value + 1,
    accepts: (holder) => user.rights.admin || user.mayHold(holder),
  });
  if (!answer.ok) return answer;
  const found = answer.value.leases;
  const leases = found.slice(0, size.value).map(leaseMessage);
  const nextPageToken = found.length > leases.length ? `${leases.at(-1)?.id}` : "";
  return ok({ leases, nextPageToken, epoch: epochParts(answer.value.epoch) });
}

function leaseMessage({ lease, expiresAtMs }: GrantedLease): Lease {
  return {
    id: BigInt(lease.id),
    holder: Buffer.from(lease.holder),
    holderEpoch: lease.holderEpoch,
    ttlMs: BigInt(lease.ttlMs),
    tsUpperBound: BigInt(lease.bound),
    expiresAtMs: BigInt(Math.max(0, expiresAtMs)),
    superseded: lease.supersededBy !== undefined,
  };
}
