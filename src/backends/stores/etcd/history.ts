/**
 * Reads and writes the leader key, the fence and the head together, and checks each response for a
 * rollback. A leader that starts from a restored state reuses an epoch, and its commits can soon
 * pass those that were lost. The head alone is therefore not enough evidence.
 */
import type { Codec } from "../../../lib/base/encoding/shape.ts";
import { quoteForShell } from "../../../lib/base/shell.ts";
import type {
  Compare,
  KeyValue,
  RequestOp,
  TxnResponse,
} from "../../../lib/gen/etcdserverpb/rpc.ts";
import { DamagedValue } from "../shared/checksums.ts";
import { type Head, hasLost, headCodec, NO_HEAD } from "../shared/head.ts";
import { adviseRecovery, CommitHistory } from "../shared/history.ts";
import {
  createMark,
  type Fence,
  fenceCodec,
  holderOf,
  type Keys,
  type Leader,
  leaderCodec,
} from "./keys.ts";
import type { EtcdMembers } from "./members.ts";
import { get, lastWrittenAt, put, readBy, remove, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The number of attempts to leave the mark while other servers keep raising the fence. */
const MARK_ATTEMPTS = 5;

/** A value in etcd, the revision at which it was written, and its lease or 0. */
export interface Written<T> {
  readonly value: T;
  readonly revision: bigint;
  readonly lease: bigint;
}

/** The keys that control the state, as they were at one revision. */
export interface Found {
  readonly leader: Written<Leader> | undefined;
  readonly fence: Written<Fence> | undefined;
  readonly head: Written<Head> | undefined;
  readonly revision: bigint;
  readonly cluster: bigint | undefined;
}

/** Without `member`, the request is retried on each member in turn. */
export interface Route {
  readonly timeoutMs: number;
  readonly retryMs?: number;
  readonly member?: number;
}

/** A slow etcd gets more time than one that returns errors, which should be reported promptly. */
const ANY_MEMBER: Route = { timeoutMs: 5_000, retryMs: 2_000 };

export class EtcdHistory {
  /** The operations with which a transaction must end, so that `check` can use its response. */
  readonly reads: readonly RequestOp[];
  /** The options that locate this oracle in advised commands. */
  readonly flags: string;
  readonly #members: EtcdMembers;
  readonly #keys: Keys;
  readonly #history: CommitHistory;
  readonly #headCodec: Pick<Codec<Head>, "decode">;
  #seen: Found | undefined;
  /** A rollback that was detected. It counts even if a later leader has covered its traces. */
  #evidence: string | undefined;

  /** @param replacesDamage Whether a damaged head is read as an empty one, instead of throwing. */
  constructor(members: EtcdMembers, keys: Keys, { replacesDamage = false } = {}) {
    this.#headCodec = replacesDamage ? { decode: decodeUnlessDamaged } : headCodec;
    this.reads = [get(keys.leader), get(keys.fence), get(keys.head)];
    this.#members = members;
    this.#keys = keys;
    this.flags = `--etcd-endpoints ${quoteForShell(members.endpoints.join(","))} --etcd-prefix ${quoteForShell(keys.all.toString())}`;
    const block = (reason: string): Promise<void> => this.#block(reason);
    this.#history = new CommitHistory({ store: "etcd", flags: this.flags, block });
  }

  /** The newest state seen so far. Read it before sending a request, and pass it to `check`. */
  get seen(): Found | undefined {
    return this.#seen;
  }

  /**
   * Some etcd releases serve stale reads, so an apparent rollback is verified with a write.
   * @throws EtcdError, and see `check`.
   */
  async read(route = ANY_MEMBER): Promise<Found> {
    const before = this.#seen;
    const found = this.#decode(await this.#send([], [], route));
    if (this.#evidence !== undefined || isBehind(found, before)) return this.readCurrent(route);
    return this.#check(found, before);
  }

  /** Reads by means of a write that changes nothing. The response to a write is never stale. */
  readCurrent(route = ANY_MEMBER): Promise<Found> {
    return this.write([], [remove(this.#keys.nothing)], route);
  }

  /** Returns the keys as they are after the transaction, whether or not `compare` held. */
  async write(compare: Compare[], writes: readonly RequestOp[], route: Route): Promise<Found> {
    const before = this.#seen;
    return this.check(await this.#send(compare, writes, route), before);
  }

  /**
   * Checks the response to a write that ends with `reads`.
   * @throws See `CommitHistory.reportRollback`.
   */
  check(answer: TxnResponse, before: Found | undefined): Promise<Found> {
    return this.#check(this.#decode(answer), before);
  }

  /** Notes a state that is known to have existed. */
  remember(found: Found): void {
    if (this.#evidence === undefined && !isBehind(found, this.#seen)) this.#seen = found;
  }

  /** See `CommitHistory.reportRollback`. */
  reportRollback(evidence: string): Promise<never> {
    return this.#history.reportRollback(evidence);
  }

  /** Describes the mark, and how to clear it. */
  describeMark(reason: string): string {
    return `etcd was rolled back: ${reason}. ${adviseRecovery(this.flags)}`;
  }

  async #check(found: Found, before: Found | undefined): Promise<Found> {
    if (this.#evidence !== undefined && !isRecovered(found, this.#seen)) {
      await this.reportRollback(this.#evidence);
    }
    this.#evidence = undefined;
    await this.#history.check(found.head?.value, before?.head?.value);
    const evidence = findEvidence(found, before);
    if (evidence !== undefined) await this.reportRollback(evidence);
    this.remember(found);
    return found;
  }

  /** The write compares the fence, so that a late copy cannot block a recovered state. */
  async #block(reason: string): Promise<void> {
    this.#evidence ??= reason;
    const keys = this.#keys;
    let found = this.#decode(await this.#send([], [remove(keys.nothing)], ANY_MEMBER));
    for (let attempt = 1; holderOf(found.leader?.value).type !== "rollback"; attempt++) {
      if (isRecovered(found, this.#seen)) throw new Error("it has been recovered in the meantime");
      if (attempt > MARK_ATTEMPTS) throw new Error("other servers keep raising the fence");
      // Its epoch is above the lost ones, so that later leaders do not reuse them.
      const reigns = [found, this.#seen].map((each) => Number(each?.fence?.value.reign ?? 0n));
      const mark = createMark(BigInt(Math.max(...reigns)) + 1n, reason);
      const compare = [lastWrittenAt(keys.fence, found.fence?.revision ?? 0n)];
      found = this.#decode(await this.#send(compare, raiseFence(keys, mark), ANY_MEMBER));
    }
  }

  #decode(answer: TxnResponse): Found {
    const first = answer.responses.length - 3;
    return {
      leader: decodeKey(leaderCodec, readBy(answer, first)),
      fence: decodeKey(fenceCodec, readBy(answer, first + 1)),
      head: decodeKey(this.#headCodec, readBy(answer, first + 2)),
      revision: answer.header?.revision ?? 0n,
      cluster: answer.header?.clusterId,
    };
  }

  #send(compare: Compare[], writes: readonly RequestOp[], route: Route): Promise<TxnResponse> {
    const request = transaction(compare, [...writes, ...this.reads], [...this.reads]);
    return route.member === undefined
      ? this.#members.callWithRetry(METHODS.txn, request, route)
      : this.#members.call(METHODS.txn, request, route);
  }
}

/** Returns the writes that give the leader key to `leader`, and raise the fence to its epoch. */
export function raiseFence(keys: Keys, leader: Leader, lease = 0n): readonly RequestOp[] {
  const { reign, instance } = leader;
  return [
    put(keys.leader, leaderCodec.encode(leader), lease),
    put(keys.fence, fenceCodec.encode({ reign, instance })),
  ];
}

function isBehind(found: Found, before: Found | undefined): boolean {
  if (before?.head !== undefined && hasLost(found.head?.value, before.head.value)) return true;
  return findEvidence(found, before) !== undefined;
}

/** Looks for a rollback that the head does not reveal. */
function findEvidence(found: Found, before: Found | undefined): string | undefined {
  if (before?.fence === undefined) return undefined;
  const fence = found.fence?.value;
  const { reign, instance } = before.fence.value;
  if (fence === undefined || fence.reign < reign) {
    return `its fence has epoch ${fence?.reign ?? "none"}, but had epoch ${reign} earlier`;
  }
  if (fence.reign === reign && fence.instance !== instance) return `epoch ${reign} began twice`;
  // A restore may have lost commits that this server never saw, unless an operator has since
  // accounted for them.
  if (isRecovered(found, before)) return undefined;
  if (found.cluster !== before.cluster) {
    return `its cluster ID is ${found.cluster?.toString(16)}, but was ${before.cluster?.toString(16)} earlier`;
  }
  if (found.revision < before.revision) {
    return `it is at revision ${found.revision}, but was at revision ${before.revision} earlier`;
  }
  return undefined;
}

/** Whether `found` names only epochs that began after `before`. See `acceptedHead`. */
function isRecovered({ fence, head }: Found, before: Found | undefined): boolean {
  if (fence === undefined || head === undefined) return false;
  const last = before?.fence?.value.reign ?? 0n;
  return [fence.value, head.value, ...head.value.ended].every(({ reign }) => reign > last);
}

function decodeUnlessDamaged(value: Uint8Array): Head {
  try {
    return headCodec.decode(value);
  } catch (error) {
    if (error instanceof DamagedValue) return NO_HEAD;
    throw error;
  }
}

/** @throws OracleError TSO_WRONG_FORMAT */
export function decodeKey<T>(
  codec: Pick<Codec<T>, "decode">,
  found: KeyValue | undefined,
): Written<T> | undefined {
  return (
    found && { value: codec.decode(found.value), revision: found.modRevision, lease: found.lease }
  );
}
