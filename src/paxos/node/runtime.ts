/**
 * Runs the turns of a member. Inputs are queued until the event loop has read all available data,
 * and one turn then handles them all. The runtime sends the turn's messages and then starts its
 * write, which runs off the JavaScript thread. Any failure of a turn or a write stops the node,
 * because its state in memory is then ahead of its disk.
 */

import { Aborts } from "../../lib/base/aborts.ts";
import { TransientMap } from "../../lib/base/collections/transient.ts";
import type { Epoch } from "../../lib/base/epoch.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import type { FailpointName } from "../../lib/base/failpoint-sites.ts";
import { failpoint, failpointsArmed, isDropped } from "../../lib/base/failpoints.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { DiskMeter, type DiskReadings } from "../../lib/base/measures.ts";
import type { Prng } from "../../lib/base/prng.ts";
import { runDetached } from "../../lib/platform/context.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { Leadership, ProposalOutcome, StateMachine } from "../../log.ts";
import { preventsLeader } from "../core/low-disk.ts";
import { formatBallot } from "../core/model/ballot.ts";
import type { Configuration } from "../core/model/configuration.ts";
import type {
  ChangeRequest,
  ChangeResult,
  CoreEvent,
  DiskRoom,
  DropReason,
  FactsToServe,
  Recovered,
  RequestNumber,
  TransferFailure,
} from "../core/model/effects.ts";
import type { PersistBatch } from "../core/model/image.ts";
import type { PaxosMessage } from "../core/model/messages.ts";
import type { CoreOptions } from "../core/model/options.ts";
import type { ChangeOutcome } from "../joining/admission.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { Lane } from "../transport/transport.ts";
import type { Answered, Begun, Finished, ReadFailure, TurnInput } from "../turn/actions.ts";
import { Turn } from "../turn/turn.ts";
import { type DiskRoomLimits, DiskSpaceMonitor } from "./disk-room.ts";
import { InputRecorder } from "./recorder.ts";
import type { SnapshotStore } from "./snapshots/snapshot-store.ts";

export interface RuntimeParts {
  readonly recovered: Recovered;
  readonly options: CoreOptions;
  readonly random: Prng;
  readonly machine: StateMachine;
  readonly storage: LogStorage;
  /** The store that has already restored the state machine from `recovered.snapshot`. */
  readonly snapshots: SnapshotStore;
  readonly diskRoom: DiskRoomLimits;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly send: (to: NodeId, message: PaxosMessage) => void;
  /** Called only when the leadership changes. */
  readonly onLeadership: (leadership: Leadership) => void;
  /** Called at the start, and whenever a new configuration takes effect. */
  readonly onConfiguration: (configuration: Configuration) => void;
  /**
   * Called when the node must stop. `fault` is an `OracleError` from the disk, an
   * `InvariantViolation`, or an error thrown by the state machine. It is called at most once, and
   * no other callback follows.
   */
  readonly onFault: (fault: unknown) => void;
}

/** The maximum number of missed ticks that are delivered after a process pause (rule F5). */
const LATE_TICKS_MAX = 2;
/**
 * A rounding tolerance, in ticks. Accumulated floating-point error can leave the elapsed time just
 * below a full tick. The remainder would be too small to advance the clock, so the runtime would
 * wait for it forever.
 */
const TICK_TOLERANCE = 1e-6;
/** A turn stops applying entries after this time, and the next turn continues. */
const TURN_MS = 10;
/** The maximum size of the entries loaded from disk in one read for applying, in bytes. */
const LOAD_BYTES = 4 * 1024 * 1024;
/** The minimum interval between two warnings about one lane to one peer, in milliseconds. */
const STALL_WARNING_MS = 10_000;
/** The followers have this multiple of the duration of a pause to apply its entries (rule E7). */
const FOLLOWER_SLOWNESS_MAX = 4;

interface Wait {
  readonly isMet: () => boolean;
  readonly resolve: (isMet: boolean) => void;
}

