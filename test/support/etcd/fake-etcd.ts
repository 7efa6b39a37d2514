/**
 * An in-memory etcd that loses responses, applies requests late and refuses some requests. As in a
 * real etcd, writes are serialised.
 */
import { status } from "@grpc/grpc-js";
import { EtcdError } from "../../../src/backends/stores/etcd/failures.ts";
import { holderOf, leaderCodec } from "../../../src/backends/stores/etcd/keys.ts";
import type { Version } from "../../../src/backends/stores/etcd/versions.ts";
import {
  type CallOptions,
  type FollowOptions,
  METHODS,
  type Member,
  type Method,
} from "../../../src/backends/stores/etcd/wire.ts";
import type { Holder } from "../../../src/backends/stores/shared/administration.ts";
import type { Prng } from "../../../src/lib/base/prng.ts";
import type {
  Compare,
  KeyValue,
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  LeaseRevokeRequest,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse,
  WatchRequest,
} from "../../../src/lib/gen/etcdserverpb/rpc.ts";

/** The probability of each fault per request, from 0 to 1. */
export interface FaultRates {
  /** The request is applied, but its response is lost. */
  readonly lost: number;
  /** The request is applied after its caller has timed out. */
  readonly late: number;
  /** The request never arrives. */
  readonly gone: number;
  /** The request is rejected with an error, and has no effect. */
  readonly refused: number;
  /** A write fails with "database space exceeded", and may or may not be applied. */
  readonly full: number;
  /** A read-only transaction sees the state as of the last write through the same member. */
  readonly stale?: number;
}

/** How a restored etcd differs from its snapshot. */
export interface Restore {
  /** Whether the revision jumps ahead, as with `--bump-revision` or other applications' writes. */
  readonly isBumped?: boolean;
  readonly isNewCluster?: boolean;
}

interface Stored extends KeyValue {
  readonly lease: bigint;
}

export class FakeEtcd {
  faultRates: FaultRates | undefined;
  /** How often each fault has happened. */
  readonly faultCounts = { lost: 0, late: 0, gone: 0, refused: 0, full: 0, stale: 0 };
  readonly #random: Prng;
  readonly #version: Version;
  readonly #keys = new Map<string, Stored>();
  readonly #leases = new Map<bigint, { readonly ms: number; endsAt: number }>();
  readonly #watchers = new Set<() => void>();
  #revision = 1n;
  #cluster = 1n;
  #nextLease = 1n;

  constructor(random: Prng, version: Version) {
    this.#random = random;
    this.#version = version;
  }

