/**
 * Each outcome that the etcd and PostgreSQL stores report is compared with the database, both
 * immediately and after delayed requests have arrived. A case chooses the fate of every request.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, vi } from "vitest";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";
import { OracleMachine, type Transaction } from "../../../../src/oracle/rules/machine.ts";
import type { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";
import {
  type Database,
  EtcdDatabase,
  type Leader,
  type Link,
  PostgresDatabase,
} from "../../../support/stores/chains.ts";
import {
  anyCommit,
  buildCommand,
  buildTakeOver,
  printState,
} from "../../../support/stores/stored-commands.ts";

beforeAll(() => {
  vi.useFakeTimers();
  vi.setTimerTickMode("nextTimerAsync");
});
afterAll(() => {
  vi.useRealTimers();
});

/** The time after which a request without an answer fails. */
const SILENCE_MS = 15_000;

const FATES = [
  "answered",
  "refused",
  "failed",
  "applied but failed",
  "applied but lost",
  "delayed with an error",
  "delayed in silence",
] as const;
/** The sender waits for these in vain, and sends another copy, but their answers can still come. */
const SLOW_FATES = ["delayed and then answered", "applied and answered late"] as const;

interface Fault {
  readonly fate: (typeof FATES | typeof SLOW_FATES)[number];
  /** What happens just before the request arrives. */
  readonly before:
    | "nothing"
    | "delayed requests arrive"
    | "the newest delayed request arrives"
    | "a rival is elected"
    | "a rival opens";
  /** Selects the error. */
  readonly pick: number;
  /** Whether all later requests of the same call have this fate too. */
  readonly lasts: boolean;
}

const anyFault: fc.Arbitrary<Fault> = fc.noBias(
  fc.record({
    fate: fc.constantFrom(...FATES),
    before: fc.oneof(
      { weight: 5, arbitrary: fc.constantFrom("nothing", "nothing", "delayed requests arrive") },
      fc.constantFrom("a rival is elected", "a rival opens"),
    ),
    pick: fc.nat(100),
    lasts: fc.nat(7).map((drawn) => drawn === 7),
  }),
);
const anyFaults = fc.array(anyFault, { maxLength: 4 });
const anyRound = fc.record({
  /** A commit without changes checks the fence, or is a heartbeat. */
  steps: fc.oneof(fc.constant([]), { weight: 5, arbitrary: anyCommit }),
  ofCommit: anyFaults,
  ofOpen: anyFaults,
});

const anyLateFault: fc.Arbitrary<Fault> = fc.record({
  fate: fc.constantFrom("answered", "answered", "refused", ...FATES, ...SLOW_FATES),
  before: fc.oneof(
    {
      weight: 12,
      arbitrary: fc.constantFrom(
        "nothing",
        "nothing",
        "delayed requests arrive",
        "the newest delayed request arrives",
      ),
    },
    fc.constantFrom("a rival is elected", "a rival opens"),
  ),
  pick: fc.nat(100),
  lasts: fc.nat(3).map((drawn) => drawn === 3),
});
const anyLateFaults = fc.array(anyLateFault, { maxLength: 3 });
/** A commit whose first copy is late, and the calls among which it can arrive. */
const anyLateRound = fc.record({
  steps: anyCommit,
  first: fc.record({
    fate: fc.constantFrom("delayed with an error", "delayed in silence", ...SLOW_FATES),
    before: fc.constant("nothing"),
    pick: fc.nat(100),
    lasts: fc.boolean(),
  }),
  ofCopies: anyLateFaults,
  ofHeartbeat: fc.option(anyLateFaults, { nil: undefined, freq: 2 }),
  ofOpen: anyLateFaults,
  ofSecondOpen: anyLateFaults,
  ofNext: anyLateFaults,
});

const GRANT: OracleCommand = { type: "sequence", groups: [[{ key: "a", count: 1 }]] };

