/** Keeps a new oracle out of another prefix, whose rights and deletion would include it. */
import { invalidOption } from "../../../lib/base/errors.ts";
import { formatName } from "../../../lib/base/first-start.ts";
import { EtcdError } from "./failures.ts";
import { endOf, type Keys } from "./keys.ts";
import type { EtcdMembers } from "./members.ts";
import { rangeRequest } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/**
 * Call it for a prefix without a fence, so that existing deployments are not checked.
 * @throws OracleError TSO_INVALID_OPTION if the prefix has other keys, or is inside another oracle's
 */
export async function refuseNesting(members: EtcdMembers, keys: Keys): Promise<void> {
  const prefix = keys.all.toString();
  const own = [keys.leader, keys.fence, keys.head];
  const inner = rangeRequest(keys.all, { rangeEnd: endOf(keys.all), limit: 1n, keysOnly: true });
  const outer = Array.from(prefix.matchAll(/\/(?=.)/g), ({ index }) =>
    rangeRequest(Buffer.from(`${prefix.slice(0, index)}/fence`), { keysOnly: true }),
  );
  for (const request of [inner, ...outer]) {
    const { kvs } = await members
      .callWithRetry(METHODS.range, request, { timeoutMs: 10_000 })
      .catch((error: unknown) => {
        if (error instanceof EtcdError && error.isDenied) return { kvs: [] };
        throw error;
      });
    const other = kvs.find(({ key }) => !keys.isItem(key) && !own.some((each) => each.equals(key)));
    if (other === undefined) continue;
    throw invalidOption(
      `the etcd prefix ${formatName(prefix)} overlaps with that of the key ${formatName(other.key.toString())}, so deleting one would delete both. Choose a separate prefix`,
    );
  }
}
