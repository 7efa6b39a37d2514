/**
 * A cluster of the original tsoracle as its clients see it: a follower that names the leader, and
 * the leader. What it grants and refuses is that of its openraft or Paxos servers.
 */
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import { epochParts } from "../../../src/lib/base/epoch.ts";
import {
  AcquireLeaseRequest,
  AcquireLeaseResponse,
  GetCurrentMaxSafeResponse,
  GetSafeFrontierResponse,
  GetSeqRequest,
  GetSeqResponse,
  GetTsRequest,
  GetTsResponse,
} from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import type { UnaryCall, UnaryMethod } from "../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { Listener } from "../../../src/lib/grpc/listener.ts";
import { notLeader } from "../../../src/server/shared/answer.ts";

const SERVICE = "/tsoracle.v1.TsoService";
const WINDOW_MS = 3_000n;
const LEASE_TTL_MS = { floor: 7_000n, ceiling: 300_000n };

export interface OldClusterOptions {
  readonly epoch: Epoch;
  /** "inactive": an openraft cluster whose format was not raised yet. "none": Paxos. */
  readonly leases?: "active" | "inactive" | "none";
  readonly next?: Readonly<Record<string, bigint>>;
  readonly maxKeys?: number;
  /** The `--timestamp-lead-limit` of release 4.0.0. */
  readonly leadLimitMs?: bigint;
}

export class OldCluster {
  /** Keys in the order in which they were asked for. */
  readonly asked: string[] = [];
  /** Answers about these keys are lost, once for each time that they are listed. */
  readonly lost: string[] = [];
  /** Whether it reports the safe point 0, as while its leader changes. */
  hasNoSafePoint = false;
  readonly next: Map<string, bigint>;
  /** The highest time that was promised to anybody, ms. */
  highWater = BigInt(Date.now()) + WINDOW_MS;
  readonly #options: OldClusterOptions;
  readonly #listeners: Listener[] = [];

  private constructor(options: OldClusterOptions) {
    this.#options = options;
    this.next = new Map(Object.entries(options.next ?? {}));
  }

  static async start(options: OldClusterOptions): Promise<OldCluster> {
    const cluster = new OldCluster(options);
    await cluster.#listen(cluster.#methods());
    const refused = notLeader({ endpoint: cluster.endpoints[0], epoch: options.epoch }).failure;
    await cluster.#listen(
      cluster.#methods().map(({ path }) => ({
        path,
        handle: (_, call) => call.fail(refused.code, refused.details, refused.trailers),
      })),
    );
    return cluster;
  }

  /** Of the leader, then of the follower. */
  get endpoints(): readonly string[] {
    return this.#listeners.map(({ port }) => `127.0.0.1:${port}`);
  }

  async close(): Promise<void> {
    await Promise.all(this.#listeners.map((each) => each.close(0)));
  }

  async #listen(methods: readonly UnaryMethod[]): Promise<void> {
    const listener = await Listener.listen({
      host: "127.0.0.1",
      port: 0,
      tls: undefined,
      methods,
      messageMax: 65_536,
      connectionsMax: 100,
      onRefused: () => undefined,
    });
    this.#listeners.push(listener);
  }

  #methods(): readonly UnaryMethod[] {
    const { epoch } = this.#options;
    const { hi, lo } = epochParts(epoch);
    const method = (name: string, handle: UnaryMethod["handle"]): UnaryMethod => ({
      path: `${SERVICE}/${name}`,
      handle,
    });
    return [
      method("GetTs", (request, call) => {
        const { count } = GetTsRequest.decode(request);
        const physicalMs = this.highWater - WINDOW_MS;
        call.reply(
          GetTsResponse.encode({
            physicalMs,
            logicalStart: 0,
            count,
            epochHi: hi,
            epochLo: lo,
          }).finish(),
        );
      }),
      method("GetSafeFrontier", (_, call) => {
        const frontierPhysicalMs = this.highWater - WINDOW_MS; // a lease holds it back
        call.reply(
          GetSafeFrontierResponse.encode({
            frontierPhysicalMs,
            epochHi: hi,
            epochLo: lo,
          }).finish(),
        );
      }),
      method("GetCurrentMaxSafe", (_, call) => {
        const maxSafePhysicalMs = this.hasNoSafePoint ? 0n : this.highWater - WINDOW_MS - 1n;
        const safe = { maxSafePhysicalMs, epochHi: hi, epochLo: lo };
        call.reply(GetCurrentMaxSafeResponse.encode(safe).finish());
      }),
      method("GetSeq", (request, call) => this.#sequence(GetSeqRequest.decode(request), call)),
      method("AcquireLease", (request, call) =>
        this.#lease(AcquireLeaseRequest.decode(request), call),
      ),
    ];
  }

  #sequence({ key, count }: GetSeqRequest, call: UnaryCall): void {
    const { leases, maxKeys = 10_000, epoch } = this.#options;
    if (leases === "none") {
      return call.fail(
        Status.UNIMPLEMENTED,
        "dense sequences are not supported by this consensus driver",
      );
    }
    this.asked.push(key);
    const start = this.next.get(key) ?? 0n;
    if (!this.next.has(key) && this.next.size >= maxKeys) {
      return call.fail(Status.RESOURCE_EXHAUSTED, `dense key cardinality cap ${maxKeys} reached`);
    }
    this.next.set(key, start + BigInt(count));
    const lost = this.lost.indexOf(key);
    if (lost === -1) {
      return call.reply(
        GetSeqResponse.encode({ key, start, count, epoch: epochParts(epoch) }).finish(),
      );
    }
    this.lost.splice(lost, 1);
    call.fail(Status.UNAVAILABLE, "connection reset");
  }

  #lease({ ttlMs }: AcquireLeaseRequest, call: UnaryCall): void {
    const { leases = "active", epoch, leadLimitMs } = this.#options;
    const { floor, ceiling } = LEASE_TTL_MS;
    if (ttlMs < floor || ttlMs > ceiling) {
      return call.fail(
        Status.INVALID_ARGUMENT,
        `ttl_ms ${ttlMs} outside server bounds [${floor}, ${ceiling}]`,
      );
    }
    if (leases === "none") {
      return call.fail(Status.UNIMPLEMENTED, "leases are not supported by this consensus driver");
    }
    if (leases === "inactive") {
      return call.fail(
        Status.FAILED_PRECONDITION,
        "lease format not yet activated (cluster at write version 6, requires 7)",
      );
    }
    const now = BigInt(Date.now());
    if (leadLimitMs !== undefined && (ttlMs > leadLimitMs || this.highWater >= now + leadLimitMs)) {
      return call.fail(
        ttlMs > leadLimitMs ? Status.INVALID_ARGUMENT : Status.FAILED_PRECONDITION,
        `lease refused: end ${now + ttlMs} is more than the timestamp lead limit of ${leadLimitMs} ms ahead of the server clock ${now}`,
      );
    }
    this.highWater += 1n + ttlMs;
    const leaseId = this.highWater;
    const tsUpperBound = this.highWater;
    const expiresAtMs = this.highWater;
    call.reply(
      AcquireLeaseResponse.encode({
        leaseId,
        tsUpperBound,
        expiresAtMs,
        epoch: epochParts(epoch),
      }).finish(),
    );
  }
}
