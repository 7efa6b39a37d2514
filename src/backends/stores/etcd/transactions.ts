/**
 * Builds etcd transactions. A transaction evaluates its comparisons and then atomically executes
 * one of two lists of operations.
 */
import type {
  Compare,
  KeyValue,
  RangeRequest,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from "../../../lib/gen/etcdserverpb/rpc.ts";

/** The maximum number of operations per transaction: the default of etcd's `--max-txn-ops`. */
const OPERATIONS_MAX = 128;

const NONE = Buffer.alloc(0);

/** Requires that `key` was last written at `revision`, or does not exist if `revision` is 0. */
export function lastWrittenAt(key: Buffer, revision: bigint): Compare {
  return { result: 0, target: 2, key, modRevision: revision };
}

export function missing(key: Buffer): Compare {
  return { result: 0, target: 1, key, createRevision: 0n };
}

export function put(key: Buffer, value: Uint8Array, lease = 0n): RequestOp {
  return { requestPut: { key, value: Buffer.from(value), lease } };
}

export function remove(key: Buffer): RequestOp {
  return { requestDeleteRange: { key, rangeEnd: NONE } };
}

/** Deletes the keys in `[key, rangeEnd)`. The range may be empty. */
export function removeRange(key: Buffer, rangeEnd: Buffer): RequestOp {
  return { requestDeleteRange: { key, rangeEnd } };
}

export function get(key: Buffer): RequestOp {
  return { requestRange: rangeRequest(key) };
}

export function rangeRequest(key: Buffer, more: Partial<RangeRequest> = {}): RangeRequest {
  return {
    key,
    rangeEnd: NONE,
    limit: 0n,
    revision: 0n,
    serializable: false,
    keysOnly: false,
    ...more,
  };
}

/** Returns the key and value that the operation at `index` read. */
export function readBy(answer: TxnResponse, index: number): KeyValue | undefined {
  return answer.responses[index]?.responseRange?.kvs[0];
}

/**
 * Builds a single transaction from any number of writes. Writes that exceed etcd's limit are placed
 * in nested transactions; the limit applies to the sum of the longest list at each level. The first
 * write is never nested, because etcd checks its quota only for transactions that contain a
 * top-level write.
 */
export function transaction(
  compare: Compare[],
  success: readonly RequestOp[],
  failure: RequestOp[],
): TxnRequest {
  if (success.length <= OPERATIONS_MAX) return { compare, success: [...success], failure };
  const first = success.slice(0, 1);
  const rest = success.slice(1);
  return { compare, success: [...first, ...nested(rest, OPERATIONS_MAX - 1)], failure };
}

function nested(operations: readonly RequestOp[], room: number): RequestOp[] {
  if (operations.length <= room) return [...operations];
  // Use as few levels as possible, because each level slows etcd down.
  const half = Math.floor(room / 2);
  const width = operations.length <= half * half ? half : Math.floor(room / 3);
  const size = Math.ceil(operations.length / width);
  const groups: RequestOp[] = [];
  for (let from = 0; from < operations.length; from += size) {
    groups.push({
      requestTxn: {
        compare: [],
        success: nested(operations.slice(from, from + size), room - width),
        failure: [],
      },
    });
  }
  return groups;
}
