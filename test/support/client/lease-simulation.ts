/**
 * Workers compete for leases on a simulated cluster, while processes pause, messages are lost,
 * disks stall, clocks jump, leaders change and a backup is restored.
 */

import type { Method } from "../../../src/client/connection/transport.ts";
import type { HeldLease } from "../../../src/client/with-lease.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { importIntoFileDirectory } from "../../../src/oracle/drivers/file.ts";
import { isExpired } from "../../../src/oracle/rules/lease.ts";
import { type Lease, OracleTables } from "../../../src/oracle/rules/state.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { DIRECTORY } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { grantedSince } from "../granted-since.ts";
import { LeaseEvidence, ROUNDING_MS } from "./lease-evidence.ts";
import {
  BROKEN,
  createStatus,
  type Fate,
  type SentRequest,
  TappedClient,
} from "./tapped-client.ts";

const HOUR_MS = 3_600_000;
/** Only exclusive callers use the first name. The second is also taken over. */
const NAMES = ["exclusive", "mixed"] as const;
type Name = (typeof NAMES)[number];
const WORKERS = [0, 1, 2] as const;
type Worker = (typeof WORKERS)[number];
const ABORTED = new Error("aborted by the simulation");
/** Fault durations, in TTLs. Some end before a renewal, some after it, and one after the expiry. */
const FAULT_LENGTHS = [0.2, 0.4, 0.6, 0.8, 1.3] as const;

export interface LeaseReport {
  readonly violations: readonly string[];
  /** How each call ended: "returned", "aborted" or an error code. */
  readonly outcomes: readonly string[];
  /** The number of responses that repeated an earlier grant. */
  readonly repeats: number;
  /** The number of writes that were delayed, or followed by a kill. */
  readonly diskFaults: number;
  readonly restores: number;
  /** The number of acquisitions whose holder epoch was a spare one. */
  readonly spareEpochs: number;
}

/** The durations of jobs and faults are proportional to `ttlMs`. */
export async function simulateLeases(
  seed: number,
  keeps: "log" | "file",
  { ttlMs = 3_000, faults = 20 } = {},
): Promise<LeaseReport> {
  await using cluster = await FailoverCluster.start({
    seed,
    keeps,
    nodes: keeps === "log" ? 3 : 1,
    server: toSettings(ttlMs),
  });
  return await new Competition(cluster, createPrng(seed), keeps, ttlMs).run(faults);
}

function toSettings(ttlMs: number) {
  const windowAheadMs = Math.max(10_000, ttlMs);
  return { leaseTtlFloorMs: ttlMs, leaseTtlCeilingMs: 2 * ttlMs, windowAheadMs };
}

/** Backs up a server that keeps a file. The result replaces its disk with a restore of that backup. */
function backUp(cluster: FailoverCluster, ttlMs: number): (() => Promise<void>) | undefined {
  const captured = cluster.view?.capture?.();
  if (captured === undefined) return undefined;
  const tables = new OracleTables();
  for (const change of captured) tables.change(change);
  const exportedAtMs = cluster.date.getTime();
  const { leaseTtlCeilingMs: leaseTtlCeiling, windowAheadMs: windowAhead } = toSettings(ttlMs);
  return async () => {
    cluster.kill(1);
    const since = grantedSince({ skip: 1, leaseTtlCeiling, windowAhead });
    raiseBackup(tables, new OracleTables(), since, cluster.date.getTime(), { exportedAtMs });
    const disk = new FaultyDisk();
    await importIntoFileDirectory({ directory: DIRECTORY, disk }, tables);
    cluster.swapDisk(1, disk);
    cluster.restart(1);
  };
}

/**
 * Workers loop on one lease under one leader, while some of them keep pausing and the disk stalls.
 * Their spare holder epochs are from before a change of leader or a restore.
 * `most` is the greatest number of turns that one worker had during a single wait of another.
 */
