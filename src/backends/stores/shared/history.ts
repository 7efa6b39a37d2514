/**
 * Detects a store that went back in time. Every server remembers the newest commit that it has
 * seen. A store that lacks this commit would grant numbers again.
 */
import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import { type Head, hasLost, type Position } from "./head.ts";

export interface HistoryOptions {
  /** The name of the store in messages. */
  readonly store: string;
  /** The options that locate the store, for the `tsoracle recover` command in messages. */
  readonly flags: string;
  /** Durably leaves the mark that keeps all servers from leading until an operator clears it. */
  readonly block: (reason: string) => Promise<void>;
}

export class CommitHistory {
  readonly #options: HistoryOptions;
  #seen: Position | undefined;

  constructor(options: HistoryOptions) {
    this.#options = options;
  }

  /**
   * The newest commit seen so far. Read it before sending a request and pass it to `check`, because
   * responses to concurrent requests can arrive in any order.
   */
  get seen(): Position | undefined {
    return this.#seen;
  }

  /**
   * Checks the head in a response that is known to be current: one to a write, a linearizable read,
   * or a read on the primary.
   * @throws See `reportRollback`.
   */
  async check(found: Head | undefined, before: Position | undefined): Promise<void> {
    if (before !== undefined && hasLost(found, before)) {
      await this.reportRollback(`it has ${describe(found)}, but had ${describe(before)} earlier`);
    }
    if (found !== undefined && (this.#seen === undefined || isAfter(found, this.#seen))) {
      this.#seen = { reign: found.reign, commit: found.commit };
    }
  }

  /**
   * Blocks all servers, because the others may not have seen the lost commits.
   * @throws OracleError TSO_STORAGE, which stops this server, once the mark is stored. If it cannot
   * be stored, the error is not fatal: a restart would erase the only memory of the lost commits,
   * so the server keeps running without serving, and its next check tries again.
   */
  async reportRollback(evidence: string): Promise<never> {
    const { store, flags, block } = this.#options;
    const problem = `${store} was rolled back or changed by another program: ${evidence}`;
    await block(evidence).catch((error: unknown) => {
      throw new UnmarkedRollback(`${problem}. Cannot block the other servers: ${messageOf(error)}`);
    });
    throw new OracleError("TSO_STORAGE", `${problem}. ${adviseRecovery(flags)}`);
  }
}

/** A rollback for which the mark could not be stored yet. */
export class UnmarkedRollback extends Error {
  override readonly name = "UnmarkedRollback";
}

/** Tells the operator how to clear the mark. `flags` are the options that locate the store. */
export function adviseRecovery(flags: string): string {
  return `Numbers could be granted twice, so no server serves until you run: tsoracle recover ${flags}`;
}

function isAfter(a: Position, b: Position): boolean {
  return a.reign === b.reign ? a.commit > b.commit : a.reign > b.reign;
}

function describe(position: Position | undefined): string {
  return position === undefined
    ? "no state"
    : `commit ${position.commit} of epoch ${position.reign}`;
}
