/** Runs one round at a time on the leader, and appends its effects. */
import type { Epoch } from "../../base/epoch.ts";
import { failpoint, failpointsArmed } from "../../base/failpoints.ts";
import type { Logger } from "../../base/logger.ts";
import { encodeEffectsFrame } from "../../envelope/frame.ts";
import { HOUR_MS } from "../../format.ts";
import type { ReplicatedLog } from "../../log.ts";
import { FEED_TABLE } from "../../machine/catalog.ts";
import { type Declared, planCatalog } from "../../machine/catalog-plan.ts";
import { type Capabilities, entryCodec } from "../../machine/entries.ts";
import { commandOf } from "../../machine/features.ts";
import { Fork } from "../../machine/fork.ts";
import { measureGrowth } from "../../machine/quota.ts";
import { EMPTY_ROUND, type Migration, type Round, roundCodec } from "../../machine/round.ts";
import { findConflict } from "../../machine/stored-machine.ts";
import { describeThrown, keepDeclared, runMigration } from "../../machine/transaction.ts";
import { WriteSet } from "../../machine/writes.ts";
import type { PaxosNode } from "../../paxos/node/node.ts";
import type { PeerTimers } from "../../timers.ts";
import type { Failures } from "../failures.ts";
import { findWriteLimit } from "../heap.ts";
import type { DefinedMachine } from "../machine.ts";
import type { Memory } from "../memory.ts";
import type { Offer } from "../messages.ts";
import { COMMAND_LIMIT_MS, type Supervisor, type TimeLimit } from "../supervisor.ts";

export interface PartSizes {
  /** @defaultValue 512 KiB */
  readonly bytes: number | undefined;
  readonly lowDiskEntryBytes: number;
}

export interface RoundsParts {
  readonly log: PaxosNode;
  readonly supervisor: Supervisor;
  readonly failures: Failures;
  readonly memory: Memory;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** Returns ms since 1970. */
  readonly clock: () => number;
  readonly partSizes: PartSizes;
  readonly timers: PeerTimers;
  readonly logger: Logger;
}

/** Timestamps may be used only in an entry of the epoch that granted them. */
export interface Timestamps {
  readonly epoch: Epoch;
  readonly first: bigint;
}

/** `lost` includes an unknown outcome. */
type Outcome = "applied" | "void" | "lost";
type Propose = ReplicatedLog["propose"];

/** A round ends after the call with which it has run for this long. */
const ROUND_MS = 20;
/** After a command has taken this long, its next round is announced. */
const SLOW_MS = 200;
/** The first limit of a pause. It doubles whenever the code needed longer, up to an hour. */
const PAUSE_MS = 60_000;
/** The time that a pause allows for appending, after the code has reached its limit. */
const PAUSE_MARGIN_MS = 2_000;
/** Applying a larger round can block the nodes for longer than a short election timeout. */
const LARGE_BYTES = 4 * 1024 * 1024;
/** After a conflict, rounds hold the log for this long. */
const HOLD_MS = 1_000;
const PART_BYTES = 512 * 1024;
/** An upper bound of what an entry adds to its part. */
const FRAME_BYTES = 128;
/** The retries of a part for which the log has no room. */
const RETRY = { ms: 50, count: 40 };

export class Rounds {
  readonly #machine: DefinedMachine;
  readonly #parts: RoundsParts;
  readonly #slowCommands = new Set<string>();
  readonly #propose: Propose;
  #pauseMs = PAUSE_MS;
  #holdUntil: number | undefined;

  constructor(machine: DefinedMachine, parts: RoundsParts) {
    this.#machine = machine;
    this.#parts = parts;
    this.#propose = (entry, options) => parts.log.propose(entry, options);
  }

