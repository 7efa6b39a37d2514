/**
 * Workers compete for leases on a simulated cluster, while processes pause, messages are lost,
 * disks stall, clocks jump and leaders change.
 */
import { OracleError } from "../../../src/base/errors.ts";
import { createPrng, type Prng } from "../../../src/base/prng.ts";
import type { OracleClient } from "../../../src/client/oracle-client.ts";
import type { HeldLease } from "../../../src/client/with-lease.ts";
import { isExpired } from "../../../src/oracle/rules/lease.ts";
import type { Lease } from "../../../src/oracle/rules/state.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";

const TTL_MS = 3_000;
const FAULTS = 20;
const HOUR_MS = 3_600_000;
/** Only callers with "wait" or "fail" use the first name. The second is also taken over. */
const NAMES = ["exclusive", "mixed"] as const;
type Name = (typeof NAMES)[number];
const ABORTED = new Error("aborted by the simulation");

export interface LeaseReport {
  readonly violations: readonly string[];
  /** How each call ended: "returned", "aborted" or an error code. */
  readonly outcomes: readonly string[];
}

export async function simulateLeases(seed: number, keeps: "log" | "file"): Promise<LeaseReport> {
  const cluster = await FailoverCluster.start({
    seed,
    keeps,
    nodes: keeps === "log" ? 3 : 1,
    server: { leaseTtlFloorMs: TTL_MS, windowAheadMs: 10_000 },
  });
  try {
    return await new Competition(cluster, createPrng(seed), keeps).run();
  } finally {
    await cluster.end();
  }
}

/**
 * Workers loop on one lease under one leader, while some of them keep pausing and the disk stalls.
 * Returns the greatest number of turns that one worker had during a single wait of another.
 */
