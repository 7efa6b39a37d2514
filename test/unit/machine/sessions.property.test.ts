/**
 * The sessions of nodes and clients, without a log. Any batch that was ever sent can arrive again,
 * while rounds overlap, end early or are lost, and while snapshots are written and restored.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { decodeValue } from "../../../src/machine/encoding/values.ts";
import type { Batch, Call, SessionId } from "../../../src/machine/entries.ts";
import { formatCalled } from "../../../src/machine/features.ts";
import { findOldest, readFeed } from "../../../src/machine/feed.ts";
import type { ForkParts } from "../../../src/machine/fork.ts";
import { type Round, roundCodec } from "../../../src/machine/round.ts";
import {
  encodeSessionInput,
  SESSION_COMMAND,
  type SessionInput,
} from "../../../src/machine/sessions/client-draft.ts";
import { isClient, toSessionId } from "../../../src/machine/sessions/client-sessions.ts";
import { FEED_TABLE } from "../../../src/machine/tables/catalog.ts";
import { encodeOrder, Journal, type Order } from "../../support/app/journal.ts";
import { toParts } from "../../support/app-replica.ts";
import { kind } from "../../support/app-run.ts";
import { chunksOf } from "../../support/oracle/oracle-life.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const reached = new Reached();
const afterRuns = reached.require(60, [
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
});
const step = fc.oneof(
  kind(8, "call", { caller, orders: fc.array(order, { maxLength: 4 }), resends: fc.boolean() }),
  kind(8, "run", {
    /** The batches that arrive, counted backwards from the newest. */
    ages: fc.array(fc.oneof(fc.nat(2), fc.nat(30)), { minLength: 1, maxLength: 4 }),
    obstacle: fc.constantFrom("none", "none", "none", "time", "quota", "room", "stopped"),
    /** The command of the round that meets the obstacle. */
    nth: fc.integer({ min: 1, max: 3 }),
    parts: fc.constantFrom(1, 1, 3),
  }),
  kind(5, "apply", { entries: fc.integer({ min: 1, max: 5 }) }),
  kind(1, "lose", { entry: fc.nat(2) }),
  kind(4, "receive", { caller }),
  kind(1, "give up", { caller, call: fc.nat(2) }),
  kind(1, "replace", { caller }),
  kind(2, "snapshot", { replacesLeader: fc.boolean() }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;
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
  readonly #failed = new Set<number>();
  readonly #sent: Batch[] = [];
  readonly #callers: Caller[];
  /** The entries that are not applied yet. The last part of a round refers to that round. */
  readonly #inFlight: { readonly entry: Uint8Array; readonly round: Round | undefined }[] = [];
  #snapshot = this.#capture();
  #rounds = 0;

  constructor(resultBytes: number) {
    this.#resultBytes = resultBytes;
    this.#callers = [
      ...["a", "b"].map((disk) => createCaller({ disk, boot: 1, nonce: 7 })),
      ...["shop", "blog"].map((user) => this.#openClient(user)),
    ];
  }

  async take(step: Step): Promise<void> {
    const caller = this.#callers["caller" in step ? step.caller : 0] ?? assert.fail();
    switch (step.type) {
      case "call":
        for (const each of step.orders) this.#addCall(caller, each);
        return void this.#send(caller, step.resends ? undefined : step.orders.length);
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

  #addCall(caller: Caller, drawn: Pick<Order, "ending" | "counts">): void {
    const order = { ...drawn, id: this.#owners.push(caller) - 1, resultBytes: this.#resultBytes };
    const command = formatCalled("append", [], caller.user);
    caller.lastSerial += 1;
    caller.waiting.push({
      ...order,
      serial: caller.lastSerial,
      command,
      input: encodeOrder(order),
    });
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
        assert.equal(rows[position]?.id, call.id, "a result names the row of its call");
        assert.equal(call.ending, "return");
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
    const serial = this.#rounds + 1;
    const calls = [{ serial, command: SESSION_COMMAND, input: encodeSessionInput(input) }];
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
    this.#rounds += 1;
    const timestamp = BigInt(1_000 * this.#rounds);
    const fork = this.#leader.createFork({ ...createObstacle(obstacle), timestamp });
    const pending = this.#inFlight.flatMap(({ round }) => round ?? []);
    for (const round of pending) fork.assume(round);
    if (!batches.every((batch) => fork.run(batch))) reached.note("a round that ends early");
    const round = fork.finish();
    checkFailures(batches, round, obstacle);
    if (round.batches.length === 0) return round;
    if (pending.length > 0) reached.note("overlapping rounds");
    const base = this.#leader.machine.state.revision + pending.length;
    for (const [index, entry] of toParts(roundCodec.encode(round), parts, base).entries()) {
      this.#inFlight.push({ entry, round: index === parts - 1 ? round : undefined });
    }
    return round;
  }

  #apply(count = this.#inFlight.length): void {
    for (const { entry } of this.#inFlight.splice(0, count)) {
      this.#leader.apply(entry);
      this.#snapshot.later.push(entry);
    }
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
    const feed = this.#leader.machine.state.tables.get(FEED_TABLE) ?? assert.fail("no feed");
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

/** A call fails only as its order says, or because of the obstacle that its round has met. */
function checkFailures(batches: readonly Batch[], round: Round, { obstacle }: Obstacle): void {
  const unordered = round.batches.flatMap(({ session, calls }) => {
    const sent = batches.filter((batch) => batch.session === session).flatMap(({ calls }) => calls);
    return calls.flatMap(({ serial, result }) => {
      if (result.type === "returned") return [];
      const { input } = sent.find((call) => call.serial === serial) ?? assert.fail();
      const { ending } = Object(decodeValue(input));
      const code = ending === "refuse" ? "TSO_COMMAND_REFUSED" : "TSO_COMMAND_FAILED";
      const isOrdered =
        ending !== "return" && result.code === code && result.detail.includes("as ordered");
      return isOrdered ? [] : [{ session, ...result }];
    });
  });
  for (const { session, code, detail } of unordered) {
    const isExplained =
      (obstacle === "room" && code === "TSO_OVERLOADED" && isClient(session)) ||
      (obstacle === "quota" && code === "TSO_LIMIT_REACHED") ||
      (obstacle === "stopped" && code === "TSO_COMMAND_FAILED" && detail.includes("too long"));
    assert(isExplained, `a call has failed without a cause: ${code}: ${detail}`);
  }
  assert(obstacle === "room" || unordered.length <= 1, "one obstacle fails at most one call");
}

function createObstacle({ obstacle, nth }: Obstacle): Partial<ForkParts> {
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
    case "room":
      return { clientRoom: 600 * nth };
    case "stopped":
      return { enter: () => failNth() && { error: "the command took too long" } };
  }
}

property(
  "a call runs once and in order whichever batches arrive, and a snapshot has the whole state",
  fc.property(
    fc.noBias(fc.array(step, { maxLength: 60, size: "max" })),
    fc.noBias(fc.nat(14)).map((each) => (each === 14 ? LARGE_BYTES : 0)),
    async (steps, resultBytes) => {
      const run = new Run(resultBytes);
      for (const each of steps) await run.take(each);
      await run.finish();
    },
  ),
  { runs: 100, quickRuns: 60, afterRuns },
);