  /** @param isDeaf while this returns true, streams deliver nothing, as if the client had paused */
  members(count: number, isDeaf: () => boolean = () => false): readonly Member[] {
    return Array.from({ length: count }, (_, at) => this.#member(`member-${at}:1`, isDeaf));
  }

  /** Returns a member that answers calls immediately, and without faults. */
  instantMember(): Member {
    return {
      ...this.#member("instant:1", () => false),
      call: async <Request, Answer>({ path }: Method<Request, Answer>, request: Request) =>
        this.#answer(path, request) as Answer,
    };
  }

  /** The total number of leases granted, including those that have ended. */
  get grants(): number {
    return Number(this.#nextLease - 1n);
  }

  /** Takes a snapshot, and returns a function that restores it and resets its leases' TTLs. */
  copy(): (how?: Restore) => void {
    const keys = new Map(this.#keys);
    const leases = [...this.#leases];
    const revision = this.#revision;
    return ({ isBumped = false, isNewCluster = false } = {}) => {
      this.#keys.clear();
      for (const [name, stored] of keys) this.#keys.set(name, stored);
      this.#leases.clear();
      for (const [id, { ms }] of leases) {
        this.#leases.set(id, { ms, endsAt: performance.now() + ms });
      }
      this.#revision = isBumped ? this.#revision + 1_000_000n : revision;
      if (isNewCluster) this.#cluster += 1n;
    };
  }

  /** Deletes all keys that start with `prefix`. */
  remove(prefix: string): void {
    this.#revision += 1n;
    for (const name of [...this.#keys.keys()]) if (name.startsWith(prefix)) this.#keys.delete(name);
    this.#tell();
  }

  holder(prefix: string): Holder {
    const value = this.value(`${prefix}leader`);
    return holderOf(value && leaderCodec.decode(value));
  }

  value(key: string): Buffer | undefined {
    this.#expire();
    return this.#keys.get(key)?.value;
  }

  #member(endpoint: string, isDeaf: () => boolean): Member {
    let known: unknown;
    let lastRead: unknown;
    /** Answers a request. A stale read gets the result cached at this member's last write. */
    const answer = (path: string, request: unknown): unknown => {
      const { stale = 0 } = this.faultRates ?? {};
      if (stale === 0 || path !== METHODS.txn.path) return this.#answer(path, request);
      if (!isWrite(request)) {
        lastRead = request;
        if (known !== undefined && this.#drawFault("stale", this.faultRates)) return known;
      }
      const found = this.#answer(path, request);
      if (isWrite(request)) known = lastRead && this.#answer(path, lastRead);
      return found;
    };
    return {
      endpoint,
      call: (method, request, options) =>
        this.#call({ endpoint, answer }, method, request, options),
      follow: async (method, request, options) => {
        while (isDeaf() && !options.signal.aborted) await pause(10);
        return this.#follow(method, request, options, isDeaf);
      },
      version: async () => this.#version,
      close: () => undefined,
    };
  }

  async #call<Request, Answer>(
    member: { readonly endpoint: string; answer(path: string, request: unknown): unknown },
    method: Method<Request, Answer>,
    request: Request,
    { timeoutMs }: CallOptions,
  ): Promise<Answer> {
    const fail = (code: number, details: string): never => {
      throw new EtcdError(member.endpoint, { code, details });
    };
    if (method.path === METHODS.status.path) return fail(status.PERMISSION_DENIED, "no rights");
    const run = (): Answer => member.answer(method.path, request) as Answer;
    const rates = this.faultRates;
    const deadline = "context deadline exceeded";
    await pause(this.#random.below(5));
    if (this.#drawFault("gone", rates)) {
      await pause(timeoutMs);
      return fail(status.DEADLINE_EXCEEDED, deadline);
    }
    if (this.#drawFault("late", rates)) {
      setTimeout(run, timeoutMs + this.#random.below(3_000));
      await pause(timeoutMs);
      return fail(status.DEADLINE_EXCEEDED, deadline);
    }
    if (this.#drawFault("refused", rates)) return fail(status.INVALID_ARGUMENT, "refused");
    if (isWrite(request) && this.#drawFault("full", rates)) {
      if (this.#random.chance(0.5)) run();
      return fail(status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded");
    }
    const answer = run();
    if (this.#drawFault("lost", rates)) return fail(status.UNAVAILABLE, "the connection was lost");
    await pause(this.#random.below(5));
    return answer;
  }

  #drawFault(fault: keyof FaultRates, rates: FaultRates | undefined): boolean {
    const happens = this.#random.chance(rates?.[fault] ?? 0);
    if (happens) this.faultCounts[fault] += 1;
    return happens;
  }

  async #follow<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    { onAnswer, signal }: FollowOptions<Answer>,
    isDeaf: () => boolean,
  ): Promise<boolean> {
    await pause(1);
    if (signal.aborted) return true;
    if (method.path === METHODS.leaseKeepAlive.path) {
      const { id } = request as LeaseKeepAliveRequest;
      this.#expire();
      const lease = this.#leases.get(id);
      if (lease !== undefined) lease.endsAt = performance.now() + lease.ms;
      onAnswer({ header: undefined, id, ttl: lease === undefined ? 0n : 1n } as Answer);
      return true;
    }
    const { createRequest } = request as WatchRequest;
    const key = createRequest?.key.toString() ?? "";
    const from = createRequest?.startRevision ?? 0n;
    return new Promise((resolve) => {
      const timer = setInterval(() => {
        this.#expire();
        look();
      }, 50);
      const look = (): void => {
        if (isDeaf() && !signal.aborted) return;
        const found = this.#keys.get(key);
        if (!signal.aborted && found !== undefined && found.modRevision < from) return;
        if (!signal.aborted && found === undefined && this.#revision < from) return;
        this.#watchers.delete(look);
        clearInterval(timer);
        signal.removeEventListener("abort", look);
        resolve(true);
      };
      this.#watchers.add(look);
      signal.addEventListener("abort", look);
      look();
    });
  }

  #answer(path: string, request: unknown): unknown {
    this.#expire();
    switch (path) {
      case METHODS.range.path:
        return this.#range(request as RangeRequest);
      case METHODS.txn.path:
        return this.#txn(request as TxnRequest);
      case METHODS.leaseGrant.path: {
        const ms = Number((request as LeaseGrantRequest).ttl) * 1_000;
        const id = this.#nextLease++;
        this.#leases.set(id, { ms, endsAt: performance.now() + ms });
        return { header: this.#header, id, ttl: BigInt(ms / 1_000) };
      }
      case METHODS.leaseRevoke.path:
        this.#end((request as LeaseRevokeRequest).id);
        return { header: this.#header };
      default:
        throw new EtcdError("fake", { code: status.UNIMPLEMENTED, details: path });
    }
  }

  get #header() {
    return { clusterId: this.#cluster, memberId: 1n, revision: this.#revision };
  }

  #range({ key, rangeEnd, limit, keysOnly }: RangeRequest): RangeResponse {
    const isAsked = isIn({ key, rangeEnd });
    const found = [...this.#keys]
      .filter(([name]) => isAsked(name))
      .map(([, stored]) => stored)
      .sort((a, b) => Buffer.compare(a.key, b.key));
    const kvs = limit === 0n ? found : found.slice(0, Number(limit));
    return {
      header: this.#header,
      kvs: keysOnly ? kvs.map((each) => ({ ...each, value: Buffer.alloc(0) })) : kvs,
      more: kvs.length < found.length,
    };
  }

  #txn({ compare, success, failure }: TxnRequest): TxnResponse {
    const succeeded = compare.every((each) => this.#holds(each));
    const operations = succeeded ? success : failure;
    checkKeys(success);
    const changes = (each: RequestOp): boolean =>
      each.requestDeleteRange === undefined
        ? isWriteOperation(each)
        : [...this.#keys.keys()].some(isIn(each.requestDeleteRange));
    const isChanging = operations.some(changes);
    if (isChanging) this.#revision += 1n;
    const responses = operations.map((operation) => this.#operate(operation));
    if (isChanging) this.#tell();
    return { header: this.#header, succeeded, responses };
  }

  #holds({ key, result, target, createRevision, modRevision = 0n }: Compare): boolean {
    const found = this.#keys.get(key.toString());
    if (result === 1) return (found?.modRevision ?? 0n) > modRevision;
    return target === 1
      ? (found?.createRevision ?? 0n) === createRevision
      : (found?.modRevision ?? 0n) === modRevision;
  }

  #operate({ requestRange, requestPut, requestDeleteRange, requestTxn }: RequestOp): ResponseOp {
    if (requestRange !== undefined) return { responseRange: this.#range(requestRange) };
    if (requestPut !== undefined) {
      const { key, value, lease } = requestPut;
      const name = key.toString();
      const createRevision = this.#keys.get(name)?.createRevision ?? this.#revision;
      this.#keys.set(name, { key, value, lease, createRevision, modRevision: this.#revision });
    }
    if (requestDeleteRange !== undefined) {
      for (const name of [...this.#keys.keys()].filter(isIn(requestDeleteRange))) {
        this.#keys.delete(name);
      }
    }
    for (const operation of requestTxn?.success ?? []) this.#operate(operation);
    return { responseRange: undefined };
  }

  #expire(): void {
    for (const [id, { endsAt }] of this.#leases) if (endsAt <= performance.now()) this.#end(id);
  }

  #end(id: bigint): void {
    this.#leases.delete(id);
    const bound = [...this.#keys].filter(([, { lease }]) => lease === id);
    if (bound.length === 0) return;
    this.#revision += 1n;
    for (const [name] of bound) this.#keys.delete(name);
    this.#tell();
  }

  #tell(): void {
    for (const look of [...this.#watchers]) look();
  }
}

/** Returns a predicate for the keys in a range. Without `rangeEnd`, only `key` matches. */
function isIn(range: { readonly key: Buffer; readonly rangeEnd: Buffer }) {
  const from = range.key.toString();
  const to = range.rangeEnd.toString();
  return (name: string): boolean => (to === "" ? name === from : name >= from && name < to);
}

/** Refuses what etcd refuses: a key that is written twice, or written and deleted. */
function checkKeys(operations: readonly RequestOp[]): void {
  const writes = operations.flatMap(function all(operation): readonly RequestOp[] {
    return operation.requestTxn?.success.flatMap(all) ?? [operation];
  });
  const puts = writes.flatMap(({ requestPut }) => requestPut?.key.toString() ?? []);
  const deletes = writes.flatMap(({ requestDeleteRange }) => requestDeleteRange ?? []);
  if (new Set(puts).size < puts.length || deletes.some((each) => puts.some(isIn(each)))) {
    throw new EtcdError("fake", {
      code: status.INVALID_ARGUMENT,
      details: "etcdserver: duplicate key given in txn request",
    });
  }
}

function isWrite(request: unknown): boolean {
  const { success = [] } = request as Partial<TxnRequest>;
  return success.some(isWriteOperation);
}

function isWriteOperation({ requestPut, requestDeleteRange, requestTxn }: RequestOp): boolean {
  return (
    requestPut !== undefined ||
    requestDeleteRange !== undefined ||
    (requestTxn?.success.some(isWriteOperation) ?? false)
  );
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
