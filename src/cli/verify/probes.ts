/** Probes that run alongside the load: calls to each node, invalid requests, and lease calls. */
import { setTimeout as delay } from "node:timers/promises";
import { Status } from "../../lib/grpc/core/status.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import { GRANT_COUNT_MAX } from "../../oracle/rules/timestamp.ts";
import type { Caller } from "./caller.ts";
import { createBatch } from "./load.ts";
import { BATCH_KEYS, SINGLE_KEYS } from "./rules/history.ts";

/** It has the prefix of the other names, so that access rules for that prefix admit it. */
const TOO_LONG = "tsoracle-verify/".padEnd(129, "x");
/** Smaller than any run's block size, so that wrongly allocated values leave a detectable gap. */
const FEW = 3;

/** Records how a node responds to each kind of call. It allocates only one timestamp. */
export async function probeNode(caller: Caller, endpoint: Endpoint): Promise<void> {
  const first = await caller.callNode(endpoint, "getTs", { count: 1 });
  if (first.type === "lost") return;
  await caller.callNode(endpoint, "getSafeFrontier", {});
  await caller.callNode(endpoint, "getCurrentMaxSafe", {});
  await caller.callNode(endpoint, "getSafeFrontier", {});
  await caller.callNode(endpoint, "getSeq", { key: SINGLE_KEYS[0], count: 0 });
}

/**
 * Sends each kind of invalid request. A conforming server allocates nothing for them, which valid
 * batches of `blockSize` before and after them confirm.
 */
export async function probeRefusals(
  caller: Caller,
  { leases, blockSize }: { readonly leases: boolean; readonly blockSize: number },
  signal: AbortSignal,
): Promise<void> {
  const [key] = SINGLE_KEYS;
  const [first, second] = BATCH_KEYS;
  const twice = { key: first, count: FEW };
  const lease = { holderEpoch: 0n, ttlMs: 5_000n };
  const right = (): Promise<unknown> =>
    caller.callLeader("getSeqBatch", { entries: createBatch(blockSize) });
  const wrong = [
    right,
    () => caller.callLeader("getTs", { count: 0 }),
    () => caller.callLeader("getTs", { count: GRANT_COUNT_MAX + 1 }),
    () => caller.callLeader("getSeq", { key, count: 0 }),
    () => caller.callLeader("getSeq", { key: "", count: 1 }),
    () => caller.callLeader("getSeq", { key: TOO_LONG, count: 1 }),
    () => caller.callLeader("getSeqBatch", { entries: [] }),
    () => caller.callLeader("getSeqBatch", { entries: [twice, twice] }),
    () => caller.callLeader("getSeqBatch", { entries: [twice, { key: second, count: 0 }] }),
    right,
  ];
  const wrongLeases = [
    () => caller.callLeader("acquireLease", { ...lease, holder: Buffer.alloc(0) }),
    () => caller.callLeader("acquireLease", { ...lease, holder: Buffer.from(TOO_LONG) }),
    () => caller.callLeader("renewLease", { leaseId: 0n }),
  ];
  for (const send of leases ? [...wrong, ...wrongLeases] : wrong) if (!signal.aborted) await send();
}

/** A shorter lease would expire before the checks finish. */
const TTL_MIN_MS = 1_000n;
/** The TTL to use if the server does not report its bounds. */
const TTL_USUAL_MS = 5_000n;
/** Attempts to release a lease while the leader changes. */
const RELEASES_MAX = 5;
const AGAIN_MS = 500;

/** Acquires one lease at a time, and holds each only for a few calls. */
export class LeaseProbe {
  readonly #caller: Caller;
  readonly #signal: AbortSignal;
  /** Unique to this run, so that no run receives another run's lease. */
  readonly #run = `tsoracle-verify/${process.pid}-${Date.now()}`;
  #leases = 0;
  #ttlMs: bigint | undefined;
  /** No lease is acquired before this time, by `performance.now()`. */
  #next = 0;

  /** @param signal Once it is aborted, the current lease is released without further use. */
  constructor(caller: Caller, signal: AbortSignal) {
    this.#caller = caller;
    this.#signal = signal;
  }

  /**
   * Acquires a lease, uses it, and releases it. Does nothing until the previous lease would have
   * expired, because on some servers, leases in quick succession push timestamps ahead after a
   * restart.
   */
  async run(): Promise<void> {
    if (performance.now() < this.#next) return;
    const ttlMs = await this.probeShortestTtl();
    if (ttlMs === undefined) return; // there is no leader, or leases are not supported
    this.#next = performance.now() + 2 * Number(ttlMs);
    this.#leases += 1;
    const holder = Buffer.from(`${this.#run}/${this.#leases}`);
    const request = { holder, holderEpoch: 1n, ttlMs };
    const first = await this.#caller.callLeader("acquireLease", request);
    if (first.type === "status" && first.code === Status.UNIMPLEMENTED) {
      this.#next = Number.POSITIVE_INFINITY;
    }
    // no lease was granted
    if (first.type === "status" && first.code !== Status.UNAVAILABLE) return;
    // This returns the same lease, and also recovers one whose response was lost.
    const second = await this.#caller.callLeader("acquireLease", request);
    const leaseId = [second, first].flatMap((reply) =>
      reply.type === "answer" ? [reply.value.leaseId] : [],
    )[0];
    if (leaseId === undefined) return; // if a lease was granted, it will expire
    for (const use of [
      () => this.#caller.callLeader("getSafeFrontier", {}),
      () => this.#caller.callLeader("renewLease", { leaseId }),
      () => this.#caller.callLeader("getSafeFrontier", {}),
    ]) {
      if (!this.#signal.aborted) await use();
    }
    if (await this.#release(leaseId)) await this.#caller.callLeader("renewLease", { leaseId });
  }

  async #release(leaseId: bigint): Promise<boolean> {
    for (let left = RELEASES_MAX; left > 0; left--) {
      const reply = await this.#caller.callLeader("releaseLease", { leaseId });
      if (reply.type === "answer") return true;
      await delay(AGAIN_MS);
    }
    return false;
  }

  /** Finds the shortest TTL by requesting a TTL of 0. The refusal contains the server's bounds. */
  async probeShortestTtl(): Promise<bigint | undefined> {
    if (this.#ttlMs !== undefined) return this.#ttlMs;
    const holder = Buffer.from(this.#run);
    const reply = await this.#caller.callLeader("acquireLease", {
      holder,
      holderEpoch: 0n,
      ttlMs: 0n,
    });
    if (reply.type !== "status" || !reply.details.includes("ttl_ms")) return undefined;
    const [, floor] = /\[(\d+),/.exec(reply.details) ?? [];
    const shortest = floor === undefined ? TTL_USUAL_MS : BigInt(floor);
    this.#ttlMs = shortest > TTL_MIN_MS ? shortest : TTL_MIN_MS;
    return this.#ttlMs;
  }
}
