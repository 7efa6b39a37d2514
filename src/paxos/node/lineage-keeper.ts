/** Stores what a running node learns about recoveries (rule M10), one write at a time. */
import { invalidOption, messageOf, type OracleError } from "../../base/errors.ts";
import { describeSuperseded } from "../storage/lineage.ts";
import type { ResolvedNodeOptions } from "./options.ts";

export class LineageKeeper {
  readonly #options: Pick<ResolvedNodeOptions, "storage" | "logger">;
  #written: Promise<unknown> = Promise.resolve();

  constructor(options: Pick<ResolvedNodeOptions, "storage" | "logger">) {
    this.#options = options;
  }

  /** Resolves when all writes started so far have finished. */
  get written(): Promise<unknown> {
    return this.#written;
  }

  /**
   * Stores the predecessors. If the write fails, the node learns them from its peers again after a
   * restart.
   */
  store(clusterId: string, predecessors: readonly string[]): void {
    const { lineage } = this.#options.storage;
    void this.#write(() => lineage?.addPredecessors(clusterId, predecessors));
  }

  /** Writes the `SUPERSEDED` marker. @returns the error with which the node stops */
  async mark(reason: string): Promise<OracleError> {
    const path = await this.#write(() => this.#options.storage.lineage?.markSuperseded(reason));
    return invalidOption(describeSuperseded(reason, path));
  }

  #write<T>(write: () => Promise<T> | undefined): Promise<T | undefined> {
    const written = this.#written.then(write).catch((error: unknown) => {
      this.#options.logger.warn(
        { event: "lineage-not-stored", error: messageOf(error) },
        "cannot store information about a cluster recovery",
      );
      return undefined;
    });
    this.#written = written;
    return written;
  }
}
