/**
 * Binds each session to a user. IDs are consecutive, and a stored answer does not name its keys, so
 * another user could otherwise read a session's answers, or plant answers in it.
 *
 * The stored format has no room for an owner. A leader therefore knows only the owners of sessions
 * that it opened, and binds any other session to the first user who presents it.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { OracleView } from "../../oracle/driver.ts";
import type { Answer } from "../shared/answer.ts";
import type { User } from "./user.ts";

interface Views {
  readonly view: OracleView;
  /** Returns a view that includes every change completed before the call. */
  readView(): Promise<Answer<{ readonly view: OracleView; readonly epoch: Epoch }>>;
}

/** The owners of ended sessions are dropped once they outnumber the others by this many. */
const ENDED_MAX = 1_000;

export class SessionOwners {
  readonly #views: Views;
  readonly #owners = new Map<number, string>();
  readonly #opening = new Set<Promise<unknown>>();

  constructor(views: Views) {
    this.#views = views;
  }

  isOwner(user: User, id: number): boolean {
    return this.#owners.get(id) === user.name;
  }

  /** Binds the session that `opening` yields to `user`. */
  async bindNew<T extends { readonly id: number }>(
    user: User,
    opening: Promise<Answer<T>>,
  ): Promise<Answer<T>> {
    const bound = opening.then((answer) => {
      if (answer.ok) this.#bind(user, answer.value.id);
      return answer;
    });
    this.#opening.add(bound);
    try {
      return await bound;
    } finally {
      this.#opening.delete(bound);
    }
  }

  /**
   * Binds those of `ids` that exist and have no owner to `user`. It fails unless this node leads,
   * so that only a current leader reports a session as unknown.
   */
  async adopt(user: User, ids: readonly number[]): Promise<Answer<{ readonly epoch: Epoch }>> {
    const read = await this.#views.readView();
    if (!read.ok) return read;
    const existing = ids.filter((id) => read.value.view.claims?.session(id) !== undefined);
    // A new session appears in the view before its opener is recorded.
    await Promise.allSettled(this.#opening);
    for (const id of existing) if (!this.#owners.has(id)) this.#bind(user, id);
    return read;
  }

  #bind({ name }: User, id: number): void {
    const { claims } = this.#views.view;
    if (this.#owners.size > 2 * (claims?.sessionCount ?? 0) + ENDED_MAX) {
      for (const known of this.#owners.keys()) {
        if (claims?.session(known) === undefined) this.#owners.delete(known);
      }
    }
    this.#owners.set(id, name);
  }
}
