/**
 * Short runs of nodes without a server. Each answer, snapshot and trim is checked when it occurs,
 * so a bug shows without the further faults that would turn it into a wrong number.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { HostLogNode } from "../../../../src/backends/host-log/node.ts";
import type { LogBackend } from "../../../../src/backends/host-log/options.ts";
import {
  decodeRecord,
  isRecord,
  type LogRecord,
} from "../../../../src/backends/host-log/record.ts";
import type { Entry } from "../../../../src/backends/host-log/replica.ts";
import { frameCodec } from "../../../../src/envelope/frame.ts";
import { takeBlocks } from "../../../../src/index.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { StateMachine } from "../../../../src/log.ts";
import { FaultyProcess, REQUEST_FAULTS } from "../../../support/host-log/faulty-process.ts";
import { Hosts, Journal } from "../../../support/host-log/hosts.ts";
import { anyStall, Stall } from "./stall.ts";
import { createMachine, readText, Witness } from "./witness.ts";

const IDS = [1, 2, 3] as const;
const NUMBER = { channel: "oracle", command: takeBlocks({ key: "receipts", count: 1 }) };
const MAX_ENTRY_BYTES = 1_024;
/** The longest fault. It exceeds the second after which a node repeats a silent request. */
const FAULT_MS = 1_200;

const anyStep = fc.record({
  /** A node's ID, or the leader according to the log. */
  target: fc.constantFrom("leader", "leader", "leader", ...IDS),
  action: fc.constantFrom(
    ...([
      "pause",
      "cut",
      "hold reads",
      "trim behind",
      "trim behind",
      "read behind",
      "depose",
      "depose",
    ] as const),
    ...(["kill", "close", "retire", "compact", "drop snapshot", "backup", "lead"] as const),
  ),
  ms: fc.constantFrom(30, 80, 250, 500, FAULT_MS),
  requestFaults: fc.array(
    fc.record({
      operation: fc.constantFrom(
        "append",
        "append",
        "read",
        "saveSnapshot",
        "loadSnapshot",
        "trim",
      ),
      skips: fc.nat(2),
      fault: fc.constantFrom(...REQUEST_FAULTS),
      ms: fc.constantFrom(10, 60, 250, 500, FAULT_MS),
    }),
    { maxLength: 3 },
  ),
  /** The pause before each group of calls. The short ones meet a record in flight. */
  pausesMs: fc.array(fc.constantFrom(0, 2, 5, 15, 60, 200), { minLength: 2, maxLength: 4 }),
});

export const anyPlan = fc.record({
  seed: fc.nat(),
  isConsecutive: fc.boolean(),
  readEnds: fc.constantFrom("after a page", "after a page", "with its connection"),
  /** The number of entries that other writers have appended before the first start. */
  history: fc.constantFrom(0, 0, 1, 3),
  options: fc.record({
    electionTimeoutMs: fc.constantFrom(300, 300, 600, Number.POSITIVE_INFINITY),
    deadlineMs: fc.constantFrom<number>(150, 400, 2_000),
    snapshotEntries: fc.constantFrom(2, 10, undefined),
  }),
  steps: fc.array(anyStep, { minLength: 3, maxLength: 8 }),
});

/** A wait that a node gives up, although its request still takes effect. */
const anyAbandonment = fc.record({
  target: fc.constantFrom("leader", "leader", "follower"),
  cause: fc.constantFrom(
    ...(["deadline", "deadline", "unread", "unread", "snapshot", "snapshot", "snapshot"] as const),
    ...(["close", "retire", "depose", "lead"] as const),
  ),
  stall: anyStall,
});

export const anyLatePlan = fc
  .record({
    plan: anyPlan,
    /** Only the longest one outlasts the wait of a leader that closes. */
    deadlineMs: fc.constantFrom(150, 250, 1_200),
    abandonments: fc.array(anyAbandonment, { minLength: 2, maxLength: 4 }),
    /** The request of a final `compact()` that outlasts its time limit. */
    overdue: fc.oneof(
      { weight: 4, arbitrary: fc.constant(undefined) },
      fc.constantFrom("saveSnapshot", "trim"),
    ),
  })
  .map(
    ({ plan, deadlineMs, ...late }): Plan => ({
      ...plan,
      options: { ...plan.options, deadlineMs },
      steps: [],
      late,
    }),
  );

