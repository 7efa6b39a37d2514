/**
 * Transfers of one amount among three accounts, so that balances recur, and their reverts. The
 * checks are a bookkeeper's: they know nothing about conflicts.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { type Deployment, PODS } from "./deployment.ts";
import { ACCOUNTS, type Account, AMOUNT, OPENING_BALANCE, type Transfer } from "./releases.ts";

/** With this padding, a revert needs one batch for each account. */
const LARGE_BYTES = 1_100;
const TOTAL = ACCOUNTS.length * OPENING_BALANCE;

type Outcome = "reverted" | "refused" | "unknown";

interface Booked extends Transfer {
  readonly cursor: string;
}

export async function revertTransfers(life: Deployment, pod: number): Promise<void> {
  const books = new Books(life, pod);
  await books.open();
  const booked: Booked[] = [];
  for (let step = 0; step < 8; step++) {
    if (step < 2 || life.prng.chance(0.4)) booked.push(await books.book());
    else await books.revertUnderFaults(life.pick(booked.slice(life.prng.pick([-1, -2]))));
  }
  const mistakes = [await books.book(), await books.book()];
  for (const mistake of [...mistakes.toReversed(), ...mistakes]) await books.revert(mistake);
  life.oldTransfers.push(life.pick(booked).cursor, (await books.book()).cursor);
}

class Books {
  readonly #life: Deployment;
  readonly #pod: number;
  readonly #bytes: number;
  readonly #reverted = new Set<Booked>();
  #balances: number[] = [];

  constructor(life: Deployment, pod: number) {
    this.#life = life;
    this.#pod = pod;
    this.#bytes = life.prng.pick([0, LARGE_BYTES]);
  }

