import type { Epoch } from "../../base/epoch.ts";
import { type Resolvers, withResolvers } from "../../base/resolvers.ts";
import type { FencedStore } from "../driver.ts";

/** A leadership check that several callers share. The first result resolves it. */
interface Proof extends Resolvers<boolean> {
  readonly epoch: Epoch;
}

/**
 * Confirms leadership with the store, concurrently with commits. One check is in flight at a time,
 * and all callers that arrive during a check share the next one.
 */
export class Proofs {
  readonly #confirm: NonNullable<FencedStore["confirm"]>;
  /** Confirms leadership with a commit, if the store cannot confirm it with a read. */
  readonly #byCommit: (epoch: Epoch) => Promise<boolean>;
  /** The check that new callers join, until it is sent or a commit begins. */
  #joinable: Proof | undefined;
  /** The checks that have not been sent yet. */
  readonly #waiting = new Set<Proof>();
  #asking: Promise<void> | undefined;

  constructor(
    confirm: NonNullable<FencedStore["confirm"]>,
    byCommit: (epoch: Epoch) => Promise<boolean>,
  ) {
    this.#confirm = confirm;
    this.#byCommit = byCommit;
  }

  ask(epoch: Epoch): Promise<boolean> {
    if (this.#joinable?.epoch !== epoch) {
      this.#settle(
        this.#of((proof) => proof.epoch !== epoch),
        false,
      ); // their leadership has ended
      this.#joinable = { epoch, ...withResolvers<boolean>() };
      this.#waiting.add(this.#joinable);
    }
    this.#asking ??= this.#askAll();
    return this.#joinable.promise;
  }

  /**
   * Registers the start of a commit under `epoch`. Call the returned function when the commit
   * succeeds. The commit confirms only the checks that were requested before it began, because
   * another leader may have taken over since then.
   */
  beside(epoch: Epoch): () => void {
    const earlier = this.#of((proof) => proof.epoch === epoch);
    this.#joinable = undefined;
    return () => this.#settle(earlier, true);
  }

  async #askAll(): Promise<void> {
    await undefined; // callers in the same event loop turn share one check
    while (this.#waiting.size > 0) {
      const asked = [...this.#waiting];
      this.#waiting.clear();
      this.#joinable = undefined;
      const epoch = asked[0]?.epoch as Epoch; // all waiting checks have the same epoch
      const leads = await this.#confirm(epoch).catch(() => false);
      if (leads !== undefined) this.#settle(asked, leads);
      else void this.#byCommit(epoch).then((proven) => this.#settle(asked, proven));
    }
    this.#asking = undefined;
  }

  #of(isMeant: (proof: Proof) => boolean): readonly Proof[] {
    return this.#waiting.size === 0 ? [] : [...this.#waiting].filter(isMeant);
  }

  #settle(proofs: readonly Proof[], leads: boolean): void {
    for (const proof of proofs) {
      proof.resolve(leads);
      this.#waiting.delete(proof);
    }
  }
}
