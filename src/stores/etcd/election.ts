/**
 * Leader election. The process that holds the leader key in etcd serves requests, and an etcd lease
 * deletes the key when that process dies. The key does not guarantee mutual exclusion, because a
 * paused process may believe that it still leads. The fence does: each successful campaign raises
 * it, and every commit and every leadership check compares it.
 */
import { type Epoch, epoch } from "../../base/epoch.ts";
import type { Logger } from "../../base/logger.ts";
import type { LeaseKeepAliveResponse } from "../../gen/etcdserverpb/rpc.ts";
import type { ServedLeadership } from "../../oracle/driver.ts";
import { pause, within } from "../../timers.ts";
import { EtcdError } from "./failures.ts";
import type { History } from "./history.ts";
import { type Fence, fenceCodec, type Keys, type Leader, leaderCodec } from "./keys.ts";
import type { Members } from "./members.ts";
import { get, lastWrittenAt, missing, put, readBy, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** One period of leadership of this process. */
export interface HeldLeadership {
  readonly epoch: Epoch;
  /** The revision at which the campaign wrote the fence. */
  readonly fence: bigint;
}

export interface ElectionOptions {
  readonly members: Members;
  readonly keys: Keys;
  readonly history: History;
  /** Identifies this process. */
  readonly instance: string;
  readonly endpoint: string;
  readonly leaseSeconds: number;
  readonly logger: Logger;
}

const REQUEST_TIMEOUT_MS = 5_000;
/** The delay after a failed request to etcd, in ms. */
const PAUSE_MS = 200;

interface Found {
  readonly leader: Leader | undefined;
  readonly fence: Fence | undefined;
  /** The revision of the fence, or 0 if there is no fence. */
  readonly fenceAt: bigint;
  /** The lease to which the leader key is attached. */
  readonly lease: bigint | undefined;
  readonly revision: bigint;
}

export class Election {
  readonly #options: ElectionOptions;
  #leadership: HeldLeadership | undefined;
  /** The lease to which the leader key is attached, or will be after the next campaign. */
  #lease: LeaseRenewer | undefined;
  #takingLease: Promise<bigint> | undefined;
  #campaigning: Promise<unknown> | undefined;
  #isResigned = false;
  /** Whether a caller was told that this process no longer leads. */
  #isDoubted = false;
  /** Whether etcd is unreachable. Prevents repeated log messages. */
  #isUnreachable = false;
  /** Whether etcd rejected the last campaign. Prevents repeated log messages. */
  #isRefused = false;
  /** Interrupts the current wait, so that the election state is read again. */
  #wake = new AbortController();

  constructor(options: ElectionOptions) {
    this.#options = options;
  }

  /** The current leadership, or `undefined` if this process does not believe that it leads. */
  get leadership(): HeldLeadership | undefined {
    return this.#leadership;
  }

  /**
   * Reports that a commit or a leadership check found a different fence. If this process turns out
   * to be the leader after all, its leadership is announced again. This can happen because some
   * etcd releases serve stale reads.
   */
  noteFenced(leadership: HeldLeadership): void {
    if (this.#leadership?.fence !== leadership.fence) return;
    this.#isDoubted = true;
    this.#wake.abort();
  }

  /**
   * Gives up leadership permanently, so that another process can take over immediately. The caller
   * must have finished its commits.
   */
  async resign(): Promise<void> {
    this.#isResigned = true;
    this.#wake.abort();
    await this.#campaigning?.catch(() => undefined); // it may be about to win
    await this.#revokeLease();
  }

  /** Yields the current leadership and then every change, until `signal` is aborted. */
  async *events(signal: AbortSignal): AsyncGenerator<ServedLeadership, void, void> {
    let reported: ServedLeadership | undefined;
    try {
      while (!signal.aborted) {
        const event = await this.#next(signal, reported);
        if (event === undefined || signal.aborted) continue;
        reported = event;
        yield event;
      }
    } finally {
      this.#lease?.stop(); // this process no longer serves
    }
  }

  /** Runs one step: waits, campaigns, or returns the leadership if it differs from `reported`. */
  #next(
    signal: AbortSignal,
    reported: ServedLeadership | undefined,
  ): Promise<ServedLeadership | undefined> {
    this.#wake = new AbortController();
    return within([signal, this.#wake.signal], async (waking) => {
      try {
        return await this.#step(waking, reported);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error; // the data in etcd cannot be decoded
        if (!this.#isUnreachable)
          this.#options.logger.warn(
            { event: "etcd-unreachable", reason: error.message },
            "cannot read the current leader from etcd; retrying",
          );
        this.#isUnreachable = true;
        // A leader keeps its role: it cannot confirm any request during the outage, and etcd may be
        // unreachable for the other servers too.
        if (this.#leadership === undefined && reported?.role !== "unknown")
          return { role: "unknown" };
        await pause(PAUSE_MS, waking);
        return undefined;
      }
    });
  }

  async #step(
    waking: AbortSignal,
    reported: ServedLeadership | undefined,
  ): Promise<ServedLeadership | undefined> {
    const found = await this.#read();
    this.#isUnreachable = false;
    const own = this.#findOwnLeadership(found);
    this.#leadership = own;
    const event = this.#eventOf(found, own);
    const isNews = !isSame(event, reported) || this.#isDoubted;
    this.#isDoubted = false;
    if (own !== undefined) {
      this.#isRefused = false;
      this.#keep(found.lease);
    } else if (found.leader?.instance === this.#options.instance) this.#dropLease();
    // Acquire a lease in advance, so that the next campaign does not have to wait for one.
    else this.#takeLease().catch(() => undefined);
    if (found.leader !== undefined || this.#isResigned) {
      if (isNews) return event;
      await this.#change(found, waking);
      return undefined;
    }
    const campaign = this.#campaign(found);
    this.#campaigning = campaign;
    const outcome = await campaign;
    if (outcome !== "lost" && outcome !== "refused") return outcome;
    if (isNews) return event;
    // Back off, because a missing write permission or a full quota is unlikely to clear quickly.
    if (outcome === "refused") await pause(this.#options.leaseSeconds * 1_000, waking);
    return undefined;
  }

  #eventOf({ leader }: Found, own: HeldLeadership | undefined): ServedLeadership {
    if (own !== undefined) return { role: "leader", epoch: own.epoch };
    const isServer = leader !== undefined && leader.endpoint !== ""; // otherwise it is an import
    if (!isServer || leader.instance === this.#options.instance) return { role: "unknown" };
    return {
      role: "follower",
      leader: { epoch: epoch(leader.reign), endpoint: leader.endpoint },
    };
  }

  async #read(): Promise<Found> {
    const { members, keys, history } = this.#options;
    const before = history.seen;
    const answer = await members.callWithRetry(
      METHODS.txn,
      transaction([], [get(keys.leader), get(keys.fence)], []),
      { timeoutMs: REQUEST_TIMEOUT_MS },
    );
    await history.noteRead(answer, before);
    const [leader, fence] = [readBy(answer, 0), readBy(answer, 1)];
    return {
      leader: leader && leaderCodec.decode(leader.value),
      fence: fence && fenceCodec.decode(fence.value),
      fenceAt: fence?.modRevision ?? 0n,
      lease: leader?.lease,
      revision: answer.header?.revision ?? 0n,
    };
  }

  /** Returns the leadership that this process holds, even if its campaign's response was lost. */
  #findOwnLeadership({ leader, fence, fenceAt }: Found): HeldLeadership | undefined {
    const { instance } = this.#options;
    const isOwn =
      leader?.instance === instance &&
      fence?.instance === instance &&
      fence.reign === leader.reign &&
      !this.#isResigned;
    return isOwn ? { epoch: epoch(leader.reign), fence: fenceAt } : undefined;
  }

  /** The first server to write wins. If the response is lost, the next read reveals the winner. */
  async #campaign({ fence, fenceAt }: Found): Promise<ServedLeadership | "lost" | "refused"> {
    const { members, keys, history, instance, endpoint } = this.#options;
    const reign = (fence?.reign ?? 0n) + 1n;
    const before = history.seen;
    const member = members.preferred;
    try {
      const lease = await this.#takeLease();
      if (this.#isResigned) return "lost";
      const leader = leaderCodec.encode({ reign, instance, endpoint });
      const request = transaction(
        [missing(keys.leader), lastWrittenAt(keys.fence, fenceAt)],
        [put(keys.leader, leader, lease), put(keys.fence, fenceCodec.encode({ reign, instance }))],
        [],
      );
      const answer = await members.call(METHODS.txn, request, { timeoutMs: 1_000, member });
      const revision = await history.noteWrite(answer, before);
      if (!answer.succeeded || this.#isResigned) return "lost";
      this.#leadership = { epoch: epoch(reign), fence: revision };
      return { role: "leader", epoch: epoch(reign) };
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      members.failOver(member);
      if (error.fate === "lost") return "lost";
      await this.#noteRefused(error);
      return "refused";
    }
  }

  async #noteRefused({ message }: EtcdError): Promise<void> {
    if (!this.#isRefused)
      this.#options.logger.warn(
        { event: "etcd-refuses", reason: message },
        "etcd rejected the write that would make this server the leader; retrying",
      );
    this.#isRefused = true;
    await this.#revokeLease();
  }

  #takeLease(): Promise<bigint> {
    if (this.#lease?.isStopped === false) return Promise.resolve(this.#lease.id);
    this.#takingLease ??= (async () => {
      const { members, leaseSeconds } = this.#options;
      const ttl = BigInt(leaseSeconds);
      const { id } = await members.callWithRetry(
        METHODS.leaseGrant,
        { ttl },
        { timeoutMs: REQUEST_TIMEOUT_MS },
      );
      if (!this.#isResigned) this.#keep(id);
      return id;
    })().finally(() => {
      this.#takingLease = undefined;
    });
    return this.#takingLease;
  }

  #keep(id: bigint | undefined): void {
    if (id === undefined || (this.#lease?.id === id && !this.#lease.isStopped)) return;
    this.#lease?.stop();
    const { members, leaseSeconds } = this.#options;
    const lease = new LeaseRenewer({
      members,
      id,
      seconds: leaseSeconds,
      onEnd: () => {
        if (this.#lease !== lease) return;
        this.#lease = undefined;
        this.#wake.abort();
      },
    });
    this.#lease = lease;
  }

  #dropLease(): bigint | undefined {
    const lease = this.#lease;
    this.#lease = undefined;
    lease?.stop();
    return lease?.id;
  }

  async #revokeLease(): Promise<void> {
    const id = this.#dropLease();
    if (id === undefined) return;
    // If the revocation fails, the lease expires.
    await this.#options.members
      .callWithRetry(METHODS.leaseRevoke, { id }, { timeoutMs: REQUEST_TIMEOUT_MS })
      .catch(() => undefined);
  }

  /**
   * Waits until the leader key may have changed since it was read, but at most for one lease
   * duration. The timeout is needed because a stalled member keeps its watches open without sending
   * events.
   */
  async #change({ revision }: Found, signal: AbortSignal): Promise<void> {
    const { members, keys, leaseSeconds } = this.#options;
    const isDone = await within(
      [signal],
      (until) =>
        members.follow(
          METHODS.watch,
          { createRequest: { key: keys.leader, startRevision: revision + 1n } },
          { signal: until, onAnswer: ({ canceled, events }) => canceled || events.length > 0 },
        ),
      leaseSeconds * 1_000,
    );
    if (!isDone) await pause(PAUSE_MS, signal);
  }
}

