/**
 * Exclusive names, as applications build them on etcd. Each caller keeps one lease as its session,
 * and attaches its keys to that lease, so an acquisition does not pay for a grant.
 */
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  ResponseHeader,
} from "../../../src/lib/gen/etcdserverpb/rpc.ts";
import type { AwaitingCaller } from "../awaiting-caller.ts";
import { type Holder, holdersCaller, TokenOrder } from "../holders.ts";
import { http2Method } from "../http2-caller.ts";
import { commitIfCreatedAt, EMPTY, TXN } from "./claims.ts";

/** A session outlasts every row, so it needs no renewals. */
const SESSION_SECONDS = 86_400n;

/** Each caller creates a separate key if it does not exist, and deletes it if it is still its own. */
export function etcdLeaseCaller(address: string): AwaitingCaller {
  const txn = http2Method(address, TXN);
  const open = async (index: number): Promise<Holder> => {
    const lease = await openSession(address);
    const key = Buffer.from(`names/${index}`);
    const create = [{ requestPut: { key, value: EMPTY, lease } }];
    const remove = [{ requestDeleteRange: { key, rangeEnd: EMPTY } }];
    return {
      cycle: async () => {
        const token = await commitIfCreatedAt(txn, key, 0n, create);
        await commitIfCreatedAt(txn, key, token, remove);
        return token;
      },
    };
  };
  return holdersCaller(open, txn.close);
}

/** The callers have separate connections, and queue for one name in etcd's lock service. */
export function etcdLockCaller(address: string): AwaitingCaller {
  const order = new TokenOrder();
  return holdersCaller(async () => {
    const lease = await openSession(address);
    const lock = http2Method(address, "/v3lockpb.Lock/Lock");
    const unlock = http2Method(address, "/v3lockpb.Lock/Unlock");
    // LockRequest: name, lease.
    const request = new BinaryWriter()
      .tag(1, WireType.LengthDelimited)
      .string("contended")
      .tag(2, WireType.Varint)
      .int64(lease)
      .finish();
    return {
      cycle: async () => {
        const { revision, key } = await lock.call(request, decodeLock);
        order.check(revision);
        // UnlockRequest: key.
        const release = new BinaryWriter().tag(1, WireType.LengthDelimited).bytes(key).finish();
        await unlock.call(release, () => undefined);
        return revision;
      },
      close: async () => void (await Promise.all([lock.close(), unlock.close()])),
    };
  });
}

/** Returns the ID of a new lease. */
async function openSession(address: string): Promise<bigint> {
  const grant = http2Method(address, "/etcdserverpb.Lease/LeaseGrant");
  const request = LeaseGrantRequest.encode({ ttl: SESSION_SECONDS }).finish();
  const { id } = await grant.call(request, LeaseGrantResponse.decode);
  await grant.close();
  return id;
}

/** LockResponse: header 1, key 2. A missing header yields a revision that no check accepts. */
function decodeLock(message: Uint8Array): { readonly revision: bigint; readonly key: Uint8Array } {
  const reader = new BinaryReader(message);
  const reply = { revision: 0n, key: EMPTY };
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    if (field === 1) reply.revision = ResponseHeader.decode(reader.bytes()).revision;
    else if (field === 2) reply.key = Buffer.from(reader.bytes());
    else reader.skip(wireType);
  }
  return reply;
}