  /** Reverts transfers from before other incidents, and takes over the balances. */
  async open(): Promise<void> {
    this.#balances = ACCOUNTS.map(() => OPENING_BALANCE);
    // A restore can end between two batches, because a large revert is not atomic (app.md,
    // "Revert").
    if (sum(await this.#readBalances()) !== TOTAL) await this.#correct();
    for (const cursor of this.#life.oldTransfers.slice(-2).reverse()) {
      await this.#node.revert("a", cursor).catch(toRefusal);
      assert.equal(sum(await this.#readBalances()), TOTAL, "an old revert keeps the total");
    }
    this.#balances = await this.#readBalances();
  }

  async book(): Promise<Booked> {
    const transfer = await this.#transfer();
    const { cursor = "" } = await this.#node.scan("a");
    return { ...transfer, cursor };
  }

  /** Reverts a transfer, which must succeed, and must take effect only the first time. */
  async revert(transfer: Booked): Promise<void> {
    await this.#node.revert("a", transfer.cursor);
    await this.#checkReverted(transfer);
  }

  /** Reverts alongside a transfer, another operator or a crash, and repeats that after a failure. */
  async revertUnderFaults(transfer: Booked): Promise<void> {
    const { cluster, prng } = this.#life;
    const fault = prng.pick(["none", "transfer", "operator", "abort", "abort", "crash"]);
    const aborted = new AbortController();
    const revertOn = (pod: number, signal?: AbortSignal) =>
      cluster
        .node(pod)
        .revert("a", transfer.cursor, { signal })
        .then(
          (): Outcome => "reverted",
          (error): Outcome => {
            if (isRefusal(error)) return "refused";
            // "A revert never overwrites a later write": a large revert can stop halfway.
            if (error instanceof OracleError || error === signal?.reason) return "unknown";
            throw error;
          },
        );
    await cluster.pass(500); // The revert then begins without waiting for the archive.
    const other = this.#life.pick(PODS);
    const { machine } = this.#node.parts.application.findMachine("a");
    // The abort falls exactly between two batches.
    const stopWatching = machine.watchFeed({
      beforeCommand: () => fault === "abort" && aborted.abort(),
      beforeShrinking: () => undefined,
    });
    const attempts = [revertOn(this.#pod, aborted.signal)];
    if (fault === "operator") attempts.push(revertOn(other));
    if (prng.chance(0.5)) await this.#waitForBatch(attempts);
    else await cluster.pass(prng.pick([0, 2, 10, 30, 90]));
    if (fault === "abort") await Promise.all(attempts);
    stopWatching();
    if (fault === "crash") {
      this.#life.crash(other);
      if (other === this.#pod) {
        attempts[0]?.catch(() => undefined); // The caller has died with its node.
        attempts[0] = Promise.resolve("unknown");
      }
      await this.#life.heal();
    }
    if (fault === "transfer" || prng.chance(0.5)) await this.#transfer();
    const outcomes = await Promise.all(attempts);
    if (outcomes.includes("reverted")) return this.#checkReverted(transfer);
    await this.#finish(transfer, outcomes.includes("unknown"));
  }

  get #node() {
    return this.#life.cluster.node(this.#pod);
  }

  async #waitForBatch(attempts: readonly Promise<unknown>[]): Promise<void> {
    const before = await this.#node.scan("a");
    const changes = this.#node.changes("a", { after: before.cursor });
    await Promise.race([changes.next().catch(() => undefined), ...attempts]);
    await changes.return?.();
  }

  /** Repeats a revert. Only an attempt with an unknown outcome may have left a part of its work. */
  async #finish(transfer: Booked, wasInterrupted: boolean): Promise<void> {
    const result = await this.#node.revert("a", transfer.cursor).catch(toRefusal);
    if (!(result instanceof OracleError)) return this.#checkReverted(transfer);
    const balances = await this.#readBalances();
    if (isDeepStrictEqual(balances, this.#balances)) return;
    assert(wasInterrupted && !this.#reverted.has(transfer), "a refused revert changes nothing");
    const undone = move(this.#balances, transfer.to, transfer.from);
    if (isDeepStrictEqual(balances, undone)) return this.#checkReverted(transfer);
    assert(
      balances.every((cents, at) => cents === this.#balances[at] || cents === undone[at]),
      "an interrupted revert restores each account at most once",
    );
    await this.#correct();
  }

  async #checkReverted(transfer: Booked): Promise<void> {
    if (!this.#reverted.has(transfer)) {
      this.#balances = move(this.#balances, transfer.to, transfer.from);
    }
    this.#reverted.add(transfer);
    const balances = await this.#readBalances();
    assert.equal(sum(balances), TOTAL, "a successful revert keeps the total");
    assert.deepEqual(balances, this.#balances, "a revert cancels its transfer exactly once");
  }

  async #transfer(): Promise<Transfer> {
    const from = this.#life.pick(ACCOUNTS);
    const to = this.#life.pick(ACCOUNTS.filter((each) => each !== from));
    const transfer = { from, to, bytes: this.#bytes };
    await Object(this.#life.client.machines).a.transfer(transfer);
    this.#balances = move(this.#balances, from, to);
    return transfer;
  }

  /** Sets the accounts to what the bookkeeper has calculated. */
  async #correct(): Promise<void> {
    const rows = (await this.#readAccounts()).map((expected, key) => ({
      table: "accounts",
      key,
      ...(expected === undefined ? { create: true } : { expected }),
      row: { cents: this.#balances[key], padding: "" },
    }));
    await this.#node.correct("a", rows as never, { reason: "half of a revert" });
  }

  #readAccounts(): Promise<(Account | undefined)[]> {
    return this.#node.read(({ a }) => ACCOUNTS.map((key) => Object(a).accounts.get(key)));
  }

  async #readBalances(): Promise<number[]> {
    return (await this.#readAccounts()).map((account) => account?.cents ?? OPENING_BALANCE);
  }
}

function move(balances: readonly number[], from: number, to: number): number[] {
  return balances.map((cents, at) => cents + AMOUNT * (Number(at === to) - Number(at === from)));
}

function isRefusal(error: unknown): error is OracleError {
  return error instanceof OracleError && error.code !== "TSO_OUTCOME_UNKNOWN";
}

function toRefusal(error: unknown): OracleError {
  if (isRefusal(error)) return error;
  throw error;
}

function sum(balances: readonly number[]): number {
  return balances.reduce((total, cents) => total + cents, 0);
}
