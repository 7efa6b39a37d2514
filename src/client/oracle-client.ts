import { Aborts } from "../base/aborts.ts";
import type { Epoch } from "../base/epoch.ts";
import { OracleError } from "../base/errors.ts";
import { integerArgument } from "../base/options.ts";
import { Watched } from "../base/watched.ts";
import { GRANT_COUNT_MAX, PHYSICAL_MS_MAX, type Timestamp } from "../oracle/rules/timestamp.ts";
import { realTimers } from "../timers.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
import { readBound, readLease } from "./answers.ts";
import { holderBytes, u64Argument } from "./arguments.ts";
import { GrpcTransport } from "./connection/grpc-transport.ts";
import { CALL_OPTIONS, type CallLimits, type CallOptions, callLimits } from "./limits.ts";
import { type ClientOptions, type ResolvedOptions, resolveClientOptions } from "./options.ts";
import type { LeaseGrant, SequenceBlock, TimeBound, TimestampRange } from "./results.ts";
import { Calls } from "./routing/calls.ts";
import type { Leader } from "./routing/leader-cache.ts";
import { type ClientWorld, createRetryContext, type RetryContext } from "./routing/retry.ts";
import type { SequenceOptions } from "./sequences/options.ts";
import { Sequences } from "./sequences/sequences.ts";
import { captureSettlers, latestReject, latestResolve } from "./settlers.ts";
import { TimestampQueue } from "./timestamp-queue.ts";
import { type HeldLease, holdLease, type WithLeaseOptions } from "./with-lease.ts";

export interface AcquireLeaseOptions extends CallOptions {
  /**
   * How long the lease lasts without a renewal, ms. Servers accept 5000 to 300000 unless they are
   * configured otherwise.
   * @defaultValue 10000
   */
  readonly ttlMs?: number | undefined;
  /**
   * 0 to 2^64-1. A higher holder epoch takes the lease over from a lower one of the same holder,
   * which can no longer acquire or renew it.
   * @defaultValue 0
   */
  readonly holderEpoch?: bigint | undefined;
}

/**
 * A client of `tsoracle.v1`. It finds the leader, notices when another node leads, and retries
 * where that is safe.
 *
 * Every call ends at most 250 ms after its deadline: with a result, or with an `OracleError` whose
 * `outcome` says whether the request may still be applied. An aborted call rejects with the
 * signal's reason, or with TSO_OUTCOME_UNKNOWN if the request may have been applied.
 *
 * Create one client and share it: calls for timestamps that are made at the same time share a
 * request.
 */
export class OracleClient implements AsyncDisposable {
  readonly #options: ResolvedOptions;
  readonly #world: ClientWorld;
  readonly #retry: RetryContext;
  readonly #leader = new Watched<Leader | undefined>(undefined);
  readonly #timestamps: TimestampQueue;
  readonly #calls: Calls;
  readonly #sequences: Sequences;
  readonly #defaults: CallLimits;
  #closed: OracleError | undefined;

