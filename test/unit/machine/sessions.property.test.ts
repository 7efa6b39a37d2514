/**
 * The sessions of nodes and clients, without a log. Any batch that was ever sent can arrive again,
 * while rounds overlap, end early or are lost, and while snapshots are written and restored. Every
 * limit refuses some calls, and claims are repeated before and after that.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { digestClaim } from "../../../src/app/calls/claims.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { findHeld } from "../../../src/machine/backlog.ts";
import { CURSOR_COMMAND, encodeCursorInput } from "../../../src/machine/built-ins/cursors.ts";
import { decodeValue } from "../../../src/machine/encoding/values.ts";
import type { Batch, Call, SessionId } from "../../../src/machine/entries.ts";
import { CLAIM_PREFIX, formatCalled } from "../../../src/machine/features.ts";
import { findOldest, formatCursor, readFeed } from "../../../src/machine/feed.ts";
import type { ForkParts } from "../../../src/machine/fork.ts";
import { type Round, roundCodec } from "../../../src/machine/round.ts";
import type { Failure } from "../../../src/machine/sessions/call-sessions.ts";
import {
  encodeSessionInput,
  SESSION_COMMAND,
  type SessionInput,
} from "../../../src/machine/sessions/client-draft.ts";
import { isClient, toSessionId } from "../../../src/machine/sessions/client-sessions.ts";
import { sizeOfState } from "../../../src/machine/state.ts";
import { FEED_TABLE } from "../../../src/machine/tables/catalog.ts";
import { SEQUENCE_BYTES } from "../../../src/machine/tables/quota.ts";
import { encodeOrder, Journal, type Order } from "../../support/app/journal.ts";
import { toParts } from "../../support/app-replica.ts";
import { kind } from "../../support/app-run.ts";
import { chunksOf } from "../../support/oracle/oracle-life.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import { CLAIM_MARKS, type Claim, ClaimModel } from "./claim-model.ts";

const QUICK_RUNS = 120;
const reached = new Reached();
const afterRuns = reached.require(QUICK_RUNS, [
  ...CLAIM_MARKS,
  "overlapping rounds",
  "a round that ends early",
  "a lost round",
  "a batch of a replaced session",
  "a snapshot of an idle session",
  "a snapshot within a round",
  "a user without room",
]);

/** Two such results fill a round or a snapshot's chunk, and five fill a client's session. */
const LARGE_BYTES = 220_000;

