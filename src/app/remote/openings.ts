/**
 * The calls that open client sessions. The leader's queue can be longer than a request may wait, so
 * a call outlives its request, and the user's next request takes it over with its place in the queue.
 */
import { OracleError } from "../../lib/base/errors.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import { FairQueue } from "../process/fair-queue.ts";

/**
 * The time for which a call without a request is kept, in ms. It is far below the time after which
 * the leader ends an unused session.
 */
const KEPT_MS = 30_000;

export class Openings {
  readonly #timers: PeerTimers;
  /** The calls without a request. Each belongs to at most one request at a time. */
  readonly #unclaimed = new FairQueue<string, { readonly id: Promise<unknown> }>();

  constructor(timers: PeerTimers) {
    this.#timers = timers;
  }

  /**
   * Resolves with the ID of a session that no other request receives.
   * @param owner identifies the machine and the user
   * @param begin starts a new call
   * @throws OracleError TSO_DEADLINE after `waitMs`, or as the call
   */
  open(owner: string, waitMs: number, begin: () => Promise<unknown>): Promise<unknown> {
    const [oldest] = this.#unclaimed.itemsOf(owner);
    if (oldest !== undefined) this.#unclaimed.delete(owner, oldest);
    const id = oldest?.id ?? begin();
    return new Promise((resolve, reject) => {
      const stopTimer = this.#timers.after(waitMs, () => {
        this.#keep(owner, id);
        reject(new OracleError("TSO_DEADLINE", `no leader opened a session within ${waitMs} ms`));
      });
      id.finally(stopTimer).then(resolve, reject);
    });
  }

  #keep(owner: string, id: Promise<unknown>): void {
    const kept = { id };
    const forget = (): void => void this.#unclaimed.delete(owner, kept);
    this.#unclaimed.add(owner, kept);
    this.#timers.after(KEPT_MS, forget);
    id.catch(forget);
  }
}