export async function simulateTurns(
  seed: number,
  keeps: "log" | "file",
): Promise<{ readonly most: number; readonly stalls: number }> {
  const prng = createPrng(seed);
  const nodes = keeps === "log" ? 3 : 1;
  const cluster = await FailoverCluster.start({ seed, keeps, nodes, server: toSettings(5_000) });
  const workers = Array.from({ length: 3 + prng.below(3) }, () => cluster.suspendableClient());
  const turns: number[] = [];
  let most = 0;
  try {
    await cluster.serves();
    const restore = keeps === "file" ? backUp(cluster, 5_000) : undefined;
    // The order of their epochs is the opposite of the order of their arrival.
    for (const { client } of workers.toReversed()) await client.withLease("job", () => undefined);
    if (restore === undefined) cluster.handOver();
    else await restore();
    await cluster.pass(100);
    await cluster.serves();
    await Promise.all(workers.map(({ client }) => client.getTs()));
    const loops = workers.map(async ({ client }, worker) => {
      while (turns.length < 30) {
        const from = turns.length;
        await client.withLease("job", async () => {
          const passed = turns.slice(from);
          for (const other of passed) {
            most = Math.max(most, passed.filter((each) => each === other).length);
          }
          turns.push(worker);
          await cluster.pass(prng.pick([300, 400, 1_500]));
          // These workers learn of the release late, like distant ones.
          for (const { sleep } of workers.slice(2)) sleep(20 + prng.below(200));
          if (keeps === "file" && prng.chance(0.1)) {
            cluster.arm("leader", "journal/before-write=delay:1500ms@1");
          }
        });
      }
    });
    await Promise.all(loops);
    return { most, stalls: cluster.happened.get("journal/before-write") ?? 0 };
  } finally {
    await cluster.end();
  }
}

export function isHeld(lease: HeldLease): boolean {
  try {
    lease.assertHeld();
    return true;
  } catch {
    return false;
  }
}

/** A lease that a function has received. */
interface Holding {
  readonly name: Name;
  readonly lease: HeldLease;
  readonly process: TappedClient;
  readonly isExclusive: boolean;
  readonly ttlMs: number;
  readonly marginMs: number;
  readonly holdAtLeastMs: number;
  readonly calledAt: number;
  readonly startedAt: number;
}

class Competition {
  readonly #cluster: FailoverCluster;
  readonly #prng: Prng;
  readonly #keeps: "log" | "file";
  readonly #ttlMs: number;
  readonly #processes: [TappedClient, TappedClient, TappedClient];
  readonly #evidence: LeaseEvidence;
  /** All holdings, including finished ones, because a stray task could still use their leases. */
  readonly #holdings: Holding[] = [];
  readonly #running = new Set<Holding>();
  /** The next request with one of these methods starts a fault. */
  readonly #triggers = new Set<Method>();
  readonly #outages = new Map<Worker, { readonly fate: Fate; readonly endsAt: number }>();
  readonly #violations: string[] = [];
  readonly #outcomes: string[] = [];
  /** The holder epoch of each worker's last request to take over. */
  readonly #takeOvers = new Map<Worker, bigint>();
  /** When the run restores a backup. It then has no wrong clock, which a restore cannot undo. */
  readonly #restoreAt: number | undefined;
  #restores = 0;
  #spareEpochs = 0;
  #isOver = false;