describe.each([
  { name: "etcd", create: (): Database => new EtcdDatabase() },
  { name: "PostgreSQL", create: (): Database => new PostgresDatabase() },
])("$name", ({ create }) => {
  const reached = new Reached();
  property(
    "the database holds every commit that succeeded, and never one that was refused or fenced",
    fc.property(fc.array(anyRound, { maxLength: 12 }), async (rounds) => {
      const server = await Server.start(create());
      for (const { steps, ofCommit, ofOpen } of rounds) {
        const commands = [...steps].map((step) => buildCommand(step, server.state));
        const outcome = await server.commit(commands, ofCommit);
        reached.note(outcome);
        if (outcome === "unknown" || outcome === "fenced") await server.reopen(ofOpen);
      }
      await server.deliverDelayed();
      await server.reopen([]);
    }),
    {
      runs: 120,
      quickRuns: 120,
      afterRuns: reached.require(120, ["committed", "refused", "fenced", "unknown"]),
    },
  );

  const reachedLate = new Reached();
  property(
    "an abandoned request takes effect before the state is read again, or never",
    fc.property(
      fc.noBias(fc.array(anyLateRound, { minLength: 1, maxLength: 4 })),
      async (rounds) => {
        const server = await Server.start(create(), reachedLate);
        for (const {
          steps,
          first,
          ofCopies,
          ofHeartbeat,
          ofOpen,
          ofSecondOpen,
          ofNext,
        } of rounds) {
          const commit = async (commands: readonly OracleCommand[], faults: readonly Fault[]) => {
            const outcome = await server.commit(commands, faults);
            if (ofHeartbeat !== undefined) await server.sendHeartbeat(ofHeartbeat);
            if (outcome === "unknown" || outcome === "fenced") {
              await server.reopen(ofOpen, ofSecondOpen);
            }
          };
          await commit(
            [GRANT, ...[...steps].map((step) => buildCommand(step, server.state))],
            [first, ...ofCopies],
          );
          await commit([GRANT], ofNext);
        }
        await server.deliverDelayed();
        await server.reopen([]);
      },
    ),
    {
      runs: 80,
      quickRuns: 80,
      afterRuns: reachedLate.require(80, [
        "applied after it was abandoned",
        "overtaken by an open",
        "a late answer",
      ]),
    },
  );

  property(
    "a server that has lost a commit to a restore stops, and blocks all other servers",
    fc.property(
      fc.record({
        hasFailover: fc.boolean(),
        lost: fc.nat(2),
        hasRival: fc.boolean(),
        opens: fc.boolean(),
      }),
      async ({ hasFailover, lost, hasRival, opens }) => {
        const database = create();
        const server = await Server.start(database);
        const restore = database.copy();
        if (hasFailover) {
          await server.electRival();
          await server.reopen([]);
        }
        for (let commit = 0; commit <= lost; commit++) await server.commit([GRANT], []);
        restore();
        if (hasRival) await (await server.electRival()).open();
        await assert.rejects(opens ? server.reopen([]) : server.commit([GRANT], []), {
          code: "TSO_STORAGE",
        });
        assert.ok(await database.isBlocked());
      },
    ),
    { runs: 25, quickRuns: 25 },
  );

  property(
    "a state of several pages is read completely",
    fc.property(fc.integer({ min: 5_001, max: 5_100 }), async (length) => {
      const server = await Server.start(create());
      const groups = Array.from({ length }, (_, key) => [{ key: `${key}`, count: 1 }]);
      await server.commit([{ type: "sequence", groups }], []);
      assert.equal(server.state.sequenceCount, length);
      await server.reopen([]);
    }),
    { runs: 1 },
  );
});

property(
  "no server takes over PostgreSQL tables that have moved, except after a lossless failover",
  fc.property(
    fc.subarray(["cluster", "timeline", "database", "head", "items"] as const, { maxLength: 2 }),
    fc.boolean(),
    async (changed, isLossless) => {
      const database = new PostgresDatabase();
      database.losslessFailover = isLossless;
      const leader = await database.elect((apply) => apply());
      for (const part of changed) database.server.home[part] += 1;
      assert.equal(await leader.confirm?.(), changed.length === 0);
      const isSafe = changed.every((part) => part === "timeline" && isLossless);
      assert.equal(await database.isBlocked(), !isSafe);
      if (changed.join() === "items") await assert.rejects(leader.open(), { code: "TSO_STORAGE" });
    },
  ),
  { runs: 60, quickRuns: 60 },
);

/** Uses a chain as the store driver does, and keeps the state that the reported outcomes imply. */
class Server {
  readonly #machine = new OracleMachine();
  readonly state = this.#machine.state;
  readonly #database: Database;
  readonly #reached: Reached | undefined;
  #leader: Leader | undefined;
  #isDeposed = false;
  #unknown: Transaction | undefined;
  /** The database's state when the unknown outcome was reported. */
  #stateAtUnknown = "";
  #faults: Fault[] = [];
  readonly #delayed: (() => Promise<unknown>)[] = [];
  /** The newest request. Requests arrive in order, unless their fate delays them. */
  #arriving: Promise<unknown> = Promise.resolve();

  private constructor(database: Database, reached: Reached | undefined) {
    this.#reached = reached;
    this.#database = database;
  }

  static async start(database: Database, reached?: Reached): Promise<Server> {
    const server = new Server(database, reached);
    await server.reopen([]);
    return server;
  }

