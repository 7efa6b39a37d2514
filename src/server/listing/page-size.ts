import { Status } from "../../lib/grpc/core/status.ts";
import { type Answer, failed, ok } from "../shared/answer.ts";

const PAGE_DEFAULT = 100;
const PAGE_MAX = 1_000;

/** Returns the number of items per page for the `page_size` of a request, where 0 means unset. */
export function resolvePageSize(pageSize: number): Answer<number> {
  return pageSize > PAGE_MAX
    ? failed(Status.INVALID_ARGUMENT, `page_size ${pageSize} must be at most ${PAGE_MAX}`)
    : ok(pageSize === 0 ? PAGE_DEFAULT : pageSize);
}
