/** Records what the servers have promised about leases, from the messages of all clients. */
import type { Messages } from "../../../src/client/connection/transport.ts";
import type { SentRequest } from "./tapped-client.ts";

/** The servers round their clocks to whole milliseconds. */
export const ROUNDING_MS = 2;

/** All times are virtual, in ms. */
interface Grant {
  readonly name: string;
  readonly ttlMs: number;
  readonly isExclusive: boolean;
  /** When the caller sent its first request. The lease cannot have begun earlier. */
  readonly firstAskedAt: number;
  /** When the first request that returned this lease was sent, and when it was answered. */
  readonly askedAt: number;
  readonly answeredAt: number;
  /** When the latest successful renewal was sent. */
  renewedAt: number;
}

export class LeaseEvidence {
  /** The number of responses that repeated an earlier grant. */
  repeats = 0;
  readonly #clock: { readonly now: number };
  readonly #report: (problem: string) => void;
  readonly #grants = new Map<bigint, Grant>();
  /** When each first release was sent. A refusal can name a lease before its grant has arrived. */
  readonly #releasedAt = new Map<bigint, number>();
  readonly #checked = new Set<bigint>();
  /** By holder epoch. */
  readonly #firstAskedAt = new Map<bigint, number>();
  /** By holder epoch: the name that it was used for, and when it was first granted. */
  readonly #callers = new Map<bigint, { readonly name: string; grantedAt: number }>();

  constructor(clock: { readonly now: number }, report: (problem: string) => void) {
    this.#clock = clock;
    this.#report = report;
  }

  /** Returns the longest time for which a holder can still be sure of its lease, in ms. */
  findProvenMs(id: bigint): number {
    const grant = this.#grants.get(id);
    if (grant === undefined) return Number.NEGATIVE_INFINITY;
    return Math.max(grant.askedAt, grant.renewedAt) + grant.ttlMs - this.#clock.now;
  }

  /** Whether the servers that made a grant have since been replaced by a restore. */
  isBeforeRestore(id: bigint): boolean {
    return this.#checked.has(id);
  }

  /** Whether a request's holder epoch is new, and follows one that another call has used. */
  isSpare({ holderEpoch }: { readonly holderEpoch: bigint }): boolean {
    return !this.#callers.has(holderEpoch) && this.#callers.has(holderEpoch - 1n);
  }

  /** Whether a caller with a higher epoch was still waiting for its grant at a time, or came later. */
  hasRival(name: string, holderEpoch: bigint, at: number): boolean {
    return [...this.#callers].some(
      ([epoch, other]) => other.name === name && epoch > holderEpoch && other.grantedAt >= at,
    );
  }

  /** Records a request, and returns the function that records its response. */
  onRequest({ method, request }: SentRequest): (response: unknown) => void {
    const { now } = this.#clock;
    if (method === "acquireLease" || method === "acquireExclusiveLease") {
      return this.#onAcquisition(request, method === "acquireExclusiveLease");
    }
    if (method === "releaseLease") this.#releasedAt.getOrInsert(request.leaseId, now);
    const grant = method === "renewLease" ? this.#grants.get(request.leaseId) : undefined;
    return () => {
      if (grant !== undefined) grant.renewedAt = Math.max(grant.renewedAt, now);
    };
  }

  /**
   * Checks that each exclusive grant since the last call waited for the release or the expiry of all
   * earlier leases. Call it before a restore too: a delayed renewal of a lease that the backup has
   * brought back says nothing about the grants before it.
   */
  checkGrants(): void {
    for (const [id, { name, isExclusive, answeredAt }] of this.#grants) {
      if (this.#checked.has(id)) continue;
      this.#checked.add(id);
      for (const [otherId, other] of this.#grants) {
        if (!isExclusive || otherId >= id || other.name !== name) continue;
        const expiresAt = Math.max(other.firstAskedAt, other.renewedAt) + other.ttlMs;
        if (
          Math.min(expiresAt, this.#releasedAt.get(otherId) ?? expiresAt) >
          answeredAt + ROUNDING_MS
        ) {
          this.#report(`${id} was granted at ${answeredAt}, but ${otherId} lasted to ${expiresAt}`);
        }
      }
    }
  }

  #onAcquisition(
    { holder, holderEpoch, ttlMs }: Messages["acquireLease"]["request"],
    isExclusive: boolean,
  ): (response: unknown) => void {
    const askedAt = this.#clock.now;
    const firstAskedAt = this.#firstAskedAt.get(holderEpoch) ?? askedAt;
    this.#firstAskedAt.set(holderEpoch, firstAskedAt);
    const fresh = { name: holder.toString(), grantedAt: Number.POSITIVE_INFINITY };
    const caller = this.#callers.getOrInsert(holderEpoch, fresh);
    if (caller.name !== fresh.name) this.#report(`two callers have the epoch ${holderEpoch}`);
    return (response) => {
      const id = readGrantedId(response);
      if (id === undefined) return;
      caller.grantedAt = Math.min(caller.grantedAt, this.#clock.now);
      if (this.#grants.has(id)) {
        this.repeats += 1;
        return;
      }
      this.#grants.set(id, {
        name: holder.toString(),
        ttlMs: Number(ttlMs),
        isExclusive,
        firstAskedAt,
        askedAt,
        answeredAt: this.#clock.now,
        renewedAt: 0,
      });
    };
  }
}

function readGrantedId(response: unknown): bigint | undefined {
  const answer = response as Messages["acquireLease" | "acquireExclusiveLease"]["response"];
  if ("leaseId" in answer) return answer.leaseId;
  return answer.granted ? answer.lease?.id : undefined;
}