  async commit(commands: readonly OracleCommand[], faults: readonly Fault[]) {
    const leader = this.#leader ?? assert.fail("the server has started");
    const wasDeposed = this.#isDeposed || faults[0]?.before.startsWith("a rival") === true;
    const transaction = this.#machine.begin({ epoch: leader.epoch });
    for (const command of commands) transaction.apply(command);
    const outcome = await this.#call(faults, () => leader.commit(transaction.changes));
    // `FencedStore.commit` rejects if it is not certain that a write failed.
    if (outcome === undefined) {
      this.#unknown = transaction;
      this.#stateAtUnknown = printState(await this.#database.read());
      return "unknown";
    }
    if (outcome === "committed") transaction.commit();
    else transaction.abandon();
    assert.ok(outcome !== "committed" || !wasDeposed, "a deposed leader commits nothing");
    // No copy of a request takes effect after its outcome was reported.
    if (outcome !== "committed") await this.deliverDelayed();
    assert.equal(printState(await this.#database.read()), printState(this.state));
    return typeof outcome === "string" ? outcome : "refused";
  }

  async sendHeartbeat(faults: readonly Fault[]): Promise<void> {
    await this.#call(faults, async () => this.#leader?.sendHeartbeat?.());
  }

  /** Opens the state, and elects a new leader if the current one cannot. */
  async reopen(...attempts: (readonly Fault[])[]): Promise<void> {
    const leader = this.#leader;
    const wasDeposed = this.#isDeposed;
    let tables: OracleTables | undefined;
    for (const faults of [...attempts, []]) {
      tables ??= leader && (await this.#call(faults, () => leader.open()));
    }
    assert.ok(tables === undefined || !wasDeposed, "a deposed leader cannot open the state");
    let elected: Leader | undefined;
    if (tables === undefined) {
      elected = await this.#database.elect(this.#link);
      assert.ok(elected.epoch > (leader?.epoch ?? 0n), "epochs increase");
      this.#leader = elected;
      this.#isDeposed = false;
      tables = await elected.open();
    }
    const found = printState(tables);
    if (this.#unknown !== undefined) {
      if (found !== this.#stateAtUnknown) this.#reached?.note("applied after it was abandoned");
      else if (this.#delayed.length > 0) this.#reached?.note("overtaken by an open");
    }
    if (found === printState(this.state)) this.#unknown?.abandon();
    else this.#unknown?.commit();
    this.#unknown = undefined;
    assert.equal(found, printState(this.state));
    if (elected !== undefined) await this.commit(buildTakeOver(elected.epoch, this.state), []);
  }

  async electRival(): Promise<Leader> {
    const rival = await this.#database.elect((apply) => apply());
    this.#isDeposed = true;
    assert.ok(!(await this.#leader?.confirm?.()), "a deposed leader is not confirmed");
    return rival;
  }

  async deliverDelayed(): Promise<void> {
    for (const apply of this.#delayed.splice(0)) await apply();
  }

  /** Returns `undefined` if the call fails without stopping the server. */
  async #call<T>(faults: readonly Fault[], call: () => Promise<T>): Promise<T | undefined> {
    this.#faults = [...faults];
    try {
      return await call();
    } catch (error) {
      if (error instanceof OracleError && error.code !== "TSO_FENCED") throw error;
      return undefined;
    } finally {
      this.#faults = [];
      await this.#arriving;
    }
  }

  #answerLate<T>(arrive: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      setTimeout(() => reject(this.#database.errors.open[0]), SILENCE_MS);
      this.#delayed.push(async () => {
        resolve(await arrive());
        this.#reached?.note("a late answer");
      });
    });
  }

  readonly #link: Link = async (apply) => {
    const fault = this.#faults.shift();
    if (fault?.lasts) this.#faults = [{ ...fault, before: "nothing" }];
    const { fate = "answered", before = "nothing", pick = 0 } = fault ?? {};
    this.#arriving = this.#arriving.then(async () => {
      if (before === "delayed requests arrive") await this.deliverDelayed();
      if (before === "the newest delayed request arrives") await this.#delayed.pop()?.();
      if (before === "a rival is elected") await this.electRival();
      if (before === "a rival opens") await (await this.electRival()).open();
    });
    await this.#arriving;
    if (fate === "answered") return apply();
    if (fate === "delayed and then answered") return this.#answerLate(apply);
    if (fate === "applied and answered late") {
      const answer = await apply();
      return this.#answerLate(async () => answer);
    }
    if (fate.startsWith("applied")) await apply();
    if (fate.startsWith("delayed")) this.#delayed.push(apply);
    // A long outage needs fewer copies if each one takes a while.
    if (fault?.lasts) await new Promise((resolve) => setTimeout(resolve, 700));
    if (fate === "delayed in silence") {
      await new Promise((resolve) => setTimeout(resolve, SILENCE_MS));
    }
    const { refused, finished, open } = this.#database.errors;
    const uncertain = fate.endsWith("failed") ? finished : open;
    const errors = fate === "refused" ? refused : uncertain;
    throw errors[pick % errors.length];
  };
}