export async function simulateTurns(seed: number, keeps: "log" | "file"): Promise<number> {
  const prng = createPrng(seed);
  const cluster = await FailoverCluster.start({ seed, keeps, nodes: keeps === "log" ? 3 : 1 });
  const workers = Array.from({ length: 3 + prng.below(3) }, () => cluster.suspendableClient());
  const turns: number[] = [];
  let most = 0;
  try {
    await Promise.all(workers.map(({ client }) => client.getTs()));
    const loops = workers.map(async ({ client }, worker) => {
      while (turns.length < 30) {
        const from = turns.length;
        await client.withLease("job", { ifHeld: "wait" }, async () => {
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
    return most;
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

class Competition {
  readonly #cluster: FailoverCluster;
  readonly #prng: Prng;
  readonly #keeps: "log" | "file";
  readonly #workers: readonly ReturnType<FailoverCluster["suspendableClient"]>[];
  /** Every lease that a function has received. A stray task could still use any of them. */
  readonly #leases: { name: Name; lease: HeldLease; isExclusive: boolean }[] = [];
  readonly #violations = new Set<string>();
  readonly #outcomes: string[] = [];
  #isOver = false;

  constructor(cluster: FailoverCluster, prng: Prng, keeps: "log" | "file") {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#keeps = keeps;
    this.#workers = Array.from({ length: 4 }, () =>
      cluster.suspendableClient({ attemptTimeoutMs: prng.pick([500, 3_000]) }),
    );
  }

  async run(): Promise<LeaseReport> {
    const cluster = this.#cluster;
    const loops = this.#workers.flatMap(({ client }) => NAMES.map((name) => ({ client, name })));
    let running = loops.length;
    for (const { client, name } of loops) void this.#work(client, name).then(() => running--);
    for (let fault = 0; fault < FAULTS; fault++) {
      this.#injectFault();
      for (let steps = this.#prng.pick([1, 20, 100]); steps > 0; steps--) {
        await cluster.pass(50);
        const count = this.#stored("exclusive").length;
        if (count > 1) this.#violations.add(`${count} leases are unexpired by the oracle's clock`);
      }
      for (const id of cluster.ids) cluster.restart(id);
    }
    await cluster.heal();
    this.#isOver = true;
    await cluster.until("every waiter has had its turn", () => running === 0);
    return { violations: [...this.#violations], outcomes: this.#outcomes };
  }

  async #work(client: OracleClient, name: Name): Promise<void> {
    const cluster = this.#cluster;
    const prng = this.#prng;
    while (!this.#isOver) {
      const ifHeld = prng.pick(["wait", "wait", name === "mixed" ? "take-over" : "fail"] as const);
      const abort = new AbortController();
      if (prng.chance(0.2)) void cluster.pass(prng.below(4_000)).then(() => abort.abort(ABORTED));
      const safetyMarginMs = prng.pick([1, 600]);
      const holdAtLeastMs = ifHeld === "fail" ? prng.pick([0, 1_000]) : 0;
      const options = {
        ifHeld,
        ttlMs: TTL_MS,
        holdAtLeastMs,
        safetyMarginMs,
        signal: abort.signal,
      };
      const outcome = await client
        .withLease(name, options, async (lease) => {
          if (ifHeld !== "take-over") this.#checkStart(name, lease);
          this.#leases.push({ name, lease, isExclusive: ifHeld !== "take-over" });
          await cluster.pass(prng.pick([0, 300, 2_000, 7_000]));
          return "returned";
        })
        .catch((error: unknown) => {
          if (error === ABORTED) return "aborted";
          const code = error instanceof OracleError ? error.code : undefined;
          if (code === undefined || (ifHeld === "wait" && code !== "TSO_LEASE_LOST")) {
            this.#violations.add(`a call with "${ifHeld}" failed: ${error}`);
          }
          return code ?? "";
        });
      this.#outcomes.push(outcome);
      await cluster.pass(prng.pick([1, 500]));
    }
  }

  /** `assertHeld` never passes after it has thrown, so any overlap includes a holder's start. */
  #checkStart(name: Name, { token }: HeldLease): void {
    const report = (problem: string): void =>
      void this.#violations.add(`${name} ${token} started at ${this.#cluster.now} ms: ${problem}`);
    for (const { lease, isExclusive } of this.#leases.filter((each) => each.name === name)) {
      // A later caller may already have taken this lease over.
      if (!isExclusive && lease.token > token) continue;
      if (lease.token >= token) report(`an earlier holder had the token ${lease.token}`);
      if (isHeld(lease)) report(`assertHeld passes for ${lease.token}`);
    }
    const clock = this.#cluster.view?.clock ?? 0;
    for (const { id, expiresAtMs } of this.#stored(name)) {
      if (id < token) report(`lease ${id} is unexpired by the oracle's clock`);
      if (BigInt(id) === token && expiresAtMs - clock < (TTL_MS * 2) / 3 - 1) {
        report(`only ${expiresAtMs - clock} ms of its TTL are left`);
      }
    }
  }

  /** The leader's unexpired leases, including superseded ones. */
  #stored(name: Name): readonly Lease[] {
    const { view } = this.#cluster;
    if (view === undefined) return [];
    return [...view.leases()].filter(
      (lease) => Buffer.from(lease.holder).toString() === name && !isExpired(view, lease),
    );
  }

  #injectFault(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const { leader = 1 } = cluster;
    const ms = prng.pick([700, 2_500, 4_000]);
    const nth = 1 + prng.below(4);
    const disk = this.#keeps === "log" ? "log" : "journal";
    const faults = [
      () => this.#workers[prng.below(this.#workers.length)]?.sleep(ms),
      () => cluster.arm("client", `client/before-delivery=drop@${nth}`),
      () => cluster.arm("leader", `server/before-answer=drop@${nth}`),
      () => cluster.arm("leader", `${disk}/before-write=delay:${ms}ms@${nth}`),
      // The command is durable, but its caller never learns that.
      () => cluster.arm("leader", `${disk}/after-write=kill@${nth}`),
      () => cluster.kill(leader),
      () => cluster.sleep(leader, ms),
      () =>
        cluster.turnClock(1 + prng.below(cluster.ids.length), prng.pick([1, -1]) * 20 * HOUR_MS),
    ];
    if (this.#keeps === "log") {
      faults.push(
        () => cluster.handOver(),
        () => cluster.arm("others", `log/before-write=delay:${ms}ms`),
      );
    }
    faults[prng.below(faults.length)]?.();
  }
}
