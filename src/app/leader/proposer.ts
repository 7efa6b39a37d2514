/**
 * The leader's queue for one machine. It takes timestamps and appends entries in one order, so that
 * timestamps increase along the log. It may drop a batch at any time, because callers resend.
 */
import { AsyncResource } from "node:async_hooks";
import type { Epoch } from "../../base/epoch.ts";
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { Logger } from "../../base/logger.ts";
import { CALLS_IN_FLIGHT_MAX, type Call } from "../../machine/entries.ts";
import { listNeeded } from "../../machine/features.ts";
import { packTimestamp } from "../../oracle/rules/timestamp.ts";
import type { Serving } from "../../server/requests/serving.ts";
import type { PeerTimers } from "../../timers.ts";
import { listVersions, planActivation } from "../activation.ts";
import { createRelease } from "../calls.ts";
import { InputWriter } from "../legacy/input-writer.ts";
import type { Switchover } from "../legacy/switchover.ts";
import type { DefinedMachine } from "../machine.ts";
import type { Members } from "../members.ts";
import type { Offer } from "../messages.ts";
import type { Rounds } from "./rounds.ts";

export interface ProposerParts {
  readonly machine: DefinedMachine;
  readonly rounds: Rounds;
  readonly switchover: Switchover;
  readonly members: Members;
  readonly serving: Serving;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly onFault: (error: unknown) => void;
}

const QUEUE_MAX = { batches: 4_096, bytes: 32 * 1024 * 1024 };
/** A migration blocks the leader, so a failed one is not retried sooner than this, in ms. */
const MIGRATION_RETRY_MS = 60_000;

export class Proposer {
  readonly #parts: ProposerParts;
  readonly #inputs: InputWriter;
  /** An offer stays here until all of its calls have run, which can take several rounds. */
  readonly #queue = new Set<Offer>();
  #queuedBytes = 0;
  /** The epoch of the last upkeep, or undefined if another one is due. */
  #keptUpIn: Epoch | undefined;
  /** A round has the calls of many callers, so it must not see the async context of one. */
  readonly #context = new AsyncResource("tsoracle-proposer");
  /** While an index is being built, its steps alternate with the rounds of calls. */
  #isBuilding = false;
  #isRunning = false;
  #failedMigration: { readonly problem: string; readonly retryAt: number } | undefined;

  constructor(parts: ProposerParts) {
    this.#parts = parts;
    this.#inputs = new InputWriter(parts.machine, parts.members.log, parts.onFault);
  }

  /** Why the next version is not being activated, if its migration has failed on this leader. */
  get problem(): string | undefined {
    return this.#epoch === undefined ? undefined : this.#failedMigration?.problem;
  }

  offer(offer: Offer): void {
    if (this.#queue.size === QUEUE_MAX.batches || this.#queuedBytes >= QUEUE_MAX.bytes) return;
    this.#queue.add(offer);
    this.#queuedBytes += sizeOf(offer);
    this.#start();
  }

  /** Discards the queue, because another node is the leader. */
  clear(): void {
    this.#queue.clear();
    this.#queuedBytes = 0;
  }

  /** Proposes a pending activation and a check. Call it periodically and after a take-over. */
  runUpkeep(): void {
    this.#keptUpIn = undefined;
    this.#start();
  }

  /** The epoch in which this node is serving. */
  get #epoch(): Epoch | undefined {
    const { state } = this.#parts.serving;
    return state.type === "serving" ? state.epoch : undefined;
  }

