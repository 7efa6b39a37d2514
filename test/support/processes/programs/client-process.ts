/**
 * A client process. Its callers share an `OracleClient`, and each makes calls of every kind, one at
 * a time, until the parent sends "stop". The history is sent to the parent for checking.
 */
import { setTimeout as delay } from "node:timers/promises";
import {
  type LeaseGrant,
  OracleClient,
  type SequenceBlock,
  type TimeBound,
} from "../../../../src/client/index.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { createPrng, type Prng } from "../../../../src/lib/base/prng.ts";
import {
  type CallKind,
  type CallOutcome,
  ownKey,
  Seen,
  type TimedRequest,
} from "../client-history.ts";
import { watchStandstills } from "../standstills.ts";

/** The first argument, as JSON. */
export interface ClientProcessOptions {
  readonly endpoints: readonly string[];
  /** The keys of the shared sequences. */
  readonly keys: readonly [string, ...string[]];
  readonly callers: number;
  /** The ID of this process's first caller. IDs are unique across processes. */
  readonly firstCaller: number;
  readonly seed: number;
  /**
   * Gives every client all endpoints. By default, some start with one endpoint and no known leader.
   */
  readonly knowsAll?: boolean | undefined;
}

/**
 * The parent's instruction: pause between calls, call continuously, or stop after the current call.
 */
export type Pace = "calm" | "rush" | "stop";

/** Most deadlines are long enough to outlast an election, but some are not. */
const DEADLINES_MS = { long: 6_000, short: [2_000, 400] } as const;
const TTL_MS = { from: 5_000, through: 8_000 };
/** One in this many callers holds leases. */
const HOLDERS = 8;
/**
 * One in this many callers uses a new client for each call, which knows no leader and asks any
 * node.
 */
const NEWCOMERS = 32;
/** A count that exceeds the server's limit for one call. */
const TOO_MANY = 65_537;
const TELL_MS = 100;
/** The maximum pause between a caller's calls. */
const THINK_MS = 1_000;

/** The outcome and the timing of a call. */
interface Told<T> extends TimedRequest {
  readonly outcome: CallOutcome;
  /** The result, if the outcome is "value". */
  readonly value?: T;
}

interface Block {
  readonly key: string;
  readonly count: number;
}

interface HeldLease {
  readonly id: bigint;
  readonly holder: string;
  readonly holderEpoch: bigint;
}

class Caller {
  readonly #client: OracleClient;
  readonly #options: ClientProcessOptions;
  readonly #number: number;
  readonly #random: Prng;
  readonly #seen: () => Seen;
  #lease: HeldLease | undefined;
  #holderEpoch = 0n;

  constructor(
    client: OracleClient,
    options: ClientProcessOptions,
    number: number,
    seen: () => Seen,
  ) {
    this.#client = client;
    this.#options = options;
    this.#number = number;
    this.#random = createPrng(options.seed * 1_000 + number);
    this.#seen = seen;
  }

  async call(pace: () => Pace): Promise<void> {
    while (pace() !== "stop") {
      await this.#askOne();
      for (
        let left = this.#random.below(THINK_MS);
        left > 0 && pace() === "calm";
        left -= TELL_MS
      ) {
        await delay(Math.min(left, TELL_MS));
      }
    }
  }

  #askOne(): Promise<void> {
    if (this.#number % NEWCOMERS === 1) return this.#getTsAnew();
    if (this.#number % HOLDERS === 0 && this.#random.chance(0.5)) return this.#askForLease();
    const kind = this.#random.below(100);
    if (kind < 35) return this.#getTs(this.#client);
    if (kind < 50) return this.#getTsRange();
    if (kind < 75) return this.#getSeq();
    if (kind < 90) return this.#getSeqBatch();
    if (kind < 94) return this.#getSafeFrontier();
    if (kind < 98) return this.#getCurrentMaxSafe();
    return this.#getTooMany();
  }

  async #call<T>(
    kind: CallKind,
    ask: (limits: { readonly deadlineMs: number }) => Promise<T>,
  ): Promise<Told<T>> {
    // Every kind of call is abandoned, but sequence calls rarely, because each one enlarges the
    // checker's search, which fails the run at its limit.
    const isHurried = this.#random.chance(kind.startsWith("getSeq") ? 0.02 : 0.3);
    const deadlineMs = isHurried ? this.#random.pick(DEADLINES_MS.short) : DEADLINES_MS.long;
    const invokedAt = process.hrtime.bigint();
    const settled = await ask({ deadlineMs }).then(
      (value) => ({ outcome: "value", value }) as const,
      (error: unknown) => ({ outcome: outcomeOf(error) }),
    );
    const told = { ...settled, kind, invokedAt, respondedAt: process.hrtime.bigint(), deadlineMs };
    this.#seen().note(told, told.outcome);
    return told;
  }