type Drawn<A> = A extends fc.Arbitrary<infer T> ? T : never;
type Abandonment = Drawn<typeof anyAbandonment>;
type Method = "open" | "barrier" | "lead" | "compact" | "backup";
type Overdue = "saveSnapshot" | "trim";
interface Plan extends Drawn<typeof anyPlan> {
  readonly late?: { abandonments: readonly Abandonment[]; overdue: Overdue | undefined };
}

/** One start of a node. */
interface Start {
  readonly id: number;
  readonly process: FaultyProcess;
  readonly journal: Journal;
  log?: HostLogNode;
  stall?: Stall;
  /** The highest serial of its records that the log has received. */
  arrivedThrough: number;
  /** The position that it had reached at the last check. */
  position: number;
  restores: number;
  /** The calls of `lead()` that have not yet deposed a leader. */
  leadCalls: number;
  /** Whether it receives no random calls. */
  isIdle: boolean;
  isRetired: boolean;
  isClosed: boolean;
  dropsSnapshot: boolean;
  /** The time at which it first sent the last of its records that took effect. */
  renewedAt: number;
}

/** @param reached receives the names of the answers and events that have occurred */
export async function checkAnswers(plan: Plan, reached: Set<string>): Promise<void> {
  using hosts = new Hosts(plan);
  const run = new Run(hosts, plan, reached);
  await Promise.race([run.failure.promise, run.perform()]);
}

class Run {
  /** Rejects when a check in the background fails. */
  readonly failure = Promise.withResolvers<never>();
  readonly #hosts: Hosts;
  readonly #plan: Plan;
  readonly #reached: Set<string>;
  readonly #witness: Witness;
  readonly #running = new Map<number, Start>();
  readonly #byWriter = new Map<string, Start>();
  readonly #sentAt = new Map<Uint8Array, number>();
  /** The epoch that each proposal has named, in the order of the calls. */
  readonly #proposed = new Map<string, Epoch | undefined>();
  readonly #notApplied: string[] = [];
  /** The reason for each unknown outcome whose command had not reached the log by then. */
  readonly #abandoned = new Map<string, string>();
  /** The last record in which each command was sent. */
  readonly #carriers = new Map<string, Uint8Array>();
  readonly #arrived = new Set<string>();
  /** Whether the relay has accepted each message, by the number with which it begins. */
  readonly #relayed: boolean[] = [];
  readonly #epochs: Epoch[] = [];
  readonly #unanswered = new Map<Promise<unknown>, Start>();
  #leader: Start | undefined;
  #savedThrough = 0;

  constructor(hosts: Hosts, plan: Plan, reached: Set<string>) {
    this.#hosts = hosts;
    this.#plan = plan;
    this.#reached = reached;
    this.#witness = new Witness(hosts.backend);
    hosts.backend = this.#watchBackend(hosts.backend);
  }