  /** Returns how many of the first offers need no further round. Callers resend lost ones. */
  async runCalls(offers: readonly Offer[], timestamps: Timestamps): Promise<number> {
    const { log, timers } = this.#parts;
    const deadlines = offers.map(({ deadlineMs }) => Math.min(deadlineMs, HOUR_MS));
    const isSuspect = offers.some(
      ({ isResent, batch }) =>
        isResent || batch.calls.some(({ command }) => this.#slowCommands.has(commandOf(command))),
    );
    const limit = { ms: Math.max(COMMAND_LIMIT_MS, ...deadlines), isRequired: isSuspect };
    const run = (propose: Propose) => this.#runCalls(offers, timestamps, limit, propose);
    const isHeld = this.#holdUntil !== undefined && timers.now() < this.#holdUntil;
    const start = () => (isHeld ? log.hold(run) : run(this.#propose));
    if (!isSuspect) return start();
    return (await this.#pause(timestamps.epoch, limit.ms, start)) ?? offers.length;
  }

  /** Returns the reason if the migration fails, in which case nothing is appended. */
  async activate(
    to: Capabilities,
    isMigration: boolean,
    epoch: Epoch,
  ): Promise<string | undefined> {
    const { revision: base, catalog: before } = this.#machine.state;
    const indexes = keepDeclared(before.indexes, this.#machine.findVersion(to.version));
    const catalog = isMigration ? { ...before, indexes } : undefined;
    const append = async (migration?: Migration): Promise<undefined> =>
      void (await this.#append(
        { ...EMPTY_ROUND, catalog, activation: { to, migration } },
        base,
        epoch,
      ));
    if (!isMigration) return append();
    return this.#pause(epoch, this.#pauseMs, async () => {
      const migration = await this.#migrate(to.version);
      return typeof migration === "string" ? migration : append(migration);
    });
  }

  /** Appends the next change of the indexes or the feed. Returns whether one was applied. */
  async updateCatalog(members: readonly (Declared | undefined)[], epoch: Epoch): Promise<boolean> {
    const [{ memory, random }, { state }] = [this.#parts, this.#machine];
    const createSeed = (): number => Math.floor(random() * 2 ** 32);
    const catalog = planCatalog(state, { members, quota: memory.createQuota(), createSeed });
    if (catalog === undefined) return false;
    return (await this.#append({ ...EMPTY_ROUND, catalog }, state.revision, epoch)) === "applied";
  }

  /** Appends the first round, after which inputs have no effect. Returns whether it was applied. */
  async switchToEffects(epoch: Epoch): Promise<boolean> {
    return (await this.#append(EMPTY_ROUND, 0, epoch)) === "applied";
  }

  async #runCalls(
    offers: readonly Offer[],
    { epoch, first: timestamp }: Timestamps,
    limit: TimeLimit,
    propose: Propose,
  ): Promise<number> {
    const { supervisor, failures, memory, clock, timers } = this.#parts;
    const began = timers.now();
    const isLate = (): boolean => timers.now() - began >= ROUND_MS;
    const { round, base, unfinished } = await supervisor.run(limit, (enter) => {
      const { name, activeDefinition: definition, state } = this.#machine;
      const oracle = this.#machine.oracle.state;
      const fork = new Fork({
        name,
        definition,
        state,
        oracle,
        timestamp,
        enter,
        isLate,
        findWriteLimit,
        quota: memory.createQuota(),
        nowMs: Math.floor(clock()),
      });
      const unfinished = offers.findIndex(({ batch }) => !fork.run(batch));
      return { round: fork.finish(), base: state.revision, unfinished };
    });
    failures.onRun(round);
    const last = round.batches.findLast(({ calls }) => calls.length > 0)?.calls.at(-1);
    if (last !== undefined && timers.now() - began >= SLOW_MS) this.#slowCommands.add(last.command);
    else if (last !== undefined) this.#slowCommands.delete(last.command);
    if (round.batches.length === 0) return offers.length;
    const outcome = await this.#append(round, base, epoch, propose);
    if (outcome !== "void")
      return outcome === "lost" || unfinished < 0 ? offers.length : unfinished;
    this.#onConflict(round);
    return 0;
  }

  #migrate(version: number): Promise<Migration | string> {
    const task = { command: "migrate" };
    return this.#parts.supervisor.run({ ms: this.#pauseMs, isRequired: true }, (enter) => {
      const { state, activeDefinition } = this.#machine;
      const [next, writes] = [this.#machine.findVersion(version), new WriteSet(findWriteLimit)];
      const stopped = enter(task);
      if (stopped !== undefined) return describeThrown(stopped.error);
      try {
        const changed = runMigration(
          state.tables,
          [activeDefinition, next],
          writes,
          state.catalog.indexes,
        );
        let growth = measureGrowth(state.tables, changed);
        const kept = [FEED_TABLE, ...Object.keys(next.state), ...next.indexes.map(({ id }) => id)];
        for (const [name, rows] of state.tables) if (!kept.includes(name)) growth -= rows.bytes;
        const full = this.#parts.memory.createQuota()(growth);
        if (full !== undefined) return full.detail;
        return { tables: Object.keys(next.state), writes: writes.encode() };
      } catch (error) {
        return describeThrown(error);
      }
    });
  }

  /** Keeps the followers from electing another leader while `work` blocks this one. */
  async #pause<T>(epoch: Epoch, ms: number, work: () => Promise<T>): Promise<T | undefined> {
    const { log, timers } = this.#parts;
    const began = timers.now();
    const result = await log.pause(epoch, Math.min(ms, this.#pauseMs) + PAUSE_MARGIN_MS, work);
    if (timers.now() - began >= this.#pauseMs) this.#pauseMs = Math.min(2 * this.#pauseMs, HOUR_MS);
    return result;
  }

  /** Retrying alone would starve the commands, because `getSeq` never has to retry. */
  #onConflict(round: Round): void {
    const { timers, logger } = this.#parts;
    const { name: machine, oracle } = this.#machine;
    const key = findConflict(round, oracle.state);
    if (this.#holdUntil === undefined && key !== undefined)
      logger.warn(
        { event: "sequence-shared", machine, key },
        `machine ${machine} shares the sequence ${JSON.stringify(key)} with another user, so they take turns, which is slower`,
      );
    this.#holdUntil = timers.now() + HOLD_MS;
  }

  async #append(
    round: Round,
    base: number,
    epoch: Epoch,
    propose = this.#propose,
  ): Promise<Outcome> {
    // A member would stop at the first entry of a machine that it lacks.
    if (base === 0 && this.#parts.log.membersWithoutChannel(this.#machine.name).length > 0)
      return "lost";
    const bytes = roundCodec.encode(round);
    const append = () => this.#appendParts(bytes, base, (entry) => propose(entry, { epoch }));
    const isLarge = bytes.length > LARGE_BYTES;
    if (!(await (isLarge ? this.#pause(epoch, this.#pauseMs, append) : append()))) return "lost";
    return this.#machine.state.revision > base ? "applied" : "void";
  }

  /** Returns whether the log has applied all parts. */
  async #appendParts(round: Uint8Array, base: number, propose: Propose): Promise<boolean> {
    const { partSizes, timers } = this.#parts;
    let size = partSizes.bytes ?? PART_BYTES;
    for (let [at, index, retries] = [0, 0, 0]; at < round.length; ) {
      if (failpointsArmed()) await failpoint("app/before-part");
      const [bytes, isLast] = [round.subarray(at, at + size), at + size >= round.length];
      const command = entryCodec.encode({ type: "effects", base, index, isLast, bytes });
      const outcome = await propose(encodeEffectsFrame([{ channel: this.#machine.name, command }]));
      if (outcome.type === "applied") {
        [at, index, retries] = [at + size, index + 1, 0];
        continue;
      }
      // A nearly full disk must still accept the command that deletes old rows.
      if (outcome.reason === "disk-low")
        size = Math.min(size, Math.max(FRAME_BYTES, partSizes.lowDiskEntryBytes - FRAME_BYTES));
      else if (outcome.reason !== "overloaded") return false;
      if (++retries > RETRY.count) return false;
      await new Promise<void>((resolve) => timers.after(RETRY.ms, resolve));
    }
    return true;
  }
}