  private constructor(options: ResolvedOptions, world: ClientWorld) {
    const { deadlineMs, queueMax, callsMax } = options;
    this.#options = options;
    this.#world = world;
    this.#defaults = { deadlineMs, signal: undefined };
    this.#retry = createRetryContext(options, world, new Aborts(), (leader) => {
      if (this.#closed === undefined) this.#leader.set(leader);
    });
    this.#timestamps = new TimestampQueue(this.#retry, { queueMax, deadlineMs });
    this.#calls = new Calls(this.#retry, callsMax);
    this.#sequences = new Sequences({
      context: this.#retry,
      calls: this.#calls,
      random: world.random,
      defaults: this.#defaults,
    });
  }

  /**
   * Creates a client of the nodes at `endpoints`: one or more `host:port` of the same cluster, as
   * an array or separated by commas. Returns immediately. The first calls connect, and connections
   * are kept.
   *
   * @throws OracleError TSO_INVALID_OPTION, naming the option or the endpoint.
   */
  static connect(endpoints: readonly string[] | string, options: ClientOptions = {}): OracleClient {
    const resolved = resolveClientOptions(endpoints, options);
    const transport = new GrpcTransport({
      tls: resolved.tls,
      configured: resolved.endpoints,
      connectTimeoutMs: resolved.attemptTimeoutMs,
      keepaliveMs: resolved.keepaliveMs,
    });
    return new OracleClient(resolved, { transport, timers: realTimers, random: Math.random });
  }

  /** @internal */
  static inWorld(
    endpoints: readonly string[],
    options: ClientOptions,
    world: ClientWorld,
  ): OracleClient {
    return new OracleClient(resolveClientOptions(endpoints, options), world);
  }

  /**
   * The node that this client believes to be the leader, and its epoch where that is known;
   * `undefined` before the first answer and during an election.
   */
  get cachedLeader(): Leader | undefined {
    return this.#retry.leaders.leader(this.#world.timers.now());
  }

  /** The highest epoch in any answer so far. `undefined` before the first answer. */
  get epoch(): Epoch | undefined {
    return this.#retry.leaders.epoch;
  }

  /**
   * Yields `cachedLeader`: first the current one, then each change. A slow reader skips to the
   * newest. Ends with `signal`, or when the client is closed.
   */
  leaderChanges(signal?: AbortSignal): AsyncIterable<Leader | undefined> {
    return this.#leader.values(signal);
  }

  /**
   * Returns a timestamp. It is allocated after this call began, and is higher than every timestamp
   * that any client had received by then.
   *
   * @throws OracleError TSO_NO_LEADER, TSO_DEADLINE, TSO_SERVER_ERROR, TSO_OVERLOADED,
   * TSO_LIMIT_REACHED, TSO_INVALID_ARGUMENT, TSO_CLOSED. A failed call can leave a hole in the
   * timestamps, and has no other effect.
   * @throws the signal's reason where the signal is aborted.
   */
  getTs(options?: CallOptions): Promise<Timestamp> {
    const promise = new Promise<Timestamp>(captureSettlers);
    const [resolve, reject] = [latestResolve, latestReject];
    try {
      this.#timestamps.add(1, this.#limitsOf("getTs", options), resolve, reject);
    } catch (error) {
      reject(error); // an invalid option, or a signal that is aborted already
    }
    return promise;
  }

  /**
   * Returns `count` consecutive timestamps, 1 to 2^18, in ascending order. For large counts
   * `getTsRange` needs no array.
   * @throws as `getTs`.
   */
  async getTsBatch(count: number, options?: CallOptions): Promise<Timestamp[]> {
    const { first } = await this.getTsRange(count, options);
    return Array.from({ length: count }, (_, index) => (first + BigInt(index)) as Timestamp);
  }

  /**
   * Returns `count` consecutive timestamps, 1 to 2^18, as the first one and the count.
   * @throws as `getTs`.
   */
  getTsRange(count: number, options?: CallOptions): Promise<TimestampRange> {
    return new Promise((resolve, reject) => {
      integerArgument("count", count, { from: 1, through: GRANT_COUNT_MAX });
      this.#timestamps.add(
        count,
        this.#limitsOf("getTsRange", options),
        (first, epoch) => resolve({ first, count, epoch }),
        reject,
      );
    });
  }

  /**
   * Takes the next `count` values of the sequence `key`.
   *
   * With a `claim`, every call returns the same values, from any process and however often it is
   * made, so it can be repeated after any error. Without one, the request is sent again until it is
   * answered; where the servers keep no sessions, only if an earlier one provably did nothing.
   *
   * @param key - 1 to 1024 bytes of UTF-8; servers accept 128 unless they are configured otherwise.
   * @param count - 1 to 2^32-1; servers accept 65536 unless they are configured otherwise.
   * @throws OracleError TSO_OUTCOME_UNKNOWN where the values may be used up, now or later; calling
   * again takes the next values, and with the error's `claim` those of this call. A call that was
   * aborted after its request was sent also rejects with this code, and `cause` is the signal's
   * reason. The error has no `claim` if the request had no session. With any other code no value
   * was taken: TSO_NO_LEADER, TSO_DEADLINE, TSO_LIMIT_REACHED, TSO_INVALID_ARGUMENT,
   * TSO_OVERLOADED, TSO_SERVER_ERROR, TSO_CLOSED.
   * @throws OracleError TSO_CLAIM_DIFFERS where the claim has other values of this sequence;
   * TSO_CLAIM_FORGOTTEN where it is so old that the servers may have forgotten it.
   */
  getSeq(key: string, count = 1, options?: SequenceOptions): Promise<SequenceBlock> {
    return this.#sequences.next(key, count, options);
  }

  /**
   * Takes values of several sequences, each key once: all of them or none. Returns the blocks in
   * the order of `requests`.
   * @throws as `getSeq`.
   */
  getSeqBatch(
    requests: readonly { readonly key: string; readonly count: number }[],
    options?: SequenceOptions,
  ): Promise<SequenceBlock[]> {
    return this.#sequences.batch(requests, options);
  }

  /**
   * Acquires a lease for `holder`. If the holder already has a lease with the same `holderEpoch`,
   * returns that one. `withLease` also renews and releases the lease.
   *
   * @param holder - 1 to 1024 bytes; servers accept 128 unless they are configured otherwise. A
   * string is encoded as UTF-8.
   * @throws OracleError TSO_FENCED where a higher holder epoch has the lease; TSO_OUTCOME_UNKNOWN
   * where the lease may have been granted: acquiring it again returns it. Otherwise as `getSeq`.
   */
  async acquireLease(
    holder: string | Uint8Array,
    options: AcquireLeaseOptions = {},
  ): Promise<LeaseGrant> {
    const bytes = holderBytes(holder);
    warnOfUnknownOptions("acquireLease", options, {
      ...CALL_OPTIONS,
      ttlMs: true,
      holderEpoch: true,
    });
    const ttlMs = BigInt(
      integerArgument("ttlMs", options.ttlMs ?? 10_000, { from: 1, through: PHYSICAL_MS_MAX }),
    );
    const holderEpoch = u64Argument("holderEpoch", options.holderEpoch ?? 0n);
    return this.#calls.ask(
      "acquireLease",
      { holder: Buffer.from(bytes), holderEpoch, ttlMs },
      callLimits(options, this.#defaults),
      (answer) => readLease(answer.leaseId, answer),
      () => `ttlMs ${ttlMs}, holder of ${bytes.length} bytes`,
    );
  }

  /**
   * Extends a lease by the `ttlMs` with which it was acquired, from now.
   * @throws OracleError TSO_LEASE_LOST where the lease has ended. Otherwise as `acquireLease`.
   */
  async renewLease(id: bigint, options?: CallOptions): Promise<LeaseGrant> {
    const leaseId = u64Argument("lease id", id);
    return this.#calls.ask(
      "renewLease",
      { leaseId },
      this.#limitsOf("renewLease", options),
      (answer) => readLease(leaseId, answer),
    );
  }

  /**
   * Ends a lease at once. Releasing a lease that has already ended is no error.
   * @throws OracleError as `acquireLease`.
   */
  async releaseLease(id: bigint, options?: CallOptions): Promise<void> {
    const leaseId = u64Argument("lease id", id);
    return this.#calls.ask(
      "releaseLease",
      { leaseId },
      this.#limitsOf("releaseLease", options),
      () => ({ type: "value", value: undefined, epoch: undefined }),
    );
  }

  /**
   * Returns the lowest `upperBoundMs` of all live leases; without leases, the end of the servers'
   * durable window. It never goes down. Lease holders and callers of `getTs` may still stamp
   * records below it, so it does not prove that all of those records are written.
   * @throws OracleError as `getTs`.
   */
  async getSafeFrontier(options?: CallOptions): Promise<TimeBound> {
    return this.#calls.ask(
      "getSafeFrontier",
      {},
      this.#limitsOf("getSafeFrontier", options),
      ({ frontierPhysicalMs, epochHi, epochLo }) => readBound(frontierPhysicalMs, epochHi, epochLo),
    );
  }

  /**
   * Returns a time below every later timestamp: each timestamp granted after the answer has a
   * higher physical part.
   * @throws OracleError as `getTs`.
   */
  async getCurrentMaxSafe(options?: CallOptions): Promise<TimeBound> {
    return this.#calls.ask(
      "getCurrentMaxSafe",
      {},
      this.#limitsOf("getCurrentMaxSafe", options),
      ({ maxSafePhysicalMs, epochHi, epochLo }) => readBound(maxSafePhysicalMs, epochHi, epochLo),
    );
  }

  /**
   * Acquires the lease of `holder`, runs `fn` while renewing the lease, and releases it. Returns
   * what `fn` returns. `fn` gets the lease with a signal that is aborted before the lease can be
   * lost: it must stop stamping records then. `deadlineMs` limits acquiring, not `fn`.
   *
   * @throws what `fn` throws.
   * @throws OracleError TSO_LEASE_LOST where the lease was lost before `fn` ended, even if `fn`
   * returned a value. Otherwise as `acquireLease`.
   */
  withLease<T>(
    holder: string | Uint8Array,
    options: WithLeaseOptions,
    fn: (lease: HeldLease) => Promise<T> | T,
  ): Promise<T> {
    const { timers } = this.#world;
    const { aborts } = this.#retry;
    const { logger } = this.#options;
    return holdLease({ client: this, timers, logger, aborts }, holder, options, fn);
  }

  /**
   * Ends all calls and connections. Calls in flight reject with TSO_CLOSED, or with
   * TSO_OUTCOME_UNKNOWN where their request may have been applied, so await them first. May be
   * called twice.
   */
  async close(): Promise<void> {
    if (this.#closed !== undefined) return;
    this.#closed = new OracleError("TSO_CLOSED", "the client is closed");
    this.#timestamps.close(this.#closed);
    this.#calls.close(this.#closed);
    this.#leader.end();
    await this.#sequences.close();
    this.#world.transport.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #limitsOf(method: string, options: CallOptions | undefined): CallLimits {
    warnOfUnknownOptions(method, options, CALL_OPTIONS);
    return callLimits(options, this.#defaults);
  }
}
