/**
 * Two store drivers share a database. A case chooses when each call of a store arrives, its fate,
 * and when it returns. Each answer of a driver is compared with the database when it is given.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { type Epoch, epoch } from "../../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { Watched } from "../../../../src/lib/base/watched.ts";
import type {
  Committed,
  ConsensusDriver,
  FencedStore,
  ServedLeadership,
} from "../../../../src/oracle/driver.ts";
import { storeDriverOnTimers } from "../../../../src/oracle/drivers/store.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import type { OracleChange } from "../../../../src/oracle/rules/state.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";
import { buildTables } from "../../../support/stores/stored-commands.ts";

type Fate = "answered" | "refused" | "too large" | "lost" | "applied but lost" | "late";

const reached = new Reached();

const anyStep = fc.noBias(
  fc.record({
    act: fc.oneof(
      { weight: 12, arbitrary: fc.constant("deliver") },
      { weight: 10, arbitrary: fc.constantFrom("grant", "grant three", "confirm", "read") },
      { weight: 2, arbitrary: fc.constant("elect") },
      { weight: 2, arbitrary: fc.constant("wait") },
    ),
    pick: fc.nat(11),
    fate: fc.oneof(
      { weight: 3, arbitrary: fc.constant<Fate>("answered") },
      fc.constantFrom<Fate>("refused", "too large", "lost", "applied but lost", "late", "late"),
    ),
  }),
);

interface Options {
  readonly confirms: boolean;
  readonly batchBytes: number | undefined;
  /** The operation whose responses are slow, so that those of the other overtake them. */
  readonly slow: "confirm" | "commit" | undefined;
}

property(
  "every grant, refusal, confirmation and view of a store driver agrees with the database",
  fc.property(
    fc.record({
      confirms: fc.boolean(),
      batchBytes: fc.constantFrom(undefined, 1, 300),
      slow: fc.constantFrom(undefined, "confirm", "commit"),
    }),
    fc.array(anyStep, { maxLength: 120, size: "max" }),
    // A leader that lasts, and that receives all calls, has many requests in flight together.
    fc.constantFrom(0, 0, 40, 100),
    async (options, steps, calmSteps) => {
      const world = new World();
      const one = new Server(world, options);
      const other = new Server(world, options);
      one.elect();
      for (const [index, { act, pick, fate }] of steps.entries()) {
        await new Promise(setImmediate);
        const isCalm = index < calmSteps;
        const server = isCalm || pick % 2 === 0 ? one : other;
        if (isCalm && act === "elect") continue;
        if (act === "deliver") world.deliver(pick, isCalm ? "answered" : fate);
        else if (act === "elect") server.elect();
        else if (act === "wait") server.wait(2 * pick);
        else if (act === "confirm" || act === "read") void server.confirm(act === "read");
        else for (let left = act === "grant" ? 1 : 3; left > 0; left--) void server.grant();
        server.checkView();
      }
      const closed = Promise.all([one.driver.close(), other.driver.close()]);
      do await new Promise(setImmediate);
      while (world.deliver(0, "answered"));
      await closed;
      expect(world.wrongAnswers).toEqual([]);
      expect(world.refusedKeys.filter((key) => world.tables.sequence(key))).toEqual([]);
      const storedCalls = [...world.tables.sequences()].filter(([key]) => key !== "shared");
      expect(world.counter, "each stored call used one number").toBe(BigInt(storedCalls.length));
    },
  ),
  {
    runs: 400,
    quickRuns: 400,
    afterRuns: reached.require(100, [
      "applied",
      "not-applied",
      "unknown",
      "fenced",
      "confirmed",
      "a late commit is stored",
      "a late commit is overtaken",
      "a probe",
    ]),
  },
);

class World {
  readonly tables = buildTables([{ type: "limits", limits: DEFAULT_LIMITS }]);
  readonly wrongAnswers: string[] = [];
  /** Each call also uses a new sequence, which shows whether that call was stored. */
  readonly refusedKeys: string[] = [];
  readonly granted = new Set<bigint | undefined>();
  /** The epoch of each request that has passed the fence, in order of arrival. */
  readonly admitted: Epoch[] = [];
  /** The shared counter as far as callers know. */
  acknowledged = 0n;
  fence = 0n;
  /** The number of opens. `FencedStore` lets no earlier commit take effect after `open`. */
  opens = 0;
  lastEpoch = 0n;
  calls = 0;
  readonly #inFlight: ((fate: Fate) => void)[] = [];

  get counter(): bigint {
    return this.tables.sequence("shared")?.next ?? 0n;
  }

  check(holds: boolean, rule: string): void {
    if (!holds) this.wrongAnswers.push(rule);
  }

