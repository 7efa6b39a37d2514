/**
 * A single node of tsoracle in Rust, as far as it answers differently from one of this project: in
 * an `AlteringProxy`, whose server grants the timestamps and the sequences.
 */
import { status } from "@grpc/grpc-js";
import type { Alterations } from "../../support/wire/altering-proxy.ts";

interface Lease {
  readonly holder: string;
  readonly ttlMs: bigint;
  readonly tsUpperBound: bigint;
  readonly expiresAtMs: bigint;
}

/** There is one epoch, also after a restart. */
const EPOCH = { hi: 0n, lo: 0n };
const FLAT_EPOCH = { epochHi: 0n, epochLo: 0n };
const WINDOW_MS = 3_000n;
const TTL_MS = { least: 5_000n, most: 300_000n } as const;

/**
 * @param aheadMs how far its timestamps are ahead of its clock: after a restart they begin above
 * the high water, which each lease has raised by its length
 */
export function originalNode({ aheadMs = 0n } = {}): Alterations {
  const leases = new Map<bigint, Lease>();
  const now = (): bigint => BigInt(Date.now());
  let highWaterMs = now() + aheadMs;
  const extend = (ms: bigint): bigint => {
    highWaterMs = max(highWaterMs + 1n, now()) + ms;
    return highWaterMs;
  };
  const live = (): readonly (readonly [id: bigint, lease: Lease])[] =>
    [...leases].filter(([, { expiresAtMs }]) => expiresAtMs > now());
  /** For a new lease and for a renewal. */
  const granted = (holder: string, ttlMs: bigint): Lease => ({
    holder,
    ttlMs,
    tsUpperBound: extend(ttlMs),
    expiresAtMs: now() + ttlMs,
  });

  return {
    getTs: async (request, ask) => {
      const answer = await ask(request);
      const physicalMs = answer.physicalMs + aheadMs;
      while (physicalMs > highWaterMs) extend(WINDOW_MS);
      return { ...answer, ...FLAT_EPOCH, physicalMs };
    },
    getSeq: async (request, ask) => ({ ...(await ask(request)), epoch: EPOCH }),
    getSeqBatch: async (request, ask) => ({ ...(await ask(request)), epoch: EPOCH }),
    // ahead of the timestamps after each lease, and no promise for them
    getCurrentMaxSafe: async () => ({
      ...FLAT_EPOCH,
      maxSafePhysicalMs: max(highWaterMs - WINDOW_MS - 1n, 0n),
    }),
    getSafeFrontier: async () => {
      let frontierPhysicalMs = highWaterMs;
      for (const [, { tsUpperBound }] of live()) {
        if (tsUpperBound < frontierPhysicalMs) frontierPhysicalMs = tsUpperBound;
      }
      return { ...FLAT_EPOCH, frontierPhysicalMs };
    },
    acquireLease: async ({ holder, ttlMs }) => {
      if (holder.length < 1 || holder.length > 128) {
        refuse("INVALID_ARGUMENT", `lease holder must be 1..=128 bytes, got ${holder.length}`);
      }
      if (ttlMs < TTL_MS.least || ttlMs > TTL_MS.most) {
        refuse(
          "INVALID_ARGUMENT",
          `ttl_ms ${ttlMs} outside server bounds [${TTL_MS.least}, ${TTL_MS.most}]`,
        );
      }
      const known = live().find(([, lease]) => lease.holder === String(holder));
      const lease = known?.[1] ?? granted(String(holder), ttlMs);
      const leaseId = known?.[0] ?? lease.tsUpperBound; // which no other lease has
      leases.set(leaseId, lease);
      return { leaseId, ...lease, epoch: EPOCH };
    },
    renewLease: async ({ leaseId }) => {
      const known = leases.get(leaseId) ?? refuse("NOT_FOUND", `unknown lease id ${leaseId}`);
      const lease = granted(known.holder, known.ttlMs);
      leases.set(leaseId, lease);
      return { ...lease, epoch: EPOCH };
    },
    releaseLease: async ({ leaseId }) => {
      leases.delete(leaseId);
      return {};
    },
  };
}

function refuse(code: "INVALID_ARGUMENT" | "NOT_FOUND", details: string): never {
  throw Object.assign(new Error(details), { code: status[code], details });
}

function max(a: bigint, b: bigint): bigint {
  return a > b ? a : b;
}
