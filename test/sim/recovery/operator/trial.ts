/** Runs one procedure on a cluster in production, and reports what its callers have experienced. */
import assert from "node:assert/strict";
import { isRefusal, Machines } from "./machines.ts";
import { Operator } from "./operator.ts";
import { FOUNDERS, type Procedure, type Step, step } from "./procedures.ts";

const KEY = "invoices";
/** The pause after each step, which covers a reconnection and an election. */
const SETTLE_MS = 2_500;
const DEADLINE_MS = 200;
/** Production has stopped if it does not serve within this time. */
const OUTAGE_MS = 8_000;

/** The header of `outcomes.txt` defines these. */
export type Outcome = "ok" | "unfinished" | "stops" | "repeats" | "repeats+stops";

export class Trial {
  readonly machines = new Machines();
  readonly #procedure: Procedure;
  readonly #received: number[] = [];
  readonly #operator = new Operator(this.machines, () => {
    const next = BigInt(Math.max(...this.#received) + 1);
    const list = { name: "records", sequences: [{ line: 1, key: KEY, next }] };
    return { list, leaseTtlCeiling: 300_000, windowAhead: 3_000 };
  });

  constructor(procedure: Procedure) {
    this.#procedure = procedure;
  }

  async run(): Promise<Outcome> {
    const { machines } = this;
    const original = await this.#install();
    assert(await this.#follow(this.#procedure.incident), "the incident takes place");
    const isFinished = await this.#follow(this.#procedure.steps);
    machines.reconnect();
    await this.#settle();
    const servesBefore = await this.#serves(original);
    await Promise.all([...machines.services].map(([id, service]) => machines.start(id, service)));
    await this.#settle();
    const serves = (await this.#serves(original)) && servesBefore;

    if (new Set(this.#received).size < this.#received.length) {
      return serves ? "repeats" : "repeats+stops";
    }
    if (!serves) return "stops";
    return isFinished ? "ok" : "unfinished";
  }

  /** Forms the cluster, and grants numbers before and after a backup. Returns the cluster's ID. */
  async #install(): Promise<string | undefined> {
    await this.#operator.initialise();
    await this.#operator.perform(step("start", FOUNDERS));
    const leader = await this.machines.serves();
    assert(await this.#call(), "the new cluster serves");
    await this.#operator.takeBackup();
    assert(await this.#call(), "the backup is outdated");
    return this.machines.logOf(leader)?.status().clusterId;
  }

  /** Returns false if a step has failed, and has ended the procedure. */
  async #follow(steps: readonly Step[]): Promise<boolean> {
    for (const { correction, ...each } of steps) {
      let isDone = await this.#operator.perform(each);
      await this.#settle();
      if (correction !== undefined) {
        await this.#follow(correction);
        isDone ||= await this.#follow([each]);
      }
      if (!isDone && !each.mayFail) return false;
    }
    return true;
  }

  async #settle(): Promise<void> {
    await this.machines.pass(SETTLE_MS);
    await this.#call();
  }

  async #serves(original: string | undefined): Promise<boolean> {
    const { machines } = this;
    const endsAt = machines.now + OUTAGE_MS;
    while (machines.now < endsAt) {
      const isRightCluster = this.#procedure.replacesCluster || machines.findLeader(original);
      if ((await this.#call()) && isRightCluster) return true;
      await machines.pass(1_000);
    }
    return false;
  }

  /**
   * Asks every endpoint for a number, and returns whether any has granted one. The clients are new,
   * because a running client would notice that a sequence went back.
   */
  async #call(): Promise<boolean> {
    const before = this.#received.length;
    await Promise.all(
      this.#procedure.endpoints.map(async (id) => {
        const client = this.machines.client({ deadlineMs: DEADLINE_MS }, [id]);
        try {
          const { start } = await client.getSeq(KEY);
          this.#received.push(Number(start));
        } catch (error) {
          if (!isRefusal(error)) throw error;
        } finally {
          await client.close();
        }
      }),
    );
    return this.#received.length > before;
  }
}
