/**
 * Detects a shared store that names this node as the leader but cannot be used, for example because
 * it is full. It only observes the driver's calls, and never changes their results.
 *
 * Probes begin with the first failure. The same test therefore prevents an outage and ends it, and
 * a single request that the store keeps refusing does not make the leadership come and go.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { Committed, FencedStore, ServedLeadership } from "../driver.ts";
import type { OracleChange, OracleTables } from "../rules/state.ts";

/** Time is counted in ticks, so a pause of this process counts as one tick, however long it is. */
const TICK_MS = 250;
/** Calls that fail or hang for this long make the store unavailable. */
const LIMIT_TICKS = 12;
/** The pause before each probe. */
const PROBE_TICKS = 4;
/** An outage this soon after the previous one needs twice as many successful probes to end. */
const RELAPSE = { ticks: 120, probesMax: 4 };

/** A leader steps down after one lease, or after up to this many if its loads never finish. */
const PATIENCE_MAX = 32;

const NO_RESPONSE = `no response within ${(LIMIT_TICKS * TICK_MS) / 1_000} s`;
const NOT_CONFIRMED = "the store does not confirm that this server leads";

/**
 * A success disproves only failures of its own kind. A database can often update the row with the
 * fence and the high water although it cannot write an item.
 */
type Kind = "open" | "confirm" | "commit" | "item";

const ITEMS = new Set<OracleChange["type"]>(["sequence", "lease", "claim", "session"]);

interface Call {
  readonly kind: Kind;
  /** The tick at which the call began or last reported progress. */
  since: number;
  /** Whether a long silence means that the call hangs. */
  isTimed: boolean;
}

/** Offered by the built-in stores, whose elections can work although their state is unusable. */
export interface StepDownRequests {
  readonly leaseMs: number;
  /** Asks the election to end the leadership of `epoch`, and to let other servers campaign first. */
  request(epoch: Epoch, problem: string): void;
}

export interface StoreHealthOptions {
  readonly store: FencedStore & { readonly stepDownRequests?: StepDownRequests };
  readonly timers: Pick<ServerTimers, "every">;
  /** Commits `probeChanges`, confirms the leadership, and returns whether the store worked. */
  readonly probe: () => Promise<boolean>;
  /** Called when `problem` changes while this node leads. */
  readonly onChange: () => void;
}

export class StoreHealth {
  readonly #options: StoreHealthOptions;
  readonly #inFlight = new Set<Call>();
  /** For each kind whose latest call failed, the tick since which its calls have been failing. */
  readonly #failingSince = new Map<Kind, number>();
  #lastError: string | undefined;
  #problem: string | undefined;
  /** The sequence in the latest commit that changed one. */
  #sequence: string | undefined;
  #leads = false;
  #tick = 0;
  #stopTicking: (() => void) | undefined;
  #hungAt = Number.NEGATIVE_INFINITY;
  #recoveredAt = Number.NEGATIVE_INFINITY;
  #isProbing = false;
  #ticksWithoutProbe = 0;
  /** The consecutive successful probes of this outage, and the number that ends it. */
  #probes = { passed: 0, needed: 1 };
  /** The latest leadership, and the ticks for which its current outage has shown no progress. */
  #leadership: { readonly epoch: Epoch; stalledTicks: number; isEnding: boolean } | undefined;
  /** In leases. It grows, so that a load which is slow on every server finishes eventually. */
  #patience = 1;

  constructor(options: StoreHealthOptions) {
    this.#options = options;
  }

  /** The store's last error while it names this node as the leader but is unavailable. */
  get problem(): string | undefined {
    return this.#leads ? this.#problem : undefined;
  }

  /** Only a leader calls the store. For any other node, the store's election reports failures. */
  onLeadership(announced: ServedLeadership): void {
    this.#leads = announced.role === "leader";
    if (announced.role === "leader") {
      if (this.#leadership?.epoch !== announced.epoch) {
        this.#leadership = { epoch: announced.epoch, stalledTicks: 0, isEnding: false };
      }
      this.#stopTicking ??= this.#options.timers.every(TICK_MS, () => this.#onTick());
    } else if (announced.role === "unknown" && announced.reason === "store-unavailable") {
      // The election can recover while writes still fail, so one prompt probe must follow.
      this.#probes = { passed: 0, needed: 1 };
      this.#ticksWithoutProbe = PROBE_TICKS;
    } else {
      this.#stopTicking?.();
      this.#stopTicking = undefined;
      this.#forgetFailures();
    }
  }

