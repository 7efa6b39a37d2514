/** Stores what a running node learns about recoveries (rule M10), one write at a time. */
import { invalidOption, messageOf, type OracleError } from "../../lib/base/errors.ts";
import { describeSuperseded } from "../storage/lineage.ts";
import type { ResolvedNodeOptions } from "./options.ts";

/** How long a conflict is reported after the last call of an old node, which redials sooner. */
const CONFLICT_MS = 30_000;

export class LineageKeeper {
  readonly #options: Pick<ResolvedNodeOptions, "storage" | "logger" | "timers">;
  #written: Promise<unknown> = Promise.resolve();
  #conflict: { readonly detail: string; readonly endsAt: number } | undefined;

  constructor(options: Pick<ResolvedNodeOptions, "storage" | "logger" | "timers">) {
    this.#options = options;
  }

  /** Resolves when all writes started so far have finished. */
  get written(): Promise<unknown> {
    return this.#written;
  }

  /** Describes the conflict with a replaced cluster that is still running, if there is one. */
  get conflict(): string | undefined {
    const { detail, endsAt = 0 } = this.#conflict ?? {};
    return this.#options.timers.now() < endsAt ? detail : undefined;
  }

  /** Keeps the first description, so that the status does not alternate between the old nodes. */
  noteConflict(detail: string): void {
    const endsAt = this.#options.timers.now() + CONFLICT_MS;
    this.#conflict = { detail: this.conflict ?? detail, endsAt };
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
        "cannot record a cluster recovery, so check this node's disk. If the node stops as superseded, keep it from restarting, because it could repeat numbers",
      );
      return undefined;
    });
    this.#written = written;
    return written;
  }
}
