/**
 * The leader's queue for one machine. It takes timestamps and appends entries in one order, so that
 * timestamps increase along the log. It may drop a batch at any time, because callers resend.
 */
import type { Epoch } from "../base/epoch.ts";
import { failpoint, failpointsArmed } from "../base/failpoints.ts";
import type { Logger } from "../base/logger.ts";
import type { ReplicatedLog } from "../log.ts";
import { packTimestamp } from "../oracle/rules/timestamp.ts";
import type { Serving } from "../server/requests/serving.ts";
import type { PeerTimers } from "../timers.ts";
import { listVersions, type MemberVersions, planActivation } from "./activation.ts";
import { type Batch, entryCodec, type MachineEntry } from "./rules/entries.ts";
import type { DefinedMachine } from "./rules/machine.ts";

export interface ProposerParts {
  readonly machine: DefinedMachine;
  /** The machine's channel. */
  readonly log: ReplicatedLog;
  readonly serving: Serving;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly members: () => readonly MemberVersions[];
  readonly onFault: (error: unknown) => void;
}

const QUEUE_MAX = { batches: 4_096, bytes: 32 * 1024 * 1024 };
/** A migration blocks the leader, so a failed one is not retried sooner than this, in ms. */
const MIGRATION_RETRY_MS = 60_000;

export class Proposer {
  readonly #parts: ProposerParts;
  /** Batches wait here while a new leader takes over, or while the timestamp window is extended. */
  #queue: Batch[] = [];
  #queuedBytes = 0;
  #isUpkeepDue = false;
  #isRunning = false;
  /** Settles when every entry that this node has proposed is applied or has failed. */
  #proposed: Promise<unknown> = Promise.resolve();
  #failedMigration: { readonly problem: string; readonly retryAt: number } | undefined;

  constructor(parts: ProposerParts) {
    this.#parts = parts;
  }

  /** Why the next version is not being activated, if its migration has failed on this leader. */
  get problem(): string | undefined {
    return this.#epoch === undefined ? undefined : this.#failedMigration?.problem;
  }

  offer(batch: Batch): void {
    if (this.#queue.length === QUEUE_MAX.batches || this.#queuedBytes >= QUEUE_MAX.bytes) return;
    this.#queue.push(batch);
    this.#queuedBytes += sizeOf(batch);
    this.#start();
  }

  /** Discards the queue, because another node is the leader. */
  clear(): void {
    this.#queue = [];
    this.#queuedBytes = 0;
  }

  /** Proposes a pending activation and a check. Call it periodically and after a take-over. */
  runUpkeep(): void {
    this.#isUpkeepDue = true;
    this.#start();
  }

  /** The epoch in which this node is serving. */
  get #epoch(): Epoch | undefined {
    const { state } = this.#parts.serving;
    return state.type === "serving" ? state.epoch : undefined;
  }

  #start(): void {
    if (!this.#isRunning) this.#run().catch(this.#parts.onFault);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (let epoch = this.#epoch; epoch !== undefined; epoch = this.#epoch) {
      if (this.#isUpkeepDue) {
        this.#isUpkeepDue = false;
        await this.#activate(epoch);
        await this.#check(epoch);
        continue;
      }
      const batch = this.#queue.shift();
      if (batch === undefined) break;
      this.#queuedBytes -= sizeOf(batch);
      const { commands } = this.#parts.machine.state.active;
      // A member may have been upgraded since the last upkeep.
      if (batch.calls.some(({ command }) => !commands.includes(command)))
        await this.#activate(epoch);
      await this.#proposeCalls(batch);
    }
    this.#isRunning = false;
  }

  async #proposeCalls(batch: Batch): Promise<void> {
    const taken = await this.#parts.serving.getUnconfirmedTs(batch.calls.length);
    if (!taken.ok) return;
    if (failpointsArmed()) await failpoint("app/before-propose");
    const { grant, epoch } = taken.value;
    const timestamp = packTimestamp({ physicalMs: grant.physicalMs, logical: grant.logicalStart });
    this.#propose({ type: "calls", batch, timestamp }, epoch);
  }

  /** Waits for the entries in flight, so that the check has the hashes of the state before it. */
  async #check(epoch: Epoch): Promise<void> {
    await this.#proposed;
    const { isChecked, hash, numbersHash } = this.#parts.machine.state;
    if (!isChecked) this.#propose({ type: "check", hash, numbersHash }, epoch);
  }

  async #activate(epoch: Epoch): Promise<void> {
    const { machine, members, logger } = this.#parts;
    const own = listVersions(machine.definition);
    for (;;) {
      const { active } = machine.state;
      const to = planActivation(active, own, members());
      const isMigration = to !== undefined && active.version !== 0 && to.version !== active.version;
      if (!isMigration) this.#failedMigration = undefined;
      if (to === undefined) return;
      if (isMigration && !(await this.#canMigrate(to.version))) return;
      this.#propose({ type: "activate", from: active.version, to }, epoch);
      await this.#proposed;
      if (machine.state.active === active) return;
      logger.info(
        { event: "machine-activated", machine: machine.name, ...to },
        "activated the version and commands that all members have",
      );
    }
  }

  /**
   * Tries the migration on the state that it would be applied to. A failing migration must stay out
   * of the log: after a fix, a node that replayed it would succeed where the others had failed.
   */
  async #canMigrate(version: number): Promise<boolean> {
    const { machine, timers, logger } = this.#parts;
    if (timers.now() < (this.#failedMigration?.retryAt ?? 0)) return false;
    await this.#proposed;
    const reason = machine.tryMigration(version);
    this.#failedMigration = undefined;
    if (reason === undefined) return true;
    const problem = `machine ${machine.name} stays at version ${machine.state.active.version}, because the migration to version ${version} failed: ${reason}`;
    this.#failedMigration = { problem, retryAt: timers.now() + MIGRATION_RETRY_MS };
    logger.error({ event: "migration-failed", machine: machine.name, version }, problem);
    return false;
  }

  #propose(entry: MachineEntry, epoch: Epoch): void {
    const { log, onFault } = this.#parts;
    const [earlier, outcome] = [this.#proposed, log.propose(entryCodec.encode(entry), { epoch })];
    this.#proposed = outcome.then(() => earlier, onFault);
  }
}

function sizeOf({ calls }: Batch): number {
  return calls.reduce((sum, { input }) => sum + input.length, 0);
}