export class Runtime {
  readonly turn: Turn;
  /** Keeps the inputs of the latest turns. */
  readonly recorder: InputRecorder;
  /** The number of ignored messages, by reason. */
  readonly dropped = new Map<string, number>();
  readonly #parts: RuntimeParts;
  readonly #aborts = new Aborts();
  readonly #proposals = new TransientMap<RequestNumber, (outcome: ProposalOutcome) => void>();
  /** The callers of `proposalsSettled` that are waiting. */
  readonly #whenSettled: (() => void)[] = [];
  readonly #reads = new Map<RequestNumber, (answer: Answered) => void>();
  readonly #changes = new Map<RequestNumber, (outcome: ChangeOutcome) => void>();
  readonly #transfers = new Map<
    RequestNumber,
    (failure: TransferFailure | "closed" | undefined) => void
  >();
  /** The callers of `#waitUntil` that are waiting. */
  readonly #waits = new Set<Wait>();
  readonly #stallWarnings = new LogLimiter(STALL_WARNING_MS);
  #stopTicking: () => void = () => undefined;
  /** The number of the latest request. */
  #requests = 0;
  /** Whether a turn is scheduled. */
  #isScheduled = false;
  #tickedAt: number;
  #isStopped = false;
  /** The leadership that a turn last reported. */
  #leadership: Leadership = { role: "unknown" };
  /** Whether the last report was that full disks prevent any node from leading. */
  #isDiskFull = false;
  /** The state machine's last warning that was logged. */
  #entryWarning: string | undefined;
  /** The configuration that `onConfiguration` was last called with. */
  #configuration: Configuration | undefined;
  readonly #diskSpaceMonitor: DiskSpaceMonitor;
  /** The write in flight. */
  #writing: Promise<void> | undefined;
  readonly #disk: DiskMeter;