  async perform(): Promise<void> {
    const hosts = this.#hosts;
    for (let count = 0; count < this.#plan.history; count++) await hosts.write(`old ${count}`);
    this.#witness.adoptedAt = hosts.log.last;
    await this.#start(1, { position: hosts.log.last });
    await Promise.all([this.#start(2), this.#start(3), this.#lead(this.#find(1))]);
    for (const step of this.#plan.steps) {
      for (const [at, ms] of step.pausesMs.entries()) {
        await hosts.pass(ms);
        this.#checkNodes();
        for (const start of this.#running.values()) this.#callRandomly(start);
        if (hosts.prng.chance(0.3)) await hosts.write("direct");
        // The fault meets the first calls while they wait, or while their record is in flight.
        if (at === 0) await hosts.pass(hosts.prng.below(3)).then(() => this.#inject(step));
      }
    }
    const { abandonments = [], overdue } = this.#plan.late ?? {};
    for (const each of abandonments) await this.#abandonRecord(each);
    if (overdue !== undefined) await this.#abandonCompaction(overdue);
    await this.#awaitAnswers();
    this.#checkHistory();
  }

  async #abandonRecord({ target, cause, stall: stallPlan }: Abandonment): Promise<void> {
    const hosts = this.#hosts;
    const { deadlineMs } = this.#plan.options;
    await hosts.pass(60);
    const leader = this.#find(this.#leader?.id ?? 1);
    if (leader.log?.status().role !== "leader") await this.#lead(leader);
    const follower = this.#find((leader.id % IDS.length) + 1);
    const [start, other] = target === "leader" ? [leader, follower] : [follower, leader];
    const { log, process } = start;
    if (log === undefined) return;
    const stall = new Stall(hosts, process, stallPlan);
    if (cause === "lead") {
      this.#track(start, this.#lead(start));
      await hosts.pass(1); // The first barrier is sent, so the bid is the next record.
    }
    if (cause === "unread" || cause === "snapshot") {
      process.holdReads(cause === "unread" ? deadlineMs + 100 : 100);
      await hosts.pass(5);
    }
    if (cause !== "unread") start.stall = stall;
    const call = () => {
      this.#track(start, this.#propose(start, log));
      this.#track(start, this.#passBarrier(start, log));
      this.#callRandomly(start);
    };
    call();
    await hosts.pass(5);
    if (cause === "snapshot") this.#track(other, this.#compact(other));
    if (cause === "depose") this.#track(other, this.#lead(other));
    if (cause === "close" || cause === "retire") this.#track(start, this.#stop(start, cause));
    // A leader that closes waits up to a second for its last record.
    const lastsMs = cause === "close" ? 1_050 : stallPlan.records * deadlineMs + 200;
    const endsAt = hosts.timers.now() + lastsMs;
    while (!stall.isReleased && hosts.timers.now() < endsAt) {
      await hosts.write("direct");
      call();
      this.#callRandomly(other);
      await hosts.pass(50);
      this.#checkNodes();
    }
    stall.release();
  }

  /** The request arrives after the node's time limit, and after its next compaction. */
  async #abandonCompaction(operation: Overdue): Promise<void> {
    const start = this.#find(this.#leader?.id ?? 1);
    const limitMs = 30 * this.#plan.options.deadlineMs;
    const beganAt = this.#hosts.timers.now();
    start.process.plan({ operation, skips: 0, fault: "delay request", ms: limitMs + 300 });
    await this.#compact(start);
    if (this.#hosts.timers.now() - beganAt >= limitMs) this.#reached.add("an overdue compaction");
    this.#callRandomly(start);
    await this.#compact(start);
    await this.#hosts.pass(400);
    await this.#start(start.id);
  }

  #inject({ target, action, ms, requestFaults }: Plan["steps"][number]): void {
    const start = this.#find(typeof target === "number" ? target : (this.#leader?.id ?? 1));
    const other = this.#find((start.id % IDS.length) + 1);
    const { process } = start;
    if (action === "pause") process.pause(ms);
    if (action === "cut") process.cut(ms);
    if (["hold reads", "trim behind", "depose"].includes(action)) process.holdReads(ms);
    if (action === "trim behind") this.#track(other, this.#compact(other, ms / 4));
    if (action === "depose") this.#track(other, this.#lead(other));
    if (action === "read behind") this.#readBehindTrim(other, start, ms).catch(this.failure.reject);
    if (action === "lead") this.#track(start, this.#lead(start));
    if (action === "kill") this.#start(start.id).catch(this.failure.reject);
    if (action === "close" || action === "retire") this.#track(start, this.#stop(start, action));
    if (action === "drop snapshot") start.dropsSnapshot = true;
    if (action === "compact" || action === "drop snapshot") {
      this.#track(start, this.#compact(start));
    }
    if (action === "backup") this.#track(start, this.#backUp(start));
    for (const fault of requestFaults) this.#find(start.id).process.plan(fault);
  }

  #callRandomly(start: Start): void {
    const { prng } = this.#hosts;
    const { log } = start;
    if (log === undefined || start.isIdle) return;
    const share = log.status().role === "leader" ? 0.7 : 0.1;
    while (prng.chance(share)) this.#track(start, this.#propose(start, log));
    if (prng.chance(share)) this.#track(start, this.#confirm(log));
    if (prng.chance(0.3)) this.#track(start, this.#passBarrier(start, log));
    if (prng.chance(0.1)) this.#relay(log, prng.pick([1, 760, 1_000]));
  }

  #relay(log: HostLogNode, length: number): void {
    this.#relayed.push(log.relay.send(Buffer.from(`${this.#relayed.length}`.padEnd(length))));
  }

  async #propose(start: Start, log: HostLogNode): Promise<void> {
    const { prng } = this.#hosts;
    const length = prng.chance(0.8) ? 0 : prng.pick([340, 340, 710, 1_000]);
    const text = `${this.#proposed.size}`.padEnd(length);
    const command = frameCodec.encode([NUMBER, { channel: "journal", command: Buffer.from(text) }]);
    const epoch = prng.chance(0.6) ? this.#pickEpoch(log) : undefined;
    this.#proposed.set(text, epoch);
    const proposing = log.propose(command, { epoch, signal: this.#drawSignal() });
    command.fill(0); // The caller may reuse its buffer.
    const outcome = await proposing;
    this.#reached.add(
      outcome.type === "applied" ? "applied" : `${outcome.type}: ${outcome.reason}`,
    );
    const carrier = this.#carriers.get(text);
    if (outcome.type === "not-applied") {
      this.#notApplied.push(text);
      // A copy is most likely to contradict this answer now, before a later record fences it.
      if (carrier !== undefined) await this.#hosts.backend.append(carrier);
    }
    if (outcome.type === "unknown" && !this.#arrived.has(text)) {
      this.#abandoned.set(text, outcome.reason);
    }
    if (outcome.type !== "applied") return;
    assert.deepEqual(outcome, this.#witness.outcomes.get(text));
    assert(start.journal.texts.includes(text), `command ${text} is not applied on its node`);
  }

  async #passBarrier(start: Start, log: HostLogNode): Promise<void> {
    const { last } = this.#hosts.log;
    const { restores } = start;
    const signal = this.#drawSignal();
    if (!(await this.#succeeds(start, "barrier", log.barrier({ signal }), signal))) return;
    if (start.restores > restores) this.#reached.add("a barrier across a restore");
    this.#checkCurrent(start, last);
  }

  async #confirm(log: HostLogNode): Promise<void> {
    const epoch = this.#pickEpoch(log);
    const isLeader = this.#leader?.log === log && this.#witness.replica.epoch === epoch;
    if (!isLeader && log.status().epoch === epoch) this.#reached.add("a deposed leader is asked");
    if (!(await log.confirm(epoch))) return;
    this.#reached.add("confirmed");
    assert(isLeader, `a node has confirmed epoch ${epoch}, which it did not lead at the call`);
  }

  async #lead(start: Start): Promise<void> {
    if (start.log === undefined) return;
    start.leadCalls += 1;
    const former = this.#leader;
    if (!(await this.#succeeds(start, "lead", start.log.lead()))) return;
    assert(Number.isFinite(start.renewedAt), "lead() has returned on a node that has never led");
    if (former !== undefined && !former.process.isKilled) this.#callRandomly(former);
  }

  async #compact(start: Start, afterMs = 0): Promise<void> {
    const { log } = start;
    await this.#hosts.pass(afterMs);
    const { last } = this.#hosts.log;
    if (log === undefined || !(await this.#succeeds(start, "compact", log.compact()))) return;
    assert(this.#savedThrough >= last, "compact() has omitted an entry from before the call");
  }

  /** The lagging node is idle, because a barrier would wait behind its earlier records. */
  async #readBehindTrim(lagging: Start, trimming: Start, ms: number): Promise<void> {
    lagging.isIdle = true;
    await this.#hosts.pass(30);
    lagging.process.holdReads(60 + ms);
    await this.#compact(trimming);
    await this.#hosts.write("direct");
    lagging.isIdle = false;
    if (lagging.log !== undefined) this.#track(lagging, this.#passBarrier(lagging, lagging.log));
  }

  async #backUp(start: Start): Promise<void> {
    const { last } = this.#hosts.log;
    const backup = start.log?.backup();
    if (backup === undefined || !(await this.#succeeds(start, "backup", backup))) return;
    const position = await this.#witness.checkSnapshot(await backup);
    assert(position >= last, "a backup lacks an entry from before the call");
  }

  async #stop(start: Start, action: "close" | "retire"): Promise<void> {
    if (start.log === undefined) return;
    if (action === "retire") {
      start.isRetired = true;
      await start.log.retire();
    }
    start.isClosed = true;
    await start.log.close();
    for (const epoch of this.#epochs) {
      assert(!(await start.log.confirm(epoch)), "a closed node has confirmed an epoch");
    }
    await this.#hosts.pass(60);
    if (!start.process.isKilled) await this.#start(start.id);
  }

  /** Kills a node if it runs, and starts it until that succeeds. */
  async #start(id: number, init?: { position: number }): Promise<void> {
    const { prng, log } = this.#hosts;
    this.#running.get(id)?.process.pause(Number.POSITIVE_INFINITY);
    const process = new FaultyProcess(this.#hosts);
    process.readEnds = this.#plan.readEnds;
    const start: Start = {
      id,
      process,
      journal: new Journal(),
      arrivedThrough: 0,
      position: 0,
      restores: 0,
      leadCalls: 0,
      isIdle: false,
      isRetired: false,
      isClosed: false,
      dropsSnapshot: false,
      renewedAt: Number.NEGATIVE_INFINITY,
    };
    if (init !== undefined) start.journal.lines = [...this.#witness.journal.lines];
    const writer = `start-${this.#byWriter.size}`;
    this.#running.set(id, start);
    this.#byWriter.set(writer, start);
    const { last } = log;
    const opening = HostLogNode.open(
      {
        ...this.#plan.options,
        backend: this.#connect(start),
        machine: createMachine(delaySnapshots(start, prng.pick([0, 10]))),
        node: id,
        init,
        hostChannel: "journal",
        maxEntryBytes: MAX_ENTRY_BYTES,
      },
      { timers: process.timers, random: () => prng.next(), writer },
    );
    this.#track(start, this.#succeeds(start, "open", opening));
    if (await this.#succeeds(start, "open", opening)) {
      start.log = await opening;
      start.log.done.catch(this.failure.reject);
      this.#checkCurrent(start, last);
    } else if (!process.isKilled) {
      await this.#start(id);
    }
  }

  #connect(start: Start): LogBackend {
    const { process } = start;
    return {
      isConsecutive: process.isConsecutive,
      append: (bytes) => {
        if (!this.#sentAt.has(bytes)) this.#sentAt.set(bytes, process.timers.now());
        for (const text of listCommands(decodeRecord(bytes))) this.#carriers.set(text, bytes);
        return (start.stall?.isReleased === false ? start.stall : process).append(bytes);
      },
      read: (from, signal) => {
        const pages = process.read(from, signal);
        return this.#plan.late === undefined ? pages : this.#splitPages(start, pages);
      },
      async saveSnapshot(position, bytes) {
        if (start.dropsSnapshot) start.dropsSnapshot = false;
        else await process.saveSnapshot(position, bytes);
      },
      loadSnapshot: () => process.loadSnapshot(),
      trim: (before) => process.trim(before),
    };
  }

  /** Ends a page at each of a node's own records, so that later entries hide no early answer. */
  async *#splitPages(start: Start, pages: ReturnType<LogBackend["read"]>): typeof pages {
    for await (const page of pages) {
      let from = 0;
      for (const [at, { bytes }] of page.entries()) {
        if (at === 0 || at === page.length - 1 || !isRecord(bytes)) continue;
        if (this.#byWriter.get(decodeRecord(bytes).writer) !== start) continue;
        yield page.slice(from, at + 1);
        from = at + 1;
        await new Promise<void>((resolve) => start.process.timers.after(0, resolve));
        this.#checkLeases();
      }
      yield page.slice(from);
    }
  }

  /** A node retries a request that throws, so these checks report through `failure`. */
  #watchBackend(backend: LogBackend): LogBackend {
    const check = async (run: () => unknown) => {
      try {
        await run();
      } catch (error) {
        this.failure.reject(error);
      }
    };
    return {
      ...backend,
      append: (bytes) => {
        const appending = backend.append(bytes);
        void check(() => this.#onAppended({ position: this.#hosts.log.last, bytes }));
        return appending;
      },
      saveSnapshot: (position, bytes) => {
        this.#savedThrough = Math.max(this.#savedThrough, position);
        if (position > 0) {
          void check(async () => assert.equal(await this.#witness.checkSnapshot(bytes), position));
        }
        return backend.saveSnapshot(position, bytes);
      },
      trim: (before) => {
        void check(() => assert(before <= this.#savedThrough, "a trim passes the newest snapshot"));
        return backend.trim(before);
      },
    };
  }

  #onAppended(entry: Entry): void {
    assert(entry.bytes.length <= MAX_ENTRY_BYTES, "an entry exceeds maxEntryBytes");
    this.#checkLeases();
    const record = this.#witness.read(entry);
    if (isRecord(entry.bytes)) this.#onArrived(decodeRecord(entry.bytes));
    if (record === undefined) return;
    const writer = this.#byWriter.get(record.writer) ?? assert.fail();
    if (record.body.type === "bid") this.#onNewLeader(writer, record.body);
    writer.renewedAt = this.#sentAt.get(entry.bytes) ?? assert.fail();
  }

  #onArrived(record: LogRecord): void {
    const start = this.#byWriter.get(record.writer) ?? assert.fail();
    for (const message of record.body.type === "messages" ? record.body.messages : []) {
      assert(this.#relayed[Number(`${Buffer.from(message)}`)], "a refused message was sent");
      this.#reached.add("a relayed message");
    }
    for (const text of listCommands(record)) {
      const reason = this.#abandoned.get(text);
      this.#arrived.add(text);
      if (!this.#abandoned.delete(text)) continue;
      if (this.#witness.outcomes.has(text)) this.#reached.add(`applied late: ${reason}`);
      else if (record.serial < start.arrivedThrough) this.#reached.add(`overtaken: ${reason}`);
    }
    start.arrivedThrough = Math.max(start.arrivedThrough, record.serial);
  }

  /**
   * Checks that the former leader's lease has ended. "An embedded consumer runs on one node at a
   * time" exempts `lead()`, a start with the leader's ID, and a leader that has closed.
   */
  #onNewLeader(leader: Start, bid: Extract<LogRecord["body"], { type: "bid" }>): void {
    const former = this.#leader;
    const { epoch } = this.#witness.replica;
    assert(epoch > (this.#epochs.at(-1) ?? 0n), "an epoch has not increased");
    this.#epochs.push(epoch);
    this.#leader = leader;
    if (former === undefined || former.id === leader.id || former.isRetired) return;
    if (bid.isForced && leader.leadCalls > 0) {
      leader.leadCalls -= 1;
      return;
    }
    this.#reached.add("an election");
    assert.equal(this.#allowedLeaseMs(former), 0, "a follower has taken over within the lease");
  }

  #allowedLeaseMs({ renewedAt, isRetired }: Start): number {
    if (isRetired || !Number.isFinite(renewedAt)) return 0;
    return Math.max(0, renewedAt + this.#plan.options.electionTimeoutMs - this.#hosts.timers.now());
  }

  #checkLeases(): void {
    for (const start of this.#running.values()) {
      const leaseMs = start.log?.remainingLeaseMs() ?? 0;
      assert(leaseMs <= this.#allowedLeaseMs(start), "a lease exceeds what the log has granted");
    }
  }

  #checkNodes(): void {
    this.#checkLeases();
    for (const start of this.#running.values()) {
      if (start.log !== undefined) this.#checkCurrent(start, start.position);
    }
  }

  #checkCurrent(start: Start, through: number): void {
    start.position = start.log?.status().last ?? 0;
    assert(start.position >= through, `a node is at ${start.position}, and so misses ${through}`);
    this.#witness.checkJournal(start.journal, start.position);
  }

  async #awaitAnswers(): Promise<void> {
    const isWaiting = () => [...this.#unanswered.values()].some(({ process }) => !process.isKilled);
    for (let passed = 0; isWaiting(); passed += 100) {
      assert(passed < 60_000, "a call on a running node has no answer");
      await this.#hosts.pass(100);
      this.#checkNodes();
    }
    // Any record that was ever sent can still arrive, which must not contradict an answer.
    await Promise.all([...this.#sentAt.keys()].map(this.#hosts.backend.append));
  }

  #checkHistory(): void {
    const { prng } = this.#hosts;
    const { outcomes } = this.#witness;
    const contradicted = this.#notApplied.filter((text) => outcomes.has(text));
    assert.equal(contradicted.join(), "", "a command that was not-applied has taken effect");
    for (const [text, outcome] of outcomes) {
      assert(outcome.type === "applied" && this.#proposed.has(text));
      const epoch = this.#proposed.get(text) ?? outcome.epoch;
      assert.equal(outcome.epoch, epoch, `command ${text} has taken effect in another epoch`);
    }
    const order = [...this.#proposed.keys()].filter((text) => outcomes.has(text));
    assert.deepEqual([...outcomes.keys()], order, "a command has overtaken an earlier one");
    const text = order[prng.below(Math.max(1, order.length))];
    if (text !== undefined) this.#witness.checkDeviation(prng.pick(["misses", "refuses"]), text);
  }

  /** Usually returns the epoch that a node believes it leads, and otherwise any that has begun. */
  #pickEpoch(log: HostLogNode): Epoch {
    const { prng } = this.#hosts;
    const { epoch } = log.status();
    const own = prng.chance(0.8) ? this.#epochs.find((each) => each === epoch) : undefined;
    return own ?? prng.pick([this.#witness.replica.epoch, ...this.#epochs]);
  }

  #drawSignal(): AbortSignal | undefined {
    const { prng, timers } = this.#hosts;
    if (prng.chance(0.75)) return undefined;
    if (prng.chance(0.1)) return AbortSignal.abort("aborted");
    const controller = new AbortController();
    timers.after(prng.pick([0, 3, 40]), () => controller.abort("aborted"));
    return controller.signal;
  }

  /**
   * Returns false for a failure that the method's `@throws` allows, and throws any other error. A
   * deadline needs no injected fault, because that is a matter of liveness: the call has given no
   * answer that could be wrong.
   */
  #succeeds(start: Start, method: Method, call: Promise<unknown>, signal?: AbortSignal) {
    const { timers } = this.#hosts;
    const lateFrom = timers.now() + this.#plan.options.deadlineMs;
    const usesSnapshots = method === "open" || method === "compact";
    const isAllowed = (error: unknown): boolean => {
      if (signal?.aborted === true && error === signal.reason) return true;
      const code = error instanceof OracleError ? error.code : undefined;
      if (code === "TSO_DEADLINE") return timers.now() >= lateFrom;
      if (code === "TSO_CLOSED") return start.isClosed;
      if (code === "TSO_NO_LEADER") return method === "lead";
      return usesSnapshots && /was lost|returns an older one/.test(String(error));
    };
    return call.then(
      () => true,
      (error) => (isAllowed(error) ? false : Promise.reject(error)),
    );
  }

  #track(start: Start, call: Promise<unknown>): void {
    this.#unanswered.set(call, start);
    call.then(() => this.#unanswered.delete(call), this.failure.reject);
  }

  #find(id: number): Start {
    return this.#running.get(id) ?? assert.fail();
  }
}

function listCommands({ body }: LogRecord): readonly string[] {
  return body.type === "commands" ? body.commands.map(readText) : [];
}

/** Lets entries and calls arrive while a node's journal is being saved or restored. */
function delaySnapshots(start: Start, ms: number): StateMachine {
  const { journal, process } = start;
  const pause = () => new Promise<void>((resolve) => process.timers.after(ms, resolve));
  return {
    check: (command) => journal.check(command),
    apply: (command, at) => journal.apply(command, at),
    capture() {
      const view = journal.capture();
      async function* chunks() {
        await pause();
        yield* view.chunks();
      }
      return { ...view, chunks };
    },
    stage() {
      const sink = journal.stage();
      start.restores += 1;
      return { ...sink, finish: () => pause().then(() => sink.finish()) };
    },
  };
}