  /** Sends a request and its response. Each waits until the case delivers it. */
  async send<T>(apply: (fate: Fate) => T, isSlow = false): Promise<T> {
    const travel = () => new Promise<Fate>((resolve) => this.#inFlight.push(resolve));
    const fate = await travel();
    if (fate === "late") {
      // Nobody receives the response, which is an error if an open is fenced.
      travel()
        .then(() => apply(fate))
        .catch(() => undefined);
      throw new Error("the request timed out");
    }
    if (fate === "lost") throw new Error("the request was lost");
    const response = apply(fate);
    for (let hops = isSlow ? 6 : 1; hops > 0; hops--) await travel();
    if (fate === "applied but lost") throw new Error("the response was lost");
    return response;
  }

  /** Returns false if no message is in flight. */
  deliver(pick: number, fate: Fate): boolean {
    const [arrive] = this.#inFlight.splice(pick % this.#inFlight.length, 1);
    arrive?.(fate);
    return arrive !== undefined;
  }

  admit(leader: Epoch): boolean {
    if (leader !== this.fence) return false;
    this.admitted.push(leader);
    return true;
  }

  open(leader: Epoch, fate: Fate): readonly OracleChange[] {
    if (leader < this.fence) throw new OracleError("TSO_FENCED", "the fence is higher");
    this.fence = leader;
    if (fate !== "late") this.opens += 1;
    return [...this.tables.capture()];
  }

  commit(changes: readonly OracleChange[], leader: Epoch, fate: Fate, opens: number): Committed {
    if (fate === "late" && changes.length > 0) {
      const isOvertaken = opens !== this.opens || leader !== this.fence;
      reached.note(`a late commit is ${isOvertaken ? "overtaken" : "stored"}`);
      if (isOvertaken) return "fenced";
    }
    if (fate === "refused" || fate === "too large") {
      return { notApplied: fate, isTooLarge: fate === "too large" };
    }
    if (!this.admit(leader)) return "fenced";
    if (changes[0]?.type === "high-water") reached.note("a probe");
    const { counter } = this;
    for (const change of changes) this.tables.change(change);
    this.check(this.counter >= counter, "the stored counter never goes back");
    return "committed";
  }
}

/** A server that is never told when it has been replaced. */
class Server {
  readonly driver: ConsensusDriver;
  readonly #world: World;
  readonly #leadership = new Watched<ServedLeadership>({ role: "unknown" });
  readonly #timers = new Set<() => void>();
  #epoch = epoch(0n);
  #viewed = 0n;

  constructor(world: World, { confirms, batchBytes, slow }: Options) {
    const confirm: FencedStore["confirm"] = (leader) =>
      world.send(
        (fate) => (fate === "refused" ? undefined : world.admit(leader)),
        slow === "confirm",
      );
    const store: FencedStore = {
      batchBytes,
      open: (leader) => world.send((fate) => world.open(leader, fate)),
      commit: (changes, leader) => {
        const { opens } = world;
        return world.send((fate) => world.commit(changes, leader, fate, opens), slow === "commit");
      },
      confirm: confirms ? confirm : undefined,
      leadership: (options) => this.#leadership.values(options?.signal),
      close: async () => this.#leadership.end(),
    };
    this.#world = world;
    this.driver = storeDriverOnTimers(store, {
      every: (_, tick) => {
        this.#timers.add(tick);
        return () => void this.#timers.delete(tick);
      },
    });
    this.#follow().catch((error: unknown) => world.check(false, `the driver failed: ${error}`));
  }

  elect(): void {
    this.#leadership.set({ role: "leader", epoch: epoch(++this.#world.lastEpoch) });
  }

  /** Lets time pass, so that the driver notices calls that hang, and probes a failing store. */
  wait(ticks: number): void {
    for (let left = ticks; left > 0; left--) for (const tick of this.#timers) tick();
  }

  async grant(): Promise<void> {
    const world = this.#world;
    const own = `call ${world.calls++}`;
    const groups = [["shared", own].map((key) => ({ key, count: 1 }))];
    const submitted = await this.driver.submit({ type: "sequence", groups });
    reached.note(submitted.type);
    if (submitted.type === "unknown") return;
    if (submitted.type !== "applied") return void world.refusedKeys.push(own);
    const [group] = submitted.outcome.type === "sequence" ? submitted.outcome.groups : [];
    const [start] = group?.type === "granted" ? group.starts : [];
    if (start === undefined) return world.check(false, "a valid request is granted");
    world.check(world.tables.sequence(own)?.next === 1n, "a grant is stored once");
    world.check(!world.granted.has(start), "no number is granted twice");
    world.check(this.checkView() > start, "the view includes an acknowledged grant");
    world.granted.add(start);
    if (start >= world.acknowledged) world.acknowledged = start + 1n;
  }

  async confirm(view: boolean): Promise<void> {
    const world = this.#world;
    const { fence, acknowledged } = world;
    const admittedBefore = world.admitted.length;
    const leader = this.#epoch;
    if (!(await this.driver.confirm(leader, { view }))) return;
    reached.note("confirmed");
    world.check(leader >= fence, "an epoch that had ended is not confirmed");
    world.check(
      world.admitted.includes(leader, admittedBefore),
      "a confirmation rests on a request that arrived after the call began",
    );
    world.check(!view || this.checkView() >= acknowledged, "a confirmed view is current");
  }

  /** Returns the shared counter in the driver's view. */
  checkView(): bigint {
    const viewed = this.driver.view().sequence("shared")?.next ?? 0n;
    this.#world.check(viewed >= this.#viewed, "the view never goes back");
    this.#world.check(viewed <= this.#world.counter, "the view shows only what is stored");
    this.#viewed = viewed;
    return viewed;
  }

  async #follow(): Promise<void> {
    for await (const event of this.driver.leadership()) {
      if (event.role === "leader") this.#epoch = event.epoch;
    }
  }
}
