import type { GroupOutcome } from "../blocks.ts";

/** The change that records the answer to a request in a session. */
export interface SessionAnswer {
  readonly type: "session-answer";
  readonly id: number;
  readonly serial: number;
  readonly outcome: GroupOutcome;
}

/**
 * The retained answers of one session, in an array sorted by serial. Typically one answer is
 * appended and one is removed from the front, a pattern that makes a small `Map` allocate a new
 * table each time.
 */
export class SessionAnswers {
  #list: SessionAnswer[] = [];

  get all(): readonly SessionAnswer[] {
    return this.#list;
  }

  get size(): number {
    return this.#list.length;
  }

  get(serial: number): GroupOutcome | undefined {
    const last = this.#countThrough(serial);
    const answer = last === 0 ? undefined : this.#list[last - 1];
    return answer?.serial === serial ? answer.outcome : undefined;
  }

  /** Counts the answers whose serial is greater than `after` and at most `through`. */
  countBetween(after: number, through: number): number {
    return Math.max(0, this.#countThrough(through) - this.#countThrough(after));
  }

  set(answer: SessionAnswer): void {
    const list = this.#list;
    const at = this.#countThrough(answer.serial);
    if (at > 0 && list[at - 1]?.serial === answer.serial) list[at - 1] = answer;
    else if (at === list.length) list.push(answer);
    else list.splice(at, 0, answer);
  }

  dropThrough(serial: number): void {
    const count = this.#countThrough(serial);
    if (count > 0) this.#list = this.#list.slice(count);
  }

  copy(): SessionAnswers {
    const copy = new SessionAnswers();
    copy.#list = this.#list.slice();
    return copy;
  }

  #countThrough(serial: number): number {
    let low = 0;
    for (let high = this.#list.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((this.#list[middle]?.serial ?? 0) <= serial) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
