/**
 * A database row that several processes share, as with SQL or etcd. Each process has a
 * `FencedStore` on it, none of them exclusive.
 */
import { EPOCH_ZERO, type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { Watched } from "../../../src/lib/base/watched.ts";
import type { FencedStore, ServedLeadership } from "../../../src/oracle/driver.ts";
import { type OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";

/**
 * Controls one call: it waits for the returned promise, and fails with what is thrown. `stored`: a
 * commit is stored before it fails.
 */
export type StoreFault = () =>
  | undefined
  | "stored"
  | "fenced"
  | Error
  | Promise<undefined | "stored" | "fenced" | Error>;

export interface Commit {
  readonly changes: readonly OracleChange[];
  readonly epoch: Epoch;
}

export class SharedRow {
  tables = new OracleTables();
  fence: Epoch = EPOCH_ZERO;
  /** Commits that were stored, in order. */
  readonly commits: Commit[] = [];

  #lastEpoch = 0n;

  /** Adds a process, which leads from now on. */
  process(): SharedProcess {
    return new SharedProcess(this);
  }

  /** An epoch above every earlier one, as an election gives it. */
  nextEpoch(): Epoch {
    if (this.#lastEpoch < this.fence) this.#lastEpoch = this.fence;
    this.#lastEpoch += 1n;
    return epoch(this.#lastEpoch);
  }
}

export class SharedProcess implements FencedStore {
  /** This process's calls, in the order in which they began. */
  readonly calls: string[] = [];
  /** Controls for the next commits, in order. */
  readonly faults: StoreFault[] = [];
  /** Controls for the next opens, in order. */
  readonly openFaults: StoreFault[] = [];
  /** What this process was told about the leader. */
  readonly watched: Watched<ServedLeadership>;
  closed = 0;
  readonly #row: SharedRow;
  #calling = false;

  constructor(row: SharedRow) {
    this.#row = row;
    this.watched = new Watched<ServedLeadership>({ role: "leader", epoch: row.nextEpoch() });
  }

  /** Tells this process that it leads, under an epoch above all earlier ones. */
  lead(leadership: Epoch = this.#row.nextEpoch()): Epoch {
    this.watched.set({ role: "leader", epoch: leadership });
    return leadership;
  }

  async open(leadership: Epoch): Promise<Iterable<OracleChange>> {
    this.calls.push(`open ${leadership}`);
    return this.#alone(async () => {
      const fault = await this.openFaults.shift()?.();
      if (fault instanceof Error) throw fault;
      if (leadership < this.#row.fence) {
        throw new OracleError(
          "TSO_FENCED",
          `epoch ${leadership} is below the fence ${this.#row.fence}`,
        );
      }
      this.#row.fence = leadership;
      return this.#row.tables.capture();
    });
  }

  async commit(
    changes: readonly OracleChange[],
    leadership: Epoch,
  ): Promise<"committed" | "fenced"> {
    this.calls.push(`commit ${changes.length}`);
    return this.#alone(async () => {
      const fault = await this.faults.shift()?.();
      if (fault instanceof Error) throw fault;
      if (fault === "fenced" || leadership !== this.#row.fence) return "fenced";
      for (const change of changes) this.#row.tables.change(change);
      this.#row.commits.push({ changes: [...changes], epoch: leadership });
      if (fault === "stored") throw new Error("the answer was lost");
      return "committed";
    });
  }

  leadership(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncIterable<ServedLeadership> {
    return this.watched.values(options.signal);
  }

  async close(): Promise<void> {
    this.closed += 1;
    this.watched.end();
  }

  /** Runs `call`, and checks that the driver never makes concurrent calls. */
  async #alone<T>(call: () => Promise<T>): Promise<T> {
    if (this.#calling) throw new OracleError("TSO_STORAGE", "two calls at a time");
    this.#calling = true;
    try {
      return await call();
    } finally {
      this.#calling = false;
    }
  }
}