  async #getTsAnew(): Promise<void> {
    const { endpoints, knowsAll = false } = this.#options;
    const one = endpoints[this.#random.below(endpoints.length)];
    const client = OracleClient.connect(knowsAll || one === undefined ? endpoints : one);
    await this.#getTs(client);
    await client.close();
  }

  async #getTs(client: OracleClient): Promise<void> {
    const {
      value: first,
      invokedAt,
      respondedAt,
    } = await this.#call("getTs", (limits) => client.getTs(limits));
    if (first !== undefined) {
      this.#seen().timestamps.push({ first, count: 1, invokedAt, respondedAt });
    }
  }

  async #getTsRange(): Promise<void> {
    const count = 1 + this.#random.below(this.#random.chance(0.05) ? 50_000 : 4);
    const { value, invokedAt, respondedAt } = await this.#call("getTsRange", (limits) =>
      this.#client.getTsRange(count, limits),
    );
    if (value !== undefined) {
      this.#seen().timestamps.push({
        first: value.first,
        count,
        epoch: value.epoch,
        invokedAt,
        respondedAt,
      });
    }
  }

  async #getSeq(): Promise<void> {
    const key = this.#random.pick(this.#options.keys);
    this.#sawBlocks(
      [{ key, count: 1 }],
      await this.#call("getSeq", async (limits) => [await this.#client.getSeq(key, 1, limits)]),
    );
  }

  /** Uses random counts, which help the checker to distinguish batches. */
  async #getSeqBatch(): Promise<void> {
    const { keys } = this.#options;
    const first = this.#random.below(keys.length);
    const chosen = keys.filter((_, index) => index === first || this.#random.chance(0.3));
    const blocks = [
      { key: ownKey(this.#number), count: 1 },
      ...chosen.map((key) => ({ key, count: 1 + this.#random.below(2_000) })),
    ];
    this.#sawBlocks(
      blocks,
      await this.#call("getSeqBatch", (limits) => this.#client.getSeqBatch(blocks, limits)),
    );
  }

  #sawBlocks(
    blocks: readonly Block[],
    { outcome, value, invokedAt, respondedAt }: Told<readonly SequenceBlock[]>,
  ): void {
    const request = { blocks, caller: this.#number, invokedAt };
    const starts = value?.map(({ start }) => start);
    if (starts !== undefined) {
      this.#seen().sequences.push({
        ...request,
        epoch: value?.[0]?.epoch,
        answer: { starts, respondedAt },
      });
    } else if (outcome === "unknown") {
      this.#seen().sequences.push({ ...request, endedAt: respondedAt });
    }
  }

  async #getSafeFrontier(): Promise<void> {
    const { value, ...times } = await this.#call("getSafeFrontier", (limits) =>
      this.#client.getSafeFrontier(limits),
    );
    if (value !== undefined) {
      this.#seen().frontiers.push({
        frontierMs: BigInt(value.physicalMs),
        atMs: BigInt(Date.now()),
        ...read(value, times),
      });
    }
  }

  async #getCurrentMaxSafe(): Promise<void> {
    const { value, ...times } = await this.#call("getCurrentMaxSafe", (limits) =>
      this.#client.getCurrentMaxSafe(limits),
    );
    if (value !== undefined) {
      this.#seen().safePoints.push({
        safePhysicalMs: BigInt(value.physicalMs),
        ...read(value, times),
      });
    }
  }

  async #getTooMany(): Promise<void> {
    await this.#call("getTooMany", (limits) =>
      this.#client.getSeq(this.#options.keys[0], TOO_MANY, limits),
    );
  }

  /** Makes a lease call, which is usually a renewal. */
  #askForLease(): Promise<void> {
    if (this.#lease === undefined || this.#random.chance(0.05)) return this.#acquire();
    return this.#random.chance(0.05) ? this.#release(this.#lease) : this.#renew(this.#lease);
  }

  /** Acquires a lease with either the current holder epoch, or a higher one that supersedes it. */
  async #acquire(): Promise<void> {
    if (this.#lease === undefined || this.#random.chance(0.5)) this.#holderEpoch += 1n;
    const { number, holderEpoch } = { number: this.#number, holderEpoch: this.#holderEpoch };
    const ttlMs = TTL_MS.from + this.#random.below(TTL_MS.through - TTL_MS.from);
    const told = await this.#call("acquireLease", (limits) =>
      this.#client.acquireLease(`caller ${number}`, { holderEpoch, ttlMs, ...limits }),
    );
    if (told.value === undefined) return;
    const holder = `caller ${number}, epoch ${holderEpoch}`;
    this.#lease = { id: told.value.id, holder, holderEpoch };
    this.#sawGrant("acquire", this.#lease, told.value, told);
  }

  async #renew(lease: HeldLease): Promise<void> {
    const told = await this.#call("renewLease", (limits) =>
      this.#client.renewLease(lease.id, limits),
    );
    const { outcome, value, invokedAt, respondedAt } = told;
    if (value !== undefined) return this.#sawGrant("renew", lease, value, told);
    // "A lease does not expire early" lets a client supersede it, and only this caller has its
    // name.
    if (outcome === "fenced" && lease.holderEpoch === this.#holderEpoch) {
      this.#seen().unexpected.push(`lease ${lease.id} was fenced without a higher holder epoch`);
    }
    // "The safe frontier never decreases" limits the frontier only by the lease's current bound,
    // which an earlier attempt of this call may have raised before the lease ended.
    if (outcome === "unknown" || outcome === "lease over") {
      this.#seen().uncertainRenewals.push({ id: lease.id, invokedAt, endedAt: respondedAt });
    }
    if (outcome === "lease over") {
      this.#seen().unknown.push({ id: lease.id, atMs: BigInt(Date.now()), invokedAt, respondedAt });
    }
    if (outcome === "lease over" || outcome === "fenced") this.#lease = undefined;
  }

  async #release({ id }: HeldLease): Promise<void> {
    this.#lease = undefined;
    const { outcome, invokedAt, respondedAt } = await this.#call("releaseLease", (limits) =>
      this.#client.releaseLease(id, limits),
    );
    this.#seen().releases.push({
      id,
      invokedAt,
      respondedAt: outcome === "value" ? respondedAt : undefined,
    });
  }

  #sawGrant(
    type: "acquire" | "renew",
    { id, holder }: HeldLease,
    grant: LeaseGrant,
    { invokedAt, respondedAt }: Told<LeaseGrant>,
  ): void {
    const { upperBoundMs, expiresAtMs, epoch } = grant;
    this.#seen().grants.push({
      type,
      id,
      holder,
      bound: BigInt(upperBoundMs),
      expiresAtMs: BigInt(expiresAtMs),
      epoch,
      invokedAt,
      respondedAt,
    });
  }
}

