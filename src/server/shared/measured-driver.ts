/** A driver as the server uses it: it never rejects, and its work is measured. */
import { messageOf } from "../../base/errors.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { Measures } from "./measures.ts";
import type { Timers } from "./timers.ts";

export interface MeasuredDriver extends ConsensusDriver {
  /** For how long the oldest command that is under way has been, ms; 0 if there is none. */
  readonly oldestCommitMs: number;
}

/**
 * By contract a driver never rejects. This keeps a host's own driver that does from ending the
 * process with an unhandled rejection.
 */
export function measuredDriver(
  driver: ConsensusDriver,
  { commits, confirmations }: Pick<Measures, "commits" | "confirmations">,
  timers: Timers,
): MeasuredDriver {
  const underWay = new UnderWay();
  return {
    get oldestCommitMs() {
      const { oldest } = underWay;
      return oldest === undefined ? 0 : timers.now() - oldest.since;
    },
    leadership: (options) => driver.leadership(options),
    submit: (command) => {
      const since = timers.now();
      const submitted = driver.submit(command);
      const work = underWay.add(since);
      return submitted.then(
        (result) => {
          underWay.remove(work);
          if (result.type === "applied") commits.observe((timers.now() - since) / 1000);
          return result;
        },
        (error: unknown) => {
          underWay.remove(work);
          return { type: "unknown", reason: "storage", detail: messageOf(error) };
        },
      );
    },
    confirm: (epoch, options) => {
      const since = timers.now();
      return driver.confirm(epoch, options).then(
        (confirmed) => {
          if (confirmed) confirmations.observe((timers.now() - since) / 1000);
          return confirmed;
        },
        () => false,
      );
    },
    view: () => driver.view(),
    notReading: driver.notReading?.bind(driver),
    claims: driver.claims,
    hasRefusedClaim: driver.hasRefusedClaim?.bind(driver),
    disk: driver.disk?.bind(driver),
    storeStatus: driver.storeStatus?.bind(driver),
    close: () => driver.close(),
  };
}

interface Work {
  readonly since: number;
  older: Work | undefined;
  newer: Work | undefined;
}

/** The commands under way, in the order of their submission: a `Set` takes longer than all else. */
class UnderWay {
  oldest: Work | undefined;
  #newest: Work | undefined;

  add(since: number): Work {
    const work: Work = { since, older: this.#newest, newer: undefined };
    if (this.#newest === undefined) this.oldest = work;
    else this.#newest.newer = work;
    this.#newest = work;
    return work;
  }

  remove({ older, newer }: Work): void {
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
  }
}