function isSame(a: ServedLeadership, b: ServedLeadership | undefined): boolean {
  if (a.role === "leader" && b?.role === "leader") return a.epoch === b.epoch;
  if (a.role !== b?.role) return false;
  return (
    a.role !== "follower" ||
    b.role !== "follower" ||
    (a.leader?.epoch === b.leader?.epoch && a.leader?.endpoint === b.leader?.endpoint)
  );
}

/** The delay after a member fails to respond, in ms. */
const RETRY_MS = 200;

export interface LeaseRenewerOptions {
  readonly members: Members;
  readonly id: bigint;
  readonly seconds: number;
  /** Called when the lease has expired and the keys attached to it have been deleted. */
  readonly onEnd: () => void;
}

/** Renews an etcd lease in the background until it is stopped. */
export class LeaseRenewer {
  readonly id: bigint;
  readonly #stopping = new AbortController();

  constructor(options: LeaseRenewerOptions) {
    this.id = options.id;
    void this.#keep(options);
  }

  get isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  stop(): void {
    this.#stopping.abort();
  }

  async #keep({ members, id, seconds, onEnd }: LeaseRenewerOptions): Promise<void> {
    const everyMs = (seconds * 1_000) / 3;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const member = members.preferred;
      let leftSeconds: bigint | undefined;
      const onAnswer = ({ ttl }: LeaseKeepAliveResponse): boolean => {
        leftSeconds = ttl;
        return true;
      };
      await within(
        [signal],
        (until) => members.follow(METHODS.leaseKeepAlive, { id }, { onAnswer, signal: until }),
        everyMs,
      );
      if (leftSeconds === 0n) return signal.aborted ? undefined : onEnd();
      if (leftSeconds === undefined && !signal.aborted) members.failOver(member);
      await pause(leftSeconds === undefined ? RETRY_MS : everyMs, signal);
    }
  }
}