function read(
  { epoch }: TimeBound,
  { invokedAt, respondedAt }: Omit<Told<TimeBound>, "value">,
): { epoch: bigint; invokedAt: bigint; respondedAt: bigint } {
  return { epoch, invokedAt, respondedAt };
}

function outcomeOf(error: unknown): CallOutcome {
  if (!(error instanceof OracleError)) return `wrong: ${error}`;
  switch (error.code) {
    case "TSO_DEADLINE":
    case "TSO_NO_LEADER":
      return "deadline";
    case "TSO_OUTCOME_UNKNOWN":
      return "unknown";
    case "TSO_INVALID_ARGUMENT":
      return "invalid";
    case "TSO_LEASE_LOST":
      return /superseded/.test(error.detail) ? "fenced" : "lease over";
    case "TSO_FENCED":
      return "fenced";
    default:
      return `wrong: ${error.message}`;
  }
}

async function run(options: ClientProcessOptions): Promise<void> {
  // The checkers must see every block, including one that the client would refuse.
  const client = OracleClient.connect(options.endpoints, { checkSequences: false });
  let seen = new Seen();
  const tell = (): Promise<void> => {
    const news = seen;
    seen = new Seen();
    return new Promise((resolve) => process.send?.(news, undefined, undefined, () => resolve()));
  };
  let pace: Pace = "calm";
  process.on("message", (asked: Pace) => {
    pace = asked;
  });
  const onParentGone = (): void => process.exit(1);
  process.once("disconnect", onParentGone);
  const unwatch = watchStandstills((standstill) => seen.standstills.push(standstill));
  const telling = setInterval(tell, TELL_MS);
  const numbers = Array.from(
    { length: options.callers },
    (_, index) => options.firstCaller + index,
  );
  await Promise.all(
    numbers.map((number) => new Caller(client, options, number, () => seen).call(() => pace)),
  );
  clearInterval(telling);
  await delay(TELL_MS); // the last calls may have ended in a standstill, which is noted after it
  unwatch();
  await tell();
  await client.close();
  process.off("disconnect", onParentGone).disconnect?.();
}

await run(JSON.parse(process.argv[2] ?? "{}"));
