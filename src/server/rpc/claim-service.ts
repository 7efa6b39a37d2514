/** The methods of `tsoracle.node.v1` for claims and sessions. */
import { epochParts } from "../../lib/base/epoch.ts";
import { OVERLOAD } from "../../lib/base/protocol-wording.ts";
import {
  ClaimSeqRequest,
  ClaimSeqResponse,
  CloseSessionRequest,
  CloseSessionResponse,
  ListClaimsRequest,
  ListClaimsResponse,
  OpenSessionRequest,
  OpenSessionResponse,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { READ_KEY, type RuledUnaryMethod } from "../access/method-rules.ts";
import { ClaimPages } from "../listing/claim-pages.ts";
import { resolvePageSize } from "../listing/page-size.ts";
import { Throttle } from "../listing/throttle.ts";
import type { Serving } from "../requests/serving.ts";
import { failed, ok, refusedBy } from "../shared/answer.ts";
import { answerClaimSeq } from "./claim-seq.ts";
import { strictly } from "./request.ts";
import { unary } from "./unary.ts";

const SERVICE = "/tsoracle.node.v1.NodeService";
/** The queue is short because each page may need to scan every claim of its sequence. */
const PAGES_WAITING_MAX = 16;

/** The decoder for the requests of each method. */
export const claimRequests = {
  OpenSession: strictly(OpenSessionRequest),
  CloseSession: strictly(CloseSessionRequest),
  ClaimSeq: strictly(ClaimSeqRequest, { nestedField: 1 }),
  ListClaims: strictly(ListClaimsRequest),
};

export function claimMethods(serving: Serving): readonly RuledUnaryMethod[] {
  const throttle = new Throttle({ everyMs: 0, max: PAGES_WAITING_MAX, timers: serving.timers });
  const pages = new ClaimPages(serving.timers);
  return [
    unary(serving, {
      path: `${SERVICE}/ClaimSeq`,
      rule: { name: "take" },
      request: claimRequests.ClaimSeq,
      response: ClaimSeqResponse,
      answer: (request, admitted) => answerClaimSeq(serving, request, admitted),
    }),
    unary(serving, {
      path: `${SERVICE}/OpenSession`,
      rule: { name: "take" },
      request: claimRequests.OpenSession,
      response: OpenSessionResponse,
      answer: async (_, { user }) => {
        const opening = serving.claims.openSession();
        const answer = await (serving.access.rules === undefined
          ? opening
          : serving.sessionOwners.bindNew(user, opening));
        if (!answer.ok) return answer;
        const { id, epoch } = answer.value;
        return ok({ id: BigInt(id), epoch: epochParts(epoch) });
      },
    }),
    unary(serving, {
      path: `${SERVICE}/CloseSession`,
      rule: { name: "take" },
      request: claimRequests.CloseSession,
      response: CloseSessionResponse,
      answer: async ({ id }, { user }) => {
        const { access, sessionOwners } = serving;
        // Closing does not bind a session. One that has no owner here is left to expire.
        if (access.rules !== undefined && !sessionOwners.isOwner(user, Number(id))) {
          const read = await serving.readView();
          return read.ok ? ok({ epoch: epochParts(read.value.epoch) }) : read;
        }
        const answer = await serving.claims.closeSession(Number(id));
        return answer.ok ? ok({ epoch: epochParts(answer.value.epoch) }) : answer;
      },
    }),
    unary(serving, {
      path: `${SERVICE}/ListClaims`,
      rule: READ_KEY,
      request: claimRequests.ListClaims,
      response: ListClaimsResponse,
      answer: async ({ key, number, pageSize, pageToken }) => {
        if (!serving.acceptsKey(key)) return refusedBy({ reason: "invalid-key" });
        const resolved = resolvePageSize(pageSize);
        if (!resolved.ok) return resolved;
        const size = resolved.value;
        const page = await throttle.run(async () => {
          const result = await serving.readView();
          if (!result.ok) return result;
          const { view, epoch } = result.value;
          const wanted = { key, number, after: pageToken, count: size + 1 };
          const found = view.claims === undefined ? [] : await pages.read(view.claims, wanted);
          const claims = found.slice(0, size);
          return ok({
            claims: claims.map(({ name: claim, first, count }) => ({ claim, first, count })),
            nextPageToken: found.length > size ? (claims.at(-1)?.name ?? "") : "",
            epoch: epochParts(epoch),
          });
        });
        return (
          page ??
          failed(
            Status.RESOURCE_EXHAUSTED,
            `${OVERLOAD}: ${throttle.max} requests for a page of claims wait already`,
          )
        );
      },
    }),
  ];
}