  #start(): void {
    if (!this.#isRunning)
      this.#context.runInAsyncScope(() => this.#run()).catch(this.#parts.onFault);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (let epoch = this.#epoch; epoch !== undefined; epoch = this.#epoch) {
      if (this.#keptUpIn !== epoch) await this.#keepUp(epoch);
      else if (this.#isBuilding) await this.#updateCatalog(epoch);
      else if (this.#queue.size === 0) break;
      const offers = this.#selectOffers();
      if (offers.length === 0) continue;
      for (const offer of offers.slice(0, await this.#proposeCalls(offers, epoch)))
        if (this.#queue.delete(offer)) this.#queuedBytes -= sizeOf(offer);
    }
    this.#isRunning = false;
  }

  #selectOffers(): readonly Offer[] {
    const offers: Offer[] = [];
    let calls = 0;
    for (const offer of this.#queue) {
      offers.push(offer);
      calls += offer.batch.calls.length;
      if (calls >= CALLS_IN_FLIGHT_MAX) break;
    }
    return offers;
  }

  /** Returns how many of the first offers can leave the queue. */
  async #proposeCalls(offers: readonly Offer[], servingIn: Epoch): Promise<number> {
    const { machine, rounds, switchover, serving } = this.#parts;
    const { commands } = machine.state.active;
    const isActive = ({ command }: Call) =>
      listNeeded(command).every((each) => commands.includes(each));
    // A member may have been upgraded since the last upkeep.
    if (!offers.every(({ batch }) => batch.calls.every(isActive))) await this.#activate(servingIn);
    const count = offers.reduce((sum, { batch }) => sum + batch.calls.length, 0);
    // This precedes a hold of the log, because extending the window is a proposal.
    const taken = await serving.getUnconfirmedTs(Math.max(1, count));
    if (!taken.ok) return offers.length;
    if (failpointsArmed()) await failpoint("app/before-propose");
    const { grant, epoch } = taken.value;
    let first: bigint = packTimestamp({
      physicalMs: grant.physicalMs,
      logical: grant.logicalStart,
    });
    if (switchover.usesEffects) {
      await this.#inputs.drained;
      return rounds.runCalls(offers, { epoch, first });
    }
    for (const { batch } of offers.filter((each) => each.batch.calls.length > 0)) {
      this.#inputs.propose({ type: "calls", batch, timestamp: first }, epoch);
      first += BigInt(batch.calls.length);
    }
    return offers.length;
  }

  async #keepUp(epoch: Epoch): Promise<void> {
    const { machine, rounds, switchover, members, logger } = this.#parts;
    this.#keptUpIn = epoch;
    if (!switchover.usesEffects && switchover.decision === "switch") {
      await this.#check(epoch);
      await this.#inputs.drained;
      if (await rounds.switchToEffects(epoch))
        logger.info(
          { event: "switched-to-effects", machine: machine.name },
          "the log now carries the effects of commands instead of their inputs",
        );
    }
    await this.#activate(epoch);
    await this.#updateCatalog(epoch);
    await this.#check(epoch);
    for (const { id, applied, results } of machine.state.sessions.values())
      if (results.size > 0 && switchover.usesEffects && !members.hasDisk(id.disk))
        this.offer(createRelease(id, applied));
  }

  /** Waits for the entries in flight, so that the check has the hashes of the state before it. */
  async #check(epoch: Epoch): Promise<void> {
    const { machine, switchover } = this.#parts;
    await this.#inputs.drained;
    const { isChecked, hash, numbersHash, switchedAt } = machine.state;
    // The two snapshots that follow the switch need an entry between them.
    if (!isChecked || (switchedAt > 0 && !switchover.isComplete))
      this.#inputs.propose({ type: "check", hash, numbersHash }, epoch);
  }

  async #activate(epoch: Epoch): Promise<void> {
    const { machine, rounds, switchover, members, timers, logger } = this.#parts;
    const own = listVersions(machine.definition);
    for (;;) {
      await this.#inputs.drained;
      const [{ active }, { usesEffects }] = [machine.state, switchover];
      const to = planActivation(active, own, members.versionsOf(machine.name), !usesEffects);
      const isMigration = to !== undefined && active.version !== 0 && to.version !== active.version;
      if (isMigration && timers.now() < (this.#failedMigration?.retryAt ?? 0)) return;
      this.#failedMigration = undefined;
      if (to === undefined) return;
      if (isMigration && !usesEffects && switchover.decision !== "stay") return;
      const reason = await (usesEffects ? rounds : this.#inputs).activate(to, isMigration, epoch);
      if (reason !== undefined) return this.#onMigrationFailed(to.version, reason);
      if (machine.state.active === active) return;
      logger.info(
        { event: "machine-activated", machine: machine.name, ...to },
        "activated the version and commands that all members have",
      );
      await this.#updateCatalog(epoch);
    }
  }

  async #updateCatalog(epoch: Epoch): Promise<void> {
    const { machine, rounds, members } = this.#parts;
    const { revision, active } = machine.state;
    this.#isBuilding =
      revision > 0 &&
      (await rounds.updateCatalog(members.declaredIn(machine.name, active.version), epoch));
  }

  #onMigrationFailed(version: number, reason: string): void {
    const { machine, timers, logger } = this.#parts;
    const problem = `machine ${machine.name} stays at version ${machine.state.active.version}, because the migration to version ${version} failed: ${reason}`;
    this.#failedMigration = { problem, retryAt: timers.now() + MIGRATION_RETRY_MS };
    logger.error({ event: "migration-failed", machine: machine.name, version }, problem);
  }
}

function sizeOf({ batch }: Offer): number {
  return batch.calls.reduce((sum, { input }) => sum + input.length, 0);
}