  /**
   * Reading a large state takes long, so an open can hang only if the store reports its progress,
   * or is already failing.
   */
  async open(epoch: Epoch): Promise<Iterable<OracleChange>> {
    const call = this.#begin("open", this.#failingSince.size > 0);
    try {
      const state = await this.#options.store.open(epoch, () => {
        call.since = this.#tick;
        call.isTimed = true;
      });
      this.#succeed(call);
      this.#onLoaded(epoch);
      return state;
    } catch (error) {
      if (error instanceof OracleError && error.code === "TSO_FENCED") this.#succeed(call);
      else this.#fail(call, messageOf(error));
      throw error;
    }
  }

  async commit(changes: readonly OracleChange[], epoch: Epoch): Promise<Committed> {
    const sequence = changes.find((change) => change.type === "sequence");
    this.#sequence = sequence?.key ?? this.#sequence;
    const hasItem = changes.some(({ type }) => ITEMS.has(type));
    const kindWithoutItem = changes.length > 0 ? "commit" : "confirm";
    const call = this.#begin(hasItem ? "item" : kindWithoutItem);
    try {
      const committed = await this.#options.store.commit(changes, epoch);
      if (typeof committed !== "object") this.#succeed(call);
      // The size of a request says nothing about the store.
      else if (committed.isTooLarge === true) this.#inFlight.delete(call);
      else this.#fail(call, committed.notApplied);
      return committed;
    } catch (error) {
      this.#fail(call, messageOf(error));
      throw error;
    }
  }

  /** A store may answer false if it is fenced or if it is unreachable. A probe tells them apart. */
  async confirm(epoch: Epoch): Promise<boolean | undefined> {
    const call = this.#begin("confirm");
    try {
      const leads = await this.#options.store.confirm?.(epoch);
      if (leads === undefined) this.#inFlight.delete(call);
      else if (leads) this.#succeed(call);
      else this.#fail(call, this.#lastError ?? NOT_CONFIRMED);
      return leads;
    } catch (error) {
      this.#fail(call, messageOf(error));
      throw error;
    }
  }

  /** Returns changes that need a real write, but only repeat values that `state` already has. */
  probeChanges(state: OracleTables): readonly OracleChange[] {
    const changes: OracleChange[] = [{ type: "high-water", highWater: state.highWater }];
    const [first] = state.sequences();
    for (const key of [this.#sequence, first?.[0]]) {
      const sequence = key === undefined ? undefined : state.sequence(key);
      if (key !== undefined && sequence !== undefined) {
        return [...changes, { type: "sequence", key, ...sequence }];
      }
    }
    return changes;
  }

  #begin(kind: Kind, isTimed = true): Call {
    const call = { kind, since: this.#tick, isTimed };
    this.#inFlight.add(call);
    return call;
  }

  #succeed(call: Call): void {
    this.#inFlight.delete(call);
    if (this.#failingSince.delete(call.kind) && !this.#isInDoubt()) this.#forgetFailures();
  }

  #fail(call: Call, error: string): void {
    this.#inFlight.delete(call);
    if (this.#stopTicking === undefined) return;
    if (!this.#failingSince.has(call.kind)) this.#failingSince.set(call.kind, call.since);
    const since = Math.min(...this.#failingSince.values());
    this.#lastError = error;
    if (this.#problem !== undefined || this.#tick - since >= LIMIT_TICKS) this.#report(error);
  }

  #onTick(): void {
    this.#tick += 1;
    this.#stepDownIfStalled();
    for (const { isTimed, since } of this.#inFlight) {
      if (!isTimed || this.#tick - since < LIMIT_TICKS) continue;
      this.#hungAt = this.#tick;
      return this.#report(this.#lastError ?? NO_RESPONSE);
    }
    if (!this.#leads || !this.#isInDoubt() || this.#isProbing) return;
    this.#ticksWithoutProbe += 1;
    if (this.#ticksWithoutProbe >= PROBE_TICKS) void this.#probe();
  }

  /** The wait restarts at most once, because a leader whose commits fail keeps reloading. */
  #onLoaded(epoch: Epoch): void {
    const leadership = this.#leadership;
    if (leadership?.epoch !== epoch || leadership.isEnding || this.#patience === 1) return;
    this.#patience = 1;
    leadership.stalledTicks = 0;
  }

  #stepDownIfStalled(): void {
    const leadership = this.#leadership;
    const problem = this.problem;
    const requests = this.#options.store.stepDownRequests;
    if (requests === undefined || problem === undefined || leadership?.isEnding !== false) return;
    const calls = [...this.#inFlight];
    const isRecovering = this.#probes.passed > 0 || calls.some(({ kind }) => kind === "open");
    if (isRecovering && calls.every(({ since }) => this.#tick - since < LIMIT_TICKS)) return;
    leadership.stalledTicks += 1;
    if (leadership.stalledTicks * TICK_MS <= this.#patience * requests.leaseMs) return;
    leadership.isEnding = true;
    this.#patience = Math.min(2 * this.#patience, PATIENCE_MAX);
    requests.request(leadership.epoch, problem);
  }

  async #probe(): Promise<void> {
    const since = this.#tick;
    this.#isProbing = true;
    // A store that answers only after the limit would fail again as soon as it is used.
    const hasPassed = (await this.#options.probe()) && this.#hungAt < since;
    this.#isProbing = false;
    this.#ticksWithoutProbe = 0;
    this.#probes.passed = hasPassed ? this.#probes.passed + 1 : 0;
    if (!hasPassed) return;
    if (this.#problem === undefined) return this.#forgetFailures();
    if (this.#probes.passed < this.#probes.needed) return;
    this.#recoveredAt = this.#tick;
    this.#forgetFailures();
    if (this.#leads) this.#options.onChange();
  }

  #report(problem: string): void {
    if (problem === this.#problem) return;
    if (this.#problem === undefined) {
      const isRelapse = this.#leads && this.#tick - this.#recoveredAt < RELAPSE.ticks;
      const needed = isRelapse ? Math.min(2 * this.#probes.needed, RELAPSE.probesMax) : 1;
      this.#probes = { passed: 0, needed };
    }
    this.#problem = problem;
    if (this.#leads) this.#options.onChange();
  }

  #isInDoubt(): boolean {
    return this.#problem !== undefined || this.#failingSince.size > 0;
  }

  #forgetFailures(): void {
    if (this.#leadership !== undefined) this.#leadership.stalledTicks = 0;
    this.#failingSince.clear();
    this.#lastError = undefined;
    this.#problem = undefined;
    this.#ticksWithoutProbe = 0;
  }
}