  constructor(parts: RuntimeParts) {
    const { recovered, options, random, machine, timers } = parts;
    this.#parts = parts;
    this.recorder = new InputRecorder(options, random);
    this.turn = new Turn({
      recovered,
      options,
      machine,
      listSnapshots: () => parts.storage.snapshots(),
      random: this.recorder.random,
      beforeStep: this.recorder.beforeStep,
      onSlowLeader: (successor) => this.#warnOfSlowLeader(successor),
    });
    this.#tickedAt = timers.now();
    this.#disk = new DiskMeter(() => timers.now());
    parts.snapshots.attach(
      (input) => this.put(input),
      (fault) => this.#fail(fault),
    );
    this.#reportConfiguration();
    this.#awaitTick();
    this.#schedule();
    const { storage, diskRoom: limits, logger } = parts;
    this.#diskSpaceMonitor = new DiskSpaceMonitor({
      storage,
      limits,
      timers,
      logger,
      onRoom: (room) => this.put({ type: "disk-room", room }),
    });
  }

  /** Write statistics of this node's disk, and its free space at the last check. */
  get disk(): DiskReadings {
    return { ...this.#disk.readings, freeBytes: this.#diskSpaceMonitor.freeBytes };
  }

  /** The free space level at the last check. */
  get room(): DiskRoom {
    return this.#diskSpaceMonitor.room;
  }

  put(input: TurnInput): void {
    if (this.#isStopped) return;
    this.turn.put(input);
    this.#schedule();
  }

  countDropped(reason: DropReason | "damaged"): void {
    this.dropped.set(reason, (this.dropped.get(reason) ?? 0) + 1);
  }

  /** Logs a stalled lane (rule F7), and tells the replica if it carries entries (rule Q5). */
  onLaneStalled(peer: NodeId, lane: Lane, stalled: boolean): void {
    if (lane === "bulk") this.put({ type: "lane-stalled", peer, stalled });
    const now = this.#parts.timers.now();
    if (!stalled || !this.#stallWarnings.admit(now, `${peer} ${lane}`)) return;
    this.#parts.logger.warn(
      { event: "lane-stalled", peer, lane },
      `node ${peer} is running, but the ${lane} connection to it delivers nothing, and is being redialled. If this recurs, check the network for packet loss, a wrong MTU, or a firewall that drops connections`,
    );
  }

  /** @param payload the caller must not modify it after the call. */
  propose(
    payload: Uint8Array,
    {
      epoch,
      signal,
    }: { readonly epoch?: Epoch | undefined; readonly signal?: AbortSignal | undefined },
  ): Promise<ProposalOutcome> {
    if (signal?.aborted === true) {
      return Promise.resolve({ type: "not-applied", reason: "aborted" });
    }
    if (this.#isStopped) return Promise.resolve({ type: "not-applied", reason: "closed" });
    const id = this.#nextRequest();
    return new Promise((resolve) => {
      if (signal === undefined) {
        this.#proposals.set(id, resolve);
      } else {
        const forget = this.#aborts.on(signal, () => this.put({ type: "abandon", id }));
        this.#proposals.set(id, (outcome) => {
          forget();
          resolve(outcome);
        });
      }
      this.put({ type: "propose", id, payload, epoch });
    });
  }

  /** Waits until no proposal is without an outcome. */
  async proposalsSettled(): Promise<void> {
    if (this.#proposals.size > 0) await new Promise<void>((done) => this.#whenSettled.push(done));
  }

  /**
   * Waits until everything that was decided before the call is applied on this node.
   * @returns undefined on success, or the reason why the read could not be confirmed.
   */
  async barrier(): Promise<ReadFailure | undefined> {
    const { ok, reason } = await this.#ask((id) => ({ type: "read", id }));
    return ok ? undefined : reason;
  }

  /** @returns whether a quorum confirmed that no later leadership had begun before the call. */
  async confirm(epoch: Epoch): Promise<boolean> {
    return (await this.#ask((id) => ({ type: "confirm", id, epoch }))).ok;
  }

  /** E7. See `PaxosNode.lastLeaderBlock`. */
  get lastLeaderBlock(): { readonly ms: number; readonly agoMs: number } | undefined {
    const block = this.turn.replica.state.election.leaderBlock;
    if (block === undefined) return undefined;
    return { ms: block.untilMs - block.fromMs, agoMs: this.#parts.timers.now() - block.untilMs };
  }

  /** E7. See `PaxosNode.pause`. */
  async pause<T>(epoch: Epoch, ms: number, work: () => Promise<T>): Promise<T | undefined> {
    const { timers } = this.#parts;
    const { id, ok } = await this.#ask((id) => ({ type: "pause", id, epoch, ms }));
    const since = timers.now();
    try {
      return ok ? await work() : undefined;
    } finally {
      this.put({ type: "resume", id, ms: FOLLOWER_SLOWNESS_MAX * (timers.now() - since) });
    }
  }

  /**
   * @returns undefined once this node has stopped leading, or the reason why the transfer failed.
   */
  transfer(to: NodeId | undefined): Promise<TransferFailure | "closed" | undefined> {
    if (this.#isStopped) return Promise.resolve("closed");
    const id = this.#nextRequest();
    return new Promise((resolve) => {
      this.#transfers.set(id, resolve);
      this.put({ type: "transfer", id, to });
    });
  }

  /** Requests a membership change (rules M1 to M7). This node must be the leader. */
  changeMembers(request: ChangeRequest): Promise<ChangeOutcome> {
    if (this.#isStopped) return Promise.resolve({ type: "not-changed", reason: "closed" });
    const id = this.#nextRequest();
    return new Promise((resolve) => {
      this.#changes.set(id, resolve);
      this.put({ type: "configure", id, ...request });
    });
  }

  /**
   * Refuses further proposals, and keeps running turns until every verdict has a witness
   * (`drain.ts`). It runs no turn itself, because a state machine may call `close()` during one.
   * @returns undefined if there is nothing to wait for.
   */
  drain(): Promise<unknown> | undefined {
    if (this.#isStopped) return undefined;
    this.turn.beginClosing();
    if (this.turn.isDrained) return undefined;
    this.#schedule();
    return this.#waitUntil(() => this.turn.isDrained);
  }

  /**
   * Stops running turns and resolves all pending requests. Returns when the write in flight has
   * finished. Safe to call twice.
   */
  async stop(): Promise<void> {
    this.#end();
    await this.#writing;
    await this.#parts.snapshots.stop();
  }

  #ask(input: (id: RequestNumber) => TurnInput): Promise<Answered> {
    const id = this.#nextRequest();
    if (this.#isStopped) return Promise.resolve({ id, ok: false, reason: "closed" });
    return new Promise((resolve) => {
      this.#reads.set(id, resolve);
      this.put(input(id));
    });
  }

  /** Checks the condition now and after every turn. @returns false if the node stops first. */
  #waitUntil(isMet: () => boolean): Promise<boolean> {
    if (this.#isStopped || isMet()) return Promise.resolve(!this.#isStopped);
    return new Promise((resolve) => this.#waits.add({ isMet, resolve }));
  }

  #nextRequest(): RequestNumber {
    this.#requests += 1;
    return this.#requests as RequestNumber;
  }

  /**
   * Schedules the next tick. Ticks never run ahead of real time, and at most `LATE_TICKS_MAX`
   * missed ticks are delivered after a pause (rule F5).
   */
  #awaitTick(): void {
    const { timers, options } = this.#parts;
    this.#stopTicking = timers.after(this.#tickedAt + options.tickMs - timers.now(), () => {
      const passed = Math.floor((timers.now() - this.#tickedAt) / options.tickMs + TICK_TOLERANCE);
      this.#tickedAt += passed * options.tickMs;
      for (let tick = 0; tick < Math.min(passed, LATE_TICKS_MAX); tick++) {
        this.put({ type: "tick" });
      }
      this.#awaitTick();
    });
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    // A turn serves all callers, not only the one whose input scheduled it.
    runDetached(() => this.#parts.timers.soon(() => this.#run()));
  }

  #run(): void {
    this.#isScheduled = false;
    if (this.#isStopped) return;
    const { timers } = this.#parts;
    try {
      this.#begin(this.turn.begin(timers.now()));
      const now = timers.now(); // a slow step must not use up the time for applying
      if (!this.#isStopped) this.#finish(this.#apply(() => timers.now() - now > TURN_MS));
    } catch (error) {
      return this.#fail(error); // an invariant was violated, or the state machine threw
    }
    for (const wait of this.#waits) {
      if (wait.isMet() && this.#waits.delete(wait)) wait.resolve(true);
    }
    if (this.turn.hasWork) this.#schedule();
  }

  #begin({ sends, write, serve, events, fence }: Begun): void {
    for (const event of events) this.#note(event);
    if (fence !== undefined) return this.#fail(new OracleError("TSO_STORAGE", fence));
    for (const { to, message } of sends) {
      if (!isMessageDropped(message)) this.#parts.send(to, message);
    }
    if (write !== undefined && sends.length > 0) void failpoint("log/after-sends");
    if (write !== undefined) this.#writing = this.#write(write, sends.length > 0);
    for (const request of serve) void this.#serve(request);
  }

  #apply(isLate: () => boolean): Finished {
    if (!failpointsArmed()) return this.turn.finish(isLate);
    const { appliedThrough, replica } = this.turn;
    if (replica.decidedThrough > appliedThrough) void failpoint("log/before-apply");
    const finished = this.turn.finish(isLate);
    if (finished.installed !== undefined) void failpoint("snapshot/installed");
    else if (this.turn.appliedThrough > appliedThrough) void failpoint("log/after-apply");
    return finished;
  }

  #finish({
    load,
    settled,
    answered,
    capture,
    snapshots,
    installed,
    transfers = [],
    changes = [],
    leadership,
  }: Finished): void {
    if (installed !== undefined) {
      this.#parts.logger.info(
        { event: "snapshot-installed", slot: installed.slot, bytes: installed.bytes },
        "a snapshot was installed",
      );
    }
    if (capture !== undefined) {
      const mayFinish = (): boolean => this.turn.mayFinishSnapshot(capture.slot);
      this.#parts.snapshots.capture(capture, () => this.#waitUntil(mayFinish));
    }
    for (const work of snapshots) this.#parts.snapshots.carryOut(work);
    if (load !== undefined) void this.#load(load);
    for (const { id, outcome } of settled) this.#settle(id, outcome);
    for (const answer of answered) this.#answer(answer);
    for (const result of transfers) {
      this.#endTransfer(result.id, result.type === "failed" ? result.reason : undefined);
    }
    // Report the configuration first, so that a caller sees its change once its promise resolves.
    this.#reportConfiguration();
    for (const result of changes) this.#endChange(result.id, toChangeOutcome(result));
    this.#reportLeadership(leadership);
    this.#logEntryWarning();
  }

  /** @param hasSent whether this turn has queued messages that have not been sent yet. */
  async #write(batch: PersistBatch, hasSent: boolean): Promise<void> {
    try {
      // Send the messages first, so that the peers write to their disks in parallel with this node.
      if (hasSent) await new Promise<void>((resolve) => this.#parts.timers.soon(resolve));
      if (failpointsArmed()) await failpoint("log/before-write");
      this.#disk.begin();
      await this.#parts.storage.write(batch);
      this.#disk.end();
      if (failpointsArmed()) await failpoint("log/after-write");
    } catch (error) {
      return this.#fail(error); // the batch may or may not be durable
    }
    this.put({ type: "written" });
  }

  async #load({ from, through }: NonNullable<Finished["load"]>): Promise<void> {
    try {
      const entries = await this.#parts.storage.read({
        after: (from - 1) as typeof from,
        through,
        maxBytes: LOAD_BYTES,
      });
      this.put({ type: "loaded", entries });
    } catch (error) {
      this.#fail(error); // nothing after these entries can be applied
    }
  }

  /** If the entries cannot be read, the peer gets no reply, and fetches them from another node. */
  async #serve(request: FactsToServe): Promise<void> {
    const { after, through, maxBytes } = request;
    try {
      this.put({
        type: "served",
        request,
        entries: await this.#parts.storage.read({ after, through, maxBytes }),
      });
    } catch (error) {
      this.#parts.logger.error(
        { event: "entry-unreadable", peer: request.to, after, error: messageOf(error) },
        "cannot read an entry that a peer requested",
      );
    }
  }

  #settle(id: RequestNumber, outcome: ProposalOutcome): void {
    const settle = this.#proposals.get(id);
    this.#proposals.delete(id);
    settle?.(outcome);
    while (this.#proposals.size === 0 && this.#whenSettled.length > 0) this.#whenSettled.pop()?.();
  }

  #answer(answer: Answered): void {
    const resolve = this.#reads.get(answer.id);
    this.#reads.delete(answer.id);
    resolve?.(answer);
  }

  #endTransfer(id: RequestNumber, failure: TransferFailure | "closed" | undefined): void {
    this.#transfers.get(id)?.(failure);
    this.#transfers.delete(id);
  }

  #endChange(id: RequestNumber, outcome: ChangeOutcome): void {
    this.#changes.get(id)?.(outcome);
    this.#changes.delete(id);
  }

  #note(event: CoreEvent): void {
    if (event.type === "dropped") {
      this.countDropped(event.reason);
      return;
    }
    const { role, ballot, reason } = event;
    this.#parts.logger.info(
      { event: "role-changed", role, ballot: formatBallot(ballot), reason },
      "the role of this node changed",
    );
  }

  /** The status has this warning too, but only until the node restarts. */
  #logEntryWarning(): void {
    const warning = this.#parts.machine.skippedEntryWarning;
    if (warning === undefined || warning === this.#entryWarning) return;
    this.#entryWarning = warning;
    this.#parts.logger.warn({ event: "entry-problem" }, warning);
  }

  #warnOfSlowLeader(successor: NodeId): void {
    const roundTripMs = this.turn.slowRoundTripMs;
    this.#parts.logger.warn(
      { event: "leader-slow", successor, roundTripMs },
      `round trips to a majority take ${roundTripMs} ms, which exceeds the election timeout, so this node asks node ${successor} to lead. Check this node's network`,
    );
  }

  #fail(fault: unknown): void {
    if (this.#isStopped) return;
    this.#end();
    this.#parts.onFault(fault);
  }

  #end(): void {
    if (this.#isStopped) return;
    this.#stopTicking();
    this.#diskSpaceMonitor.stop();
    this.#disk.end();
    for (const { id, outcome } of this.turn.end()) this.#settle(id, outcome);
    for (const id of [...this.#reads.keys()]) this.#answer({ id, ok: false, reason: "closed" });
    for (const id of [...this.#transfers.keys()]) this.#endTransfer(id, "closed");
    for (const id of [...this.#changes.keys()]) this.#endChange(id, { type: "unknown" });
    for (const { resolve } of this.#waits) resolve(false);
    this.#waits.clear();
    this.#isStopped = true;
  }

  /** If full disks prevent any leader, reports that instead of the former leader. */
  #reportLeadership(changed: Leadership | undefined): void {
    const isDiskFull = preventsLeader(this.turn.replica.state);
    const hasChanged = changed !== undefined || isDiskFull !== this.#isDiskFull;
    this.#isDiskFull = isDiskFull;
    this.#leadership = changed ?? this.#leadership;
    if (hasChanged) {
      this.#parts.onLeadership(
        isDiskFull ? { role: "unknown", reason: "disk-low" } : this.#leadership,
      );
    }
  }

  #reportConfiguration(): void {
    const { configuration } = this.turn.replica.state;
    if (configuration === this.#configuration) return;
    this.#configuration = configuration;
    this.#parts.onConfiguration(configuration);
  }
}

function toChangeOutcome(result: ChangeResult): ChangeOutcome {
  switch (result.type) {
    case "complete":
      return { type: "changed", configuration: result.configuration };
    case "refused":
      return { type: "not-changed", reason: result.reason };
    default:
      return { type: "unknown" };
  }
}

/** Failpoints that can drop a message before it is sent. */
const MESSAGE_SITES: { readonly [Type in PaxosMessage["type"]]?: FailpointName } = {
  prepare: "log/before-prepare",
  promise: "log/before-promise",
  accept: "log/before-accept",
  accepted: "log/before-accepted",
  decide: "log/before-decide",
};

function isMessageDropped({ type }: PaxosMessage): boolean {
  const site = failpointsArmed() ? MESSAGE_SITES[type] : undefined;
  return site !== undefined && isDropped(site);
}