/** Callers 0 and 1 are nodes, and the others are clients. */
const caller = fc.nat(3);
const order = fc.record({
  ending: fc.constantFrom("return", "return", "return", "return", "refuse", "throw"),
  counts: fc.constantFrom([], [1], [1], [3], [2, 1]),
  /** Counts backwards from the newest claim. With -1, the call has a new one. */
  claimAge: fc.constantFrom(undefined, undefined, undefined, -1, -1, -1, 0, 0, 1, 2, 4),
  variant: fc.constantFrom(0, 0, 0, 0, 0, 0, 1),
});
const orders = fc.array(order, { maxLength: 4 });
const limits = {
  obstacle: fc.constantFrom(
    ...([
      "none",
      "none",
      "none",
      "time",
      "quota",
      "quota",
      "feed",
      "room",
      "room",
      "stopped",
    ] as const),
  ),
  /** The command of the round that meets the obstacle. */
  nth: fc.integer({ min: 1, max: 3 }),
};
const step = fc.oneof(
  kind(8, "call", { caller, orders, resends: fc.boolean() }),
  // Each batch gets a round, while the earlier ones are still in flight.
  kind(2, "stagger", {
    rounds: fc.array(fc.record({ caller, orders, ...limits }), { minLength: 3, maxLength: 6 }),
  }),
  kind(8, "run", {
    /** The batches that arrive, counted backwards from the newest. */
    ages: fc.array(fc.oneof(fc.nat(2), fc.nat(30)), { minLength: 1, maxLength: 4 }),
    ...limits,
    parts: fc.constantFrom(1, 3),
  }),
  kind(5, "apply", { entries: fc.integer({ min: 1, max: 5 }) }),
  kind(1, "lose", { entry: fc.nat(2) }),
  kind(4, "receive", { caller }),
  kind(1, "give up", { caller, call: fc.nat(2) }),
  kind(1, "replace", { caller }),
  kind(2, "snapshot", { replacesLeader: fc.boolean() }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;
type DrawnOrder = typeof order extends fc.Arbitrary<infer T> ? T : never;
type Obstacle = Pick<Extract<Step, { type: "run" }>, "obstacle" | "nth">;

interface Caller {
  readonly session: SessionId;
  readonly user: string | undefined;
  readonly waiting: (Call & Order)[];
  lastSerial: number;
}

class Run {
  #leader = new Journal();
  readonly #resultBytes: number;
  /** The caller of each call, by the call's ID. */
  readonly #owners: Caller[] = [];
  /** The claim of each call that has one, by the call's ID. */
  readonly #claims = new Map<number, Claim>();
  readonly #model = new ClaimModel(reached);
  readonly #ids = new WeakMap<Call, number>();
  /** What each round has added to the state's size, according to its quota. */
  readonly #charges = new WeakMap<Round, number>();
  readonly #applied = new Set<Round>();
  readonly #failed = new Set<number>();
  readonly #sent: Batch[] = [];
  readonly #callers: Caller[];
  /** The entries that are not applied yet. The last part of a round refers to that round. */
  readonly #inFlight: { readonly entry: Uint8Array; readonly round: Round | undefined }[] = [];
  #snapshot = this.#capture();
  #rounds = 0;
  /** The name of each user's newest claim. Users have the same names. */
  readonly #newestClaims = new Map<string | undefined, number>();

  constructor(resultBytes: number) {
    this.#resultBytes = resultBytes;
    this.#callers = [
      ...["a", "b"].map((disk) => createCaller({ disk, boot: 1, nonce: 7 })),
      ...["shop", "blog"].map((user) => this.#openClient(user)),
    ];
    // This consumer never advances, so that the feed's limit applies.
    const initial = formatCursor(findOldest(this.#feed));
    this.#commitBuiltIn(CURSOR_COMMAND, encodeCursorInput({ type: "create", name: "a", initial }));
  }

  get #feed() {
    return this.#leader.machine.state.tables.get(FEED_TABLE) ?? assert.fail("no feed");
  }

  async take(step: Step): Promise<void> {
    const caller = this.#callers["caller" in step ? step.caller : 0] ?? assert.fail();
    switch (step.type) {
      case "call":
        for (const each of step.orders) this.#addCall(caller, each);
        return void this.#send(caller, step.resends ? undefined : step.orders.length);
      case "stagger":
        for (const each of step.rounds) {
          const sender = this.#callers[each.caller] ?? assert.fail();
          for (const drawn of each.orders) this.#addCall(sender, drawn);
          this.#run([this.#send(sender)], each, 1);
        }
        return;
      case "run": {
        const batches = step.ages.flatMap(
          (age) => this.#sent.at(-1 - (age % this.#sent.length)) ?? [],
        );
        return void this.#run(batches, step, step.parts);
      }
      case "apply":
        return this.#apply(step.entries);
      case "lose":
        if (this.#inFlight.splice(step.entry, 1).length > 0) reached.note("a lost round");
        return this.#apply();
      case "receive":
        return this.#receive(caller);
      case "give up":
        return void caller.waiting.splice(step.call, 1);
      case "replace":
        this.#callers[step.caller] = this.#replace(caller);
        return;
      case "snapshot":
        return this.#restore(step.replacesLeader);
    }
  }

  /** Answers every waiting call, restores the idle machine, and delivers every batch again. */
  async finish(): Promise<void> {
    for (const caller of this.#callers) {
      for (let left = caller.waiting.length; left > 0; left = caller.waiting.length) {
        this.#commit(this.#send(caller));
        this.#receive(caller);
        assert(caller.waiting.length < left, "resending answers the oldest call");
      }
      this.#commit(this.#send(caller));
    }
    await this.#restore(false);
    await this.#restore(true);
    for (const batch of this.#sent) this.#commit(batch);
    const ids = this.#callers
      .map(({ session }) => session)
      .filter(isClient)
      .map(({ disk }) => disk);
    this.#changeSessions({ type: "end", ids });
    assert.equal(this.#leader.machine.state.clients.bytes, 0, "ended sessions leave no state");
    this.#checkHistory();
  }

  #addCall(caller: Caller, { claimAge, variant, ...drawn }: DrawnOrder): void {
    const { user } = caller;
    const order = { ...drawn, id: this.#owners.push(caller) - 1, resultBytes: this.#resultBytes };
    const features: string[] = [];
    if (claimAge !== undefined) {
      const newest = this.#newestClaims.get(user) ?? 0;
      const name = newest - claimAge;
      this.#newestClaims.set(user, Math.max(newest, name));
      this.#claims.set(order.id, { name, variant, user });
      features.push(CLAIM_PREFIX + digestClaim(`${name}`, user, "append", variant));
    }
    caller.lastSerial += 1;
    const command = formatCalled("append", features, user);
    const call = { ...order, serial: caller.lastSerial, command, input: encodeOrder(order) };
    this.#ids.set(call, order.id);
    caller.waiting.push(call);
  }

  /** Sends the newest `count` calls of a node, or all waiting calls of a client. */
  #send({ session, waiting, lastSerial }: Caller, count = waiting.length): Batch {
    const from = isClient(session) ? 0 : waiting.length - count;
    const waitingFrom = waiting[0]?.serial ?? lastSerial + 1;
    const after = waiting[from - 1]?.serial ?? 0;
    const batch = { session, waitingFrom, after, calls: waiting.slice(from) };
    this.#sent.push(batch);
    return batch;
  }

  #receive({ session: id, waiting }: Caller): void {
    const { sessions, clients } = this.#leader.machine.state;
    const session = isClient(id) ? clients.get(id.disk) : sessions.get(id.disk);
    if (session?.id.boot !== id.boot) return;
    const { applied, results } = session;
    const rows = this.#leader.readRows();
    for (const call of waiting.filter(({ serial }) => serial <= applied)) {
      waiting.shift();
      const result = results.get(call.serial) ?? assert.fail("an awaited result is missing");
      if (result.type === "returned") {
        const { position } = Object(decodeValue(result.value));
        const { id = -1 } = rows[position] ?? {};
        const claim = this.#claims.get(call.id);
        assert.deepEqual(this.#claims.get(id) ?? id, claim ?? call.id, "a result names its row");
        if (id === call.id) assert.equal(call.ending, "return");
      } else {
        if (result.code === "TSO_OVERLOADED") reached.note("a user without room");
        this.#failed.add(call.id);
      }
    }
  }

  /** Restarts a node, or ends the session of a client and opens another. */
  #replace({ session, user }: Caller): Caller {
    if (user === undefined) {
      return createCaller({ ...session, boot: session.boot + 1, nonce: this.#rounds });
    }
    this.#changeSessions({ type: "end", ids: [session.disk] });
    return this.#openClient(user);
  }

  #openClient(user: string): Caller {
    const { clients } = this.#changeSessions({ type: "open", clusterId: "cluster", user });
    const { id } = clients?.opened[0] ?? assert.fail("no session was opened");
    assert.equal(this.#leader.machine.state.clients.get(id)?.user, user);
    return createCaller(toSessionId(id), user);
  }

  #changeSessions(input: SessionInput): Round {
    return this.#commitBuiltIn(SESSION_COMMAND, encodeSessionInput(input));
  }

  #commitBuiltIn(command: string, input: Uint8Array): Round {
    const serial = this.#rounds + 1;
    const calls = [{ serial, command, input }];
    const session = { disk: "c", boot: 1, nonce: 0 };
    return this.#commit({ session, waitingFrom: serial, after: 0, calls });
  }

  #commit(batch: Batch): Round {
    this.#apply();
    const round = this.#run([batch], { obstacle: "none", nth: 1 }, 1);
    this.#apply();
    return round;
  }

  #run(batches: readonly Batch[], obstacle: Obstacle, parts: number): Round {
    // The leader builds on no round that changes the catalog, as a growing feed does.
    if (this.#inFlight.some(({ round }) => round?.catalog !== undefined)) this.#apply();
    this.#rounds += 1;
    const timestamp = BigInt(1_000 * this.#rounds);
    const heldBytes = findHeld(this.#leader.machine.state.tables)?.bytes ?? 0;
    const { quota: check, ...limits } = createObstacle(obstacle, heldBytes);
    let isAssuming = true;
    let charge = 0;
    const quota = (growth: number) => {
      const error = isAssuming ? undefined : check?.(growth);
      if (error === undefined) charge += growth;
      return error;
    };
    const fork = this.#leader.createFork({ ...limits, quota, timestamp });
    const pending = this.#inFlight.flatMap(({ round }) => round ?? []);
    for (const round of pending) fork.assume(round);
    for (const round of pending) charge -= this.#charges.get(round) ?? 0;
    assert.equal(charge, 0, "the rounds in flight count towards the quota");
    isAssuming = false;
    if (!batches.every((batch) => fork.run(batch))) reached.note("a round that ends early");
    const round = fork.finish();
    this.#charges.set(round, charge);
    this.#checkResults(batches, round, pending, obstacle);
    if (round.batches.length === 0) return round;
    if (pending.length > 0) reached.note("overlapping rounds");
    const base = this.#leader.machine.state.revision + pending.length;
    for (const [index, entry] of toParts(roundCodec.encode(round), parts, base).entries()) {
      this.#inFlight.push({ entry, round: index === parts - 1 ? round : undefined });
    }
    return round;
  }

  /** A call fails only as its order or its claim says, or because of its round's obstacle. */
  #checkResults(
    batches: readonly Batch[],
    round: Round,
    pending: readonly Round[],
    { obstacle }: Obstacle,
  ): void {
    let refusals = 0;
    for (const { session, calls } of round.batches) {
      const sent = batches.flatMap((batch) => (batch.session === session ? batch.calls : []));
      for (const effects of calls) {
        const call = sent.find(({ serial }) => serial === effects.serial) ?? assert.fail();
        const id = this.#ids.get(call) ?? -1;
        const claim = this.#claims.get(id);
        const context = { round, pending, applied: this.#applied, obstacle };
        if (claim !== undefined && this.#model.check(claim, effects, context)) continue;
        const { result } = effects;
        if (result.type === "returned" || isOrdered(call, result)) continue;
        const isExplained = isCausedBy(obstacle, result, session);
        assert(isExplained, `a call has failed without a cause: ${result.code}: ${result.detail}`);
        refusals += 1;
      }
    }
    const isLasting = obstacle === "room" || obstacle === "feed";
    assert(isLasting || refusals <= 1, "one obstacle fails at most one call");
  }

  #apply(count = this.#inFlight.length): void {
    for (const { entry, round } of this.#inFlight.splice(0, count)) {
      const { revision } = this.#leader.machine.state;
      const before = this.#measureState();
      this.#leader.apply(entry);
      this.#snapshot.later.push(entry);
      const isApplied = round !== undefined && this.#leader.machine.state.revision > revision;
      if (isApplied) this.#applied.add(round);
      if (!isApplied || round.batches.some(({ session }) => session.disk === "c")) continue;
      const growth = this.#measureState() - before;
      assert.equal(growth, this.#charges.get(round), "the quota counts exactly what is stored");
    }
  }

  /** The sessions and the feed have separate limits. */
  #measureState(): number {
    const { state, oracle } = this.#leader.machine;
    const apart = state.clients.bytes + (state.catalog.feed?.retentionBytes ?? 0);
    return sizeOfState(state) - apart + SEQUENCE_BYTES * oracle.state.sequenceCount;
  }

  #capture() {
    const { sessions, staged } = this.#leader.machine.state;
    if (staged.length > 0) reached.note("a snapshot within a round");
    if ([...sessions.values()].some(({ applied, results }) => applied > 0 && results.size === 0)) {
      reached.note("a snapshot of an idle session");
    }
    const later: Uint8Array[] = [];
    return { view: this.#leader.envelope.capture(), live: this.#leader.describe(), later };
  }

  /** Encodes the previous capture only now, restores it on a new replica, and captures again. */
  async #restore(replacesLeader: boolean): Promise<void> {
    const { view, live, later } = this.#snapshot;
    const replica = new Journal();
    const sink = replica.envelope.stage();
    for (const chunk of chunksOf(view)) await sink.write(chunk);
    view.release();
    (await sink.finish()).install();
    assert.deepEqual(replica.describe(), live);
    for (const entry of later) replica.apply(entry);
    assert.deepEqual(replica.describe(), this.#leader.describe());
    if (replacesLeader) this.#leader = replica;
    this.#snapshot = this.#capture();
  }

  #checkHistory(): void {
    const rows = this.#leader.readRows();
    const lastOf = new Map<string, number>();
    for (const { id } of rows) {
      const { session, user: name = session.disk } = this.#owners[id] ?? assert.fail();
      assert(!this.#failed.has(id), `call ${id} has failed, but took effect`);
      assert(id > (lastOf.get(name) ?? -1), `call ${id} ran after a later call of ${name}`);
      lastOf.set(name, id);
    }
    if (this.#owners.some((each) => !this.#callers.includes(each))) {
      reached.note("a batch of a replaced session");
    }
    const feed = this.#feed;
    const changes = Array.from(readFeed(feed, findOldest(feed)), ({ item }) => {
      assert(item.type === "command");
      const [block] = item.numbers;
      return [item.timestamp, item.user, block && Number(block.start), block?.count ?? 0];
    });
    assert.deepEqual(
      changes,
      rows.map(({ id, timestamp, numbers }) => [
        timestamp,
        this.#owners[id]?.user,
        numbers[0],
        numbers.length,
      ]),
    );
  }
}

function createCaller(session: SessionId, user?: string): Caller {
  return { session, user, waiting: [], lastSerial: 0 };
}

function isOrdered({ input }: Call, { code, detail }: Failure): boolean {
  const { ending } = Object(decodeValue(input));
  const wanted = ending === "refuse" ? "TSO_COMMAND_REFUSED" : "TSO_COMMAND_FAILED";
  return ending !== "return" && code === wanted && detail.includes("as ordered");
}

function isCausedBy(obstacle: string, { code, detail }: Failure, session: SessionId): boolean {
  return (
    (obstacle === "room" && code === "TSO_OVERLOADED" && isClient(session)) ||
    (obstacle === "feed" && code === "TSO_OVERLOADED") ||
    (obstacle === "quota" && code === "TSO_LIMIT_REACHED") ||
    (obstacle === "stopped" && code === "TSO_COMMAND_FAILED" && detail.includes("too long"))
  );
}

function createObstacle({ obstacle, nth }: Obstacle, heldBytes: number): Partial<ForkParts> {
  let checks = 0;
  const failNth = () =>
    ++checks === nth ? new OracleError("TSO_LIMIT_REACHED", obstacle) : undefined;
  switch (obstacle) {
    case "none":
      return {};
    case "time":
      return { isLate: () => ++checks >= nth };
    case "quota":
      return { quota: failNth };
    case "feed": {
      const findBytes = () => heldBytes + 150 * (nth - 1);
      return { feedLimit: { findBytes, adviseIfNotRun: () => "" } };
    }
    case "room":
      return { clientRoom: 600 * nth };
    case "stopped":
      return { enter: () => failNth() && { error: "the command took too long" } };
  }
}

property(
  "a call or a claim runs once and in order whichever batches arrive, and a snapshot has the whole state",
  fc.property(
    fc.noBias(fc.array(step, { maxLength: 60, size: "max" })),
    fc.noBias(fc.nat(49)).map((each) => (each === 49 ? LARGE_BYTES : 0)),
    async (steps, resultBytes) => {
      const run = new Run(resultBytes);
      for (const each of steps) await run.take(each);
      await run.finish();
    },
  ),
  { runs: 200, quickRuns: QUICK_RUNS, afterRuns },
);