  constructor(cluster: FailoverCluster, prng: Prng, keeps: "log" | "file", ttlMs: number) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#keeps = keeps;
    this.#ttlMs = ttlMs;
    this.#restoreAt = keeps === "file" && prng.chance(0.5) ? 2 + prng.below(7) : undefined;
    this.#evidence = new LeaseEvidence(cluster, (problem) => this.#violations.push(problem));
    this.#processes = [this.#connect(0), this.#connect(1), this.#connect(2)];
  }

  async run(faults: number): Promise<LeaseReport> {
    const cluster = this.#cluster;
    const loops = WORKERS.flatMap((worker) => NAMES.map((name) => this.#work(worker, name)));
    // Two callers of one client must also exclude each other.
    loops.push(this.#work(0, "exclusive"));
    let running = loops.length;
    for (const loop of loops) void loop.then(() => running--);
    let restore: (() => Promise<void>) | undefined;
    for (let fault = 0; fault < faults && this.#violations.length === 0; fault++) {
      if (fault === this.#restoreAt && restore !== undefined) {
        this.#evidence.checkGrants();
        await restore();
        this.#restores += 1;
      }
      if (restore === undefined || this.#prng.chance(0.5)) {
        restore = backUp(cluster, this.#ttlMs) ?? restore;
      }
      this.#triggers.add(
        this.#prng.pick([
          "acquireExclusiveLease",
          "acquireExclusiveLease",
          "renewLease",
          "renewLease",
          "acquireLease",
          "releaseLease",
          "getTs",
        ] as const),
      );
      for (let steps = this.#prng.pick([2, 8, 20]); steps > 0; steps--) await this.#step();
      for (const id of cluster.ids) cluster.restart(id);
    }
    this.#triggers.clear();
    this.#isOver = true;
    await cluster.heal();
    const endsAt = cluster.now + 120_000 + 20 * this.#ttlMs;
    while (running > 0 && cluster.now < endsAt) await this.#step();
    if (running > 0) this.#violations.push(`${running} waiters never had their turn`);
    this.#evidence.checkGrants();
    const { repeats } = this.#evidence;
    const diskFaults = [...cluster.happened.values()].reduce((sum, count) => sum + count, 0);
    return {
      violations: this.#violations,
      outcomes: this.#outcomes,
      repeats,
      diskFaults,
      restores: this.#restores,
      spareEpochs: this.#spareEpochs,
    };
  }

  #connect(worker: Worker): TappedClient {
    const attemptTimeoutMs = this.#prng.pick([Math.ceil(this.#ttlMs / 4), 3_000, 3_000]);
    return new TappedClient(this.#cluster, { attemptTimeoutMs }, (sent) =>
      this.#onRequest(worker, sent),
    );
  }

  #onRequest(worker: Worker, sent: SentRequest): Fate {
    if (sent.method === "releaseLease") {
      const { leaseId } = sent.request;
      const holding = this.#holdings.find(({ lease }) => lease.id === leaseId);
      if (holding && isHeld(holding.lease)) this.#report(holding, "it is released while held");
    }
    if (sent.method === "acquireLease") this.#takeOvers.set(worker, sent.request.holderEpoch);
    if (sent.method === "acquireExclusiveLease" && this.#evidence.isSpare(sent.request)) {
      this.#spareEpochs += 1;
    }
    // Most requests for a held lease are refused, and a fault matters more if it affects a grant.
    const isRefused =
      sent.method === "acquireExclusiveLease" &&
      this.#stored(sent.request.holder.toString()).length > 0;
    if (!isRefused && this.#triggers.delete(sent.method)) this.#injectFault(worker, sent.method);
    const outage = this.#outages.get(worker);
    const fate = outage !== undefined && this.#cluster.now < outage.endsAt ? outage.fate : {};
    return { ...fate, onAnswer: this.#evidence.onRequest(sent) };
  }

  async #work(worker: Worker, name: Name): Promise<void> {
    while (!this.#isOver) {
      this.#outcomes.push(await this.#call(worker, name));
      await this.#cluster.pass(this.#prng.pick([1, this.#ttlMs / 4, this.#ttlMs]));
    }
  }

  /** Calls `withLease` with random options, and returns how the call ended. */
  async #call(worker: Worker, name: Name): Promise<string> {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const process = this.#processes[worker];
    const ifHeld = prng.pick([
      undefined,
      undefined,
      "wait",
      name === "mixed" ? "take-over" : "fail",
      name === "mixed" ? prng.pick(["take-over", "fail"] as const) : undefined,
    ] as const);
    const isExclusive = ifHeld !== "take-over";
    const ttlMs = this.#ttlMs * prng.pick([1, 1, 1, 1.5]);
    const abort = new AbortController();
    if (prng.chance(0.2)) void cluster.pass(prng.below(2 * ttlMs)).then(() => abort.abort(ABORTED));
    const safetyMarginMs = prng.pick([1, undefined, ttlMs / 2]);
    const marginMs = safetyMarginMs ?? ttlMs / 5;
    const holdAtLeastMs = isExclusive ? ttlMs * prng.pick([0, 0, 0, 0.5, 1]) : 0;
    const deadlineMs = prng.pick([undefined, undefined, undefined, ttlMs]);
    const options = {
      ifHeld,
      ttlMs,
      holdAtLeastMs,
      safetyMarginMs,
      deadlineMs,
      signal: abort.signal,
    };
    const terms = {
      name,
      process,
      isExclusive,
      ttlMs,
      marginMs,
      holdAtLeastMs,
      calledAt: cluster.now,
    };
    try {
      const holder = prng.pick<string | Uint8Array>([name, new TextEncoder().encode(name)]);
      const { holding, wasProven } = await process.client.withLease(holder, options, (lease) =>
        this.#hold({ ...terms, lease, startedAt: cluster.now }),
      );
      if (!wasProven) this.#report(holding, "the call succeeded, but the lease may have expired");
      return "returned";
    } catch (error) {
      if (error === ABORTED) return "aborted";
      const code = error instanceof OracleError ? error.code : undefined;
      const epoch = this.#takeOvers.get(worker) ?? 0n;
      if (code === "TSO_FENCED" && !this.#evidence.hasRival(name, epoch, terms.calledAt)) {
        this.#violations.push(`a take-over that began after every grant failed: ${error}`);
      }
      const isClosed = this.#processes[worker] !== process;
      const isEndless = ifHeld === "wait" && deadlineMs === undefined && !isClosed;
      // A default call ends with an outage, but never because another caller has the lease.
      const isPatient = ifHeld === undefined && deadlineMs === undefined;
      if (
        code === undefined ||
        (isEndless && code !== "TSO_LEASE_LOST") ||
        (isPatient && code === "TSO_LEASE_HELD")
      ) {
        this.#violations.push(`a call with ifHeld ${ifHeld} failed: ${error}`);
      }
      return code ?? "";
    }
  }

  async #hold(holding: Holding): Promise<{ holding: Holding; wasProven: boolean }> {
    this.#checkStart(holding);
    if (holding.isExclusive) this.#checkExclusiveStart(holding);
    this.#holdings.push(holding);
    this.#running.add(holding);
    if (!this.#isOver) await this.#cluster.pass(this.#ttlMs * this.#prng.pick([0, 0.1, 0.7, 2.3]));
    this.#running.delete(holding);
    return { holding, wasProven: this.#isProven(holding) };
  }

  /** Lets a twentieth of the TTL pass, and compares each holder's belief with its evidence. */
  async #step(): Promise<void> {
    await this.#cluster.pass(this.#ttlMs / 20);
    const count = this.#stored("exclusive").length;
    if (count > 1) this.#violations.push(`${count} leases are unexpired by the oracle's clock`);
    for (const holding of this.#running) {
      if (this.#isProven(holding)) continue;
      const { lease, process } = holding;
      // Check the signal first, because `assertHeld` aborts it.
      if (!lease.signal.aborted && !process.isAsleep) this.#report(holding, "the signal is late");
      if (isHeld(lease)) this.#report(holding, "assertHeld passes within the safety margin");
    }
  }

  #isProven({ lease, marginMs }: Holding): boolean {
    return this.#evidence.findProvenMs(lease.id) > marginMs - ROUNDING_MS;
  }

  #checkStart(holding: Holding): void {
    const { token } = holding.lease;
    if (!this.#isProven(holding)) this.#report(holding, "it starts within the safety margin");
    for (const { lease, startedAt } of this.#holdings) {
      if (lease.token === token || (lease.token > token && startedAt < holding.calledAt)) {
        this.#report(holding, `an earlier holder had the token ${lease.token}`);
      }
    }
  }

  /** `assertHeld` never passes after it has thrown, so any overlap includes a holder's start. */
  #checkExclusiveStart(holding: Holding): void {
    const { name, ttlMs, startedAt } = holding;
    const { token } = holding.lease;
    const report = (problem: string): void => this.#report(holding, problem);
    for (const other of this.#holdings.filter((each) => each.name === name)) {
      const { lease, isExclusive, holdAtLeastMs } = other;
      // A later caller may already have taken this lease over.
      if (!isExclusive && lease.token > token) continue;
      if (lease.token >= token) report(`an earlier holder had the token ${lease.token}`);
      if (isHeld(lease)) report(`assertHeld passes for ${lease.token}`);
      const acquiredAfter = Math.max(other.calledAt, other.startedAt - other.ttlMs / 3);
      if (startedAt < acquiredAfter + holdAtLeastMs - ROUNDING_MS) {
        report(`${lease.token} did not keep it out for ${holdAtLeastMs} ms`);
      }
    }
    const clock = this.#cluster.view?.clock ?? 0;
    let leftMs = this.#evidence.findProvenMs(token);
    const stored = this.#evidence.isBeforeRestore(token) ? [] : this.#stored(name);
    for (const { id, expiresAtMs } of stored) {
      if (id < token) report(`lease ${id} is unexpired by the oracle's clock`);
      if (BigInt(id) === token) leftMs = Math.min(leftMs, expiresAtMs - clock);
    }
    if (leftMs < (ttlMs * 2) / 3 - 1) report(`it starts with only ${leftMs} ms of its TTL`);
  }

  #report({ name, lease }: Holding, problem: string): void {
    this.#violations.push(`${name} ${lease.token} at ${this.#cluster.now} ms: ${problem}`);
  }

  /** The leader's unexpired leases, including superseded ones. */
  #stored(name: string): readonly Lease[] {
    const { view } = this.#cluster;
    if (view === undefined) return [];
    return [...view.leases()].filter(
      (lease) => Buffer.from(lease.holder).toString() === name && !isExpired(view, lease),
    );
  }

  /** Starts a fault while `worker` is sending a request. */
  #injectFault(worker: Worker, method: Method): void {
    const prng = this.#prng;
    const ms = Math.round(this.#ttlMs * prng.pick(FAULT_LENGTHS));
    prng.pick([
      () => this.#disturbLink(worker, ms),
      () => this.#disturbLink(worker, ms),
      () => (method === "renewLease" ? this.#stallDisks(worker, ms) : this.#failCalls(worker, ms)),
      () => this.#disturbClient(worker, ms),
      () => this.#disturbServers(ms),
      // Only a log has several nodes, so its runs concentrate on them.
      () => (this.#keeps === "log" ? this.#disturbServers(ms) : this.#stallDisks(worker, ms)),
      () => this.#stallDisks(worker, ms),
    ])();
  }

  #disturbLink(worker: Worker, ms: number): void {
    const fate = this.#prng.pick<Fate>([
      { requestMs: "lost" },
      { replyMs: "lost" },
      { requestMs: ms },
      { replyMs: ms },
      { substitute: BROKEN, requestMs: ms, replyMs: ms / 4 },
      { substitute: createStatus(Status.INTERNAL), replyMs: ms / 8 },
    ]);
    const endsAt = this.#cluster.now + this.#prng.pick([1, ms, ms, ms]);
    this.#outages.set(worker, { fate, endsAt });
  }

  /** Unlike a lost response, an error ends the call, so a waiter begins another one. */
  #failCalls(worker: Worker, ms: number): void {
    const fate = { substitute: createStatus(Status.UNKNOWN), replyMs: ms / 8 };
    this.#outages.set(worker, { fate, endsAt: this.#cluster.now + ms });
  }

  #disturbClient(worker: Worker, ms: number): void {
    const process = this.#processes[worker];
    if (this.#prng.chance(0.3)) {
      this.#processes[worker] = this.#connect(worker);
      void this.#cluster.pass(this.#prng.pick([0, 20])).then(() => process.client.close());
    } else if (worker === 0) {
      // A client needs one correct clock, so no worker has both kinds of fault.
      process.sleep(ms, "machine");
    } else {
      process.wallOffMs -= HOUR_MS;
      process.sleep(ms, "process");
    }
  }

  /** The request may also be late, so that its lease expires while the command is being written. */
  #stallDisks(worker: Worker, ms: number): void {
    const cluster = this.#cluster;
    const requestMs = this.#prng.pick([0, 0.55, 0.6]) * this.#ttlMs;
    const site = this.#keeps === "log" ? "log/before-write" : "journal/before-write";
    this.#outages.set(worker, { fate: { requestMs }, endsAt: cluster.now + requestMs });
    cluster.timers.after(requestMs, () => {
      if (this.#isOver) return;
      for (const id of cluster.ids) cluster.arm(id, `${site}=delay:${ms}ms@1`);
    });
  }

  #disturbServers(ms: number): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const { leader = 1 } = cluster;
    const nth = 1 + prng.below(3);
    const disk = this.#keeps === "log" ? "log" : "journal";
    const faults: (() => void)[] = [
      () => cluster.arm("leader", `${disk}/before-write=delay:${ms}ms@${nth}`),
      // The command is durable, but its caller never learns that.
      () => cluster.arm("leader", `${disk}/after-write=kill@${nth}`),
      () => cluster.kill(leader),
      () => cluster.sleep(leader, ms),
    ];
    if (this.#restoreAt === undefined) {
      const id = 1 + prng.below(cluster.ids.length);
      faults.push(() => cluster.turnClock(id, prng.pick([1, -1]) * 20 * HOUR_MS));
    }
    if (this.#keeps === "log") {
      faults.push(
        () => cluster.handOver(),
        () => cluster.arm("others", `log/before-write=delay:${ms}ms`),
      );
    }
    faults[prng.below(faults.length)]?.();
  }
}
