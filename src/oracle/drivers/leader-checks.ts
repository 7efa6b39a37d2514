import type { Epoch } from "../../lib/base/epoch.ts";
import type { FencedStore } from "../driver.ts";

/** A leadership check that several callers share. The first result resolves it. */
interface Check extends PromiseWithResolvers<boolean> {
  readonly epoch: Epoch;
}

/**
 * Confirms leadership with the store, concurrently with commits. One check is in flight at a time,
 * and all callers that arrive during a check share the next one.
 */
export class LeaderChecks {
  readonly #confirm: NonNullable<FencedStore["confirm"]>;
  /** Confirms leadership with a commit, if the store cannot confirm it with a read. */
  readonly #byCommit: (epoch: Epoch) => Promise<boolean>;
  /** The check that new callers join, until it is sent or a commit begins. */
  #joinable: Check | undefined;
  /** The checks that have not been sent yet. */
  readonly #waiting = new Set<Check>();
  #running: Promise<void> | undefined;

  constructor(
    confirm: NonNullable<FencedStore["confirm"]>,
    byCommit: (epoch: Epoch) => Promise<boolean>,
  ) {
    this.#confirm = confirm;
    this.#byCommit = byCommit;
  }

  confirm(epoch: Epoch): Promise<boolean> {
    if (this.#joinable?.epoch !== epoch) {
      this.#settle(
        this.#filterWaiting((check) => check.epoch !== epoch),
        false,
      ); // their leadership has ended
      this.#joinable = { epoch, ...Promise.withResolvers<boolean>() };
      this.#waiting.add(this.#joinable);
    }
    this.#running ??= this.#runChecks();
    return this.#joinable.promise;
  }

  /**
   * Registers the start of a commit under `epoch`. Call the returned function when the commit
   * succeeds. The commit confirms only the checks that were requested before it began, because
   * another leader may have taken over since then.
   */
  beginCommit(epoch: Epoch): () => void {
    const earlier = this.#filterWaiting((check) => check.epoch === epoch);
    this.#joinable = undefined;
    return () => this.#settle(earlier, true);
  }

  async #runChecks(): Promise<void> {
    await undefined; // callers in the same event loop turn share one check
    while (this.#waiting.size > 0) {
      const sent = [...this.#waiting];
      this.#waiting.clear();
      this.#joinable = undefined;
      const epoch = sent[0]?.epoch as Epoch; // all waiting checks have the same epoch
      const leads = await this.#confirm(epoch).catch(() => false);
      if (leads !== undefined) this.#settle(sent, leads);
      else void this.#byCommit(epoch).then((proven) => this.#settle(sent, proven));
    }
    this.#running = undefined;
  }

  #filterWaiting(matches: (check: Check) => boolean): readonly Check[] {
    return this.#waiting.size === 0 ? [] : [...this.#waiting].filter(matches);
  }

  #settle(checks: readonly Check[], leads: boolean): void {
    for (const check of checks) {
      check.resolve(leads);
      this.#waiting.delete(check);
    }
  }
}
