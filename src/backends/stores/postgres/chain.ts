/**
 * The writes of one leadership, one at a time. Each is conditional on the token of the previous
 * one, so a write that succeeds also proves that the database has lost none of them. It therefore
 * vouches for a new home.
 */
import { randomUUID } from "node:crypto";
import { type Epoch, epoch } from "../../../lib/base/epoch.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Committed } from "../../../oracle/driver.ts";
import type { OracleChange, OracleTables } from "../../../oracle/rules/state.ts";
import { determineOutcome } from "../shared/head.ts";
import { Pace, sendCopies, unsettled } from "../shared/resend.ts";
import type { ItemWrite } from "../shared/writes.ts";
import { PostgresError } from "./connections.ts";
import type { StoreDatabase } from "./database.ts";
import { hasReplacedItems } from "./home.ts";
import { Items } from "./items.ts";
import type { HeadRow, Place } from "./statements.ts";

/** How long a write that was certainly not applied is retried after transient errors, in ms. */
const RETRY_MS = 1_000;

export class PostgresChain {
  readonly epoch: Epoch;
  readonly #database: StoreDatabase;
  readonly #pace = new Pace();
  #place: Place;
  /** The number of the most recent attempt. */
  #number: number;
  /** Present while the loaded state is known to equal the stored one. */
  #items: Items | undefined;
  /** Whether a write with an unknown outcome may still take effect, or may have done so. */
  #isInDoubt = false;
  #isEnded = false;
  #confirmedAt = performance.now();
  #writing: Promise<unknown> = Promise.resolve();

  constructor(database: StoreDatabase, place: Place) {
    this.epoch = epoch(place.head.reign);
    this.#database = database;
    this.#place = place;
    this.#number = place.head.commit;
  }

  /** Whether this server has resigned, or has learnt that it was replaced or blocked. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** The time since the last successful write, in ms. */
  get idleMs(): number {
    return performance.now() - this.#confirmedAt;
  }

  /** Changes the token, which rejects all writes in flight, and then reads the state. */
  async open(onProgress?: () => void): Promise<OracleTables> {
    const { head, token } = await this.#inTurn(async () => {
      this.#items = undefined;
      let outcome = await this.#write(this.#advance());
      if (outcome === "overtaken") outcome = await this.#write(this.#advance());
      if (outcome === "fenced" || this.#isEnded) {
        throw new OracleError("TSO_FENCED", `the leadership of epoch ${this.epoch} has ended`);
      }
      if (outcome !== "committed") {
        throw new Error(outcome === "overtaken" ? "a delayed write arrived" : outcome.notApplied);
      }
      this.#isInDoubt = false;
      return this.#place;
    });
    onProgress?.();
    const items = new Items();
    const pages = (await this.#database.statements()).readItems(token);
    const tables = await items.load(head, pages, { onProgress });
    this.#items = items;
    return tables;
  }

  /** Implements `FencedStore.commit`. Without changes, it is a heartbeat and keeps the token. */
  commit(changes: readonly OracleChange[]): Promise<Committed> {
    return this.#inTurn(async () => {
      if (changes.length === 0) {
        const outcome = await this.#write(this.#place);
        return outcome === "overtaken" ? "committed" : outcome;
      }
      const plan = this.#items?.plan(changes, this.#place.head);
      if (plan === undefined) throw new Error("the store must be reopened before a commit");
      const outcome = await this.#write(this.#advance(plan.inHead), plan.items);
      if (outcome === "overtaken") throw new Error("a delayed write arrived");
      if (outcome === "committed") plan.onCommitted();
      return outcome;
    });
  }

  /** Whether `row` proves that this epoch was still the latest. A former primary proves nothing. */
  isConfirmedBy({ head, blocked, currentHome }: HeadRow): boolean {
    const isHome = currentHome === this.#place.home;
    return head?.reign === this.epoch && blocked === undefined && isHome && !this.#isEnded;
  }

  /** Ends the leadership after the write in flight. If this fails, the heartbeats just stop. */
  resign(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#isEnded) return;
      this.#isEnded = true;
      await this.#database
        .statements()
        .then((statements) => statements.resign(this.#place, RETRY_MS))
        .catch(() => undefined);
    });
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#writing.then(work);
    this.#writing = result.catch(() => undefined);
    return result;
  }

  #advance(changes = this.#place.head.changes): Place {
    this.#number += 1;
    const { head, home } = this.#place;
    return { head: { ...head, commit: this.#number, changes }, token: randomUUID(), home };
  }

  /** @returns "overtaken" if a write with an unknown outcome took effect instead of this one. */
  async #write(next: Place, items: readonly ItemWrite[] = []): Promise<Committed | "overtaken"> {
    if (this.#isEnded) return "fenced";
    const isHeartbeat = next === this.#place;
    try {
      const row = await this.#send(next, items);
      if (row instanceof PostgresError) return { notApplied: row.message };
      return await this.#interpret(next, row);
    } catch (error) {
      if (!isHeartbeat) {
        this.#isInDoubt = true;
        this.#items = undefined;
      }
      throw error;
    }
  }

  /** Returns the row, or an error after which the write will never take effect. */
  async #send(
    next: Place,
    items: readonly ItemWrite[],
  ): Promise<HeadRow | undefined | PostgresError> {
    const database = this.#database;
    const { token } = this.#place;
    const began = performance.now();
    let failure: PostgresError | undefined;
    const copies = sendCopies<{ row: HeadRow | undefined }, PostgresError>(
      (timeoutMs) => ({
        reply: database
          .fetch((statements) => statements.commit(token, next, items, timeoutMs))
          .then(
            (row) => ({ row }),
            (error: unknown) => (error instanceof PostgresError ? error : Promise.reject(error)),
          ),
        failOver: () => database.failOver(),
      }),
      this.#pace,
    );
    for await (const reply of copies) {
      if (reply.type === "answer") return reply.answer.row;
      failure = reply.error;
      const mayRetry = failure.isTransient && performance.now() - began < RETRY_MS;
      if (failure.fate === "refused" && !reply.mayFollow && !mayRetry) return failure;
    }
    throw unsettled("PostgreSQL", failure);
  }

  async #interpret(sent: Place, row: HeadRow | undefined): Promise<Committed | "overtaken"> {
    const { history, names } = this.#database;
    if (row?.head === undefined) return history.reportRollback("it has no state");
    if (hasReplacedItems(sent.home, row.currentHome)) {
      return history.reportRollback(`the table ${names.items} was replaced`);
    }
    const isFenced = row.head.reign !== this.epoch || row.blocked !== undefined;
    const isSent = row.token === sent.token;
    if (!isFenced && (isSent || this.#isInDoubt)) {
      // The next write stores the new home. A delayed copy of an older write cannot know it.
      this.#place = { head: row.head, token: row.token, home: row.currentHome };
      this.#confirmedAt = performance.now();
      return isSent ? "committed" : "overtaken";
    }
    if (isFenced) {
      this.#isEnded = true;
      // Only a commit needs an exact outcome, and none is sent while in doubt.
      if (this.#isInDoubt || sent === this.#place) return "fenced";
      const outcome = determineOutcome(
        { before: this.#place.head, sent: sent.head },
        row.head,
        true,
      );
      if (outcome !== "foreign") return outcome;
    }
    return history.reportRollback(`${names.head} does not follow from this server's commits`);
  }
}
