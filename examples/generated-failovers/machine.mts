/**
 * The machine under test, which grants locks with fencing tokens. Replace this file with a line
 * that exports your own machine under the same name:
 *
 *     export { ledger as machine } from "../src/ledger.ts";
 */
import { defineMachine, table } from "tsoracle/app";

interface Request {
  /** The idempotency key. */
  readonly id: string;
  readonly lock: string;
}

export const machine = defineMachine({
  state: {
    /** The token of each lock that is held. */
    locks: table<string, bigint>(),
    /** The result of each request, by its ID. */
    results: table<string, bigint>(),
  },
  commands: {
    /** Takes a free lock, and returns a token that is above all earlier ones. */
    acquire({ locks, results }, { id, lock }: Request, tx) {
      const known = results.get(id);
      if (known !== undefined) return known;
      if (locks.has(lock)) throw tx.refuse("the lock is held");
      const token = tx.nextNumber("tokens", { first: 1n });
      locks.set(lock, token);
      results.set(id, token);
      return token;
    },

    /** Releases a lock regardless of its holder, and returns the revoked token. */
    revoke({ locks, results }, { id, lock }: Request, tx) {
      const known = results.get(id);
      if (known !== undefined) return known;
      const token = locks.get(lock);
      if (token === undefined) throw tx.refuse("the lock is free");
      locks.delete(lock);
      results.set(id, token);
      return token;
    },
  },
});
