/**
 * Claims, as applications build them on etcd. A transaction creates the claim's key, or reads it if
 * it exists. The key's creation revision is the number, which is unique but not gapless.
 */
import { randomUUID } from "node:crypto";
import { type RequestOp, TxnRequest, TxnResponse } from "../../../src/lib/gen/etcdserverpb/rpc.ts";
import { AwaitingCaller } from "../awaiting-caller.ts";
import { http1Poster } from "../http1-caller.ts";
import { type Http2Method, http2Method } from "../http2-caller.ts";

export const TXN = "/etcdserverpb.KV/Txn";
export const EMPTY = Buffer.alloc(0);
const EQUAL = 0;
const CREATE_REVISION = 1;
/** The rows of a command, as in `app-node.ts`. */
const ROW = Buffer.alloc(100, "v");
const KEYS = 10_000;

/** Takes numbers over gRPC. A command also stores a row in the same transaction. */
export function etcdClaimCaller(address: string, call: "number" | "command"): AwaitingCaller {
  const txn = http2Method(address, TXN);
  let calls = 0;
  const ask = (): Promise<bigint> => {
    const key = Buffer.from(`claims/${randomUUID()}`);
    const success: RequestOp[] = [{ requestPut: { key, value: EMPTY, lease: 0n } }];
    if (call === "command") {
      const rowKey = Buffer.from(`rows/k${calls++ % KEYS}`);
      success.push({ requestPut: { key: rowKey, value: ROW, lease: 0n } });
    }
    return commitIfCreatedAt(txn, key, 0n, success);
  };
  return new AwaitingCaller(ask, txn.close);
}

/** Takes numbers through etcd's JSON gateway. */
export function etcdGatewayCaller(address: string): AwaitingCaller {
  const { post, close } = http1Poster(address);
  const ask = async (): Promise<bigint> => {
    const key = btoa(`claims/${randomUUID()}`);
    const request = {
      compare: [{ key, target: "CREATE", result: "EQUAL", createRevision: "0" }],
      success: [{ requestPut: { key } }],
      failure: [{ requestRange: { key } }],
    };
    const body = await post("/v3/kv/txn", JSON.stringify(request));
    const { succeeded, header } = JSON.parse(body);
    if (succeeded !== true) throw new Error(`etcd refused a new claim: ${body}`);
    return BigInt(header.revision);
  };
  return new AwaitingCaller(ask, close);
}

/**
 * Runs `success` if `key` was created at `createRevision`, which is 0 for a key that does not exist.
 * @returns the revision of the transaction
 * @throws Error if the comparison fails
 */
export async function commitIfCreatedAt(
  txn: Http2Method,
  key: Buffer,
  createRevision: bigint,
  success: RequestOp[],
): Promise<bigint> {
  const read = {
    key,
    rangeEnd: EMPTY,
    limit: 0n,
    revision: 0n,
    serializable: false,
    keysOnly: false,
  };
  const request = TxnRequest.encode({
    compare: [{ result: EQUAL, target: CREATE_REVISION, key, createRevision }],
    success,
    failure: [{ requestRange: read }],
  });
  const { succeeded, header } = await txn.call(request.finish(), TxnResponse.decode);
  if (succeeded && header !== undefined) return header.revision;
  throw new Error(
    `etcd refused a transaction: ${key} does not have the creation revision ${createRevision}`,
  );
}
