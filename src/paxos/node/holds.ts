/**
 * Gives one caller at a time exclusive use of the log, so that no other proposal of this node comes
 * between its reading of the state and its own entries.
 */
import { Aborts } from "../../lib/base/aborts.ts";
import type { ProposalOutcome, ReplicatedLog } from "../../log.ts";

export interface HoldsContext {
  /** The maximum number of queued proposals. */
  readonly queuedMax: number;
  /** Proposes without regard to holds. */
  readonly propose: ReplicatedLog["propose"];
  /** Resolves once no proposal is in flight. */
  readonly settled: () => Promise<void> | undefined;
  readonly isLeading: () => boolean;
}

export class Holds {
  readonly #context: HoldsContext;
  readonly #aborts = new Aborts();
  /** Each function sends one queued proposal. They are in order of arrival. */
  readonly #queued = new Set<() => void>();
  /** The number of holds that are running or waiting. */
  #holds = 0;
  /** Resolves when the newest hold has ended. */
  #newest: Promise<unknown> = Promise.resolve();

  constructor(context: HoldsContext) {
    this.#context = context;
  }

  propose(
    command: Uint8Array,
    options: Parameters<ReplicatedLog["propose"]>[1],
  ): Promise<ProposalOutcome> {
    const { propose, isLeading, queuedMax } = this.#context;
    const signal = options?.signal;
    // A proposal that will be refused need not wait.
    if (this.#holds === 0 || signal?.aborted || !isLeading()) return propose(command, options);
    if (this.#queued.size >= queuedMax) {
      return Promise.resolve({ type: "not-applied", reason: "overloaded" });
    }
    const epoch = options?.epoch;
    return new Promise((resolve) => {
      const send = (): void => {
        this.#queued.delete(send);
        forget?.();
        resolve(propose(command, { epoch, signal }));
      };
      const forget = signal && this.#aborts.on(signal, send);
      this.#queued.add(send);
    });
  }

  hold<T>(work: () => Promise<T>): Promise<T> {
    this.#holds += 1;
    const result = this.#newest.then(async () => {
      try {
        await this.#context.settled();
        return await work();
      } finally {
        this.#holds -= 1;
        this.flush();
      }
    });
    this.#newest = result.then(ignore, ignore);
    return result;
  }

  /** Sends the queued proposals. Call it when the node stops leading, so that they are refused. */
  flush(): void {
    for (const send of this.#queued) send();
  }
}

const ignore = (): void => undefined;
