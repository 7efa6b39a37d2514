/**
 * Measures how long runnable processes waited for a CPU, as reported by Linux. On a shared machine,
 * this is the part of a delay that the processes did not cause.
 */
import { readFileSync } from "node:fs";

const SAMPLE_MS = 20;

export class ProcessorWaits {
  readonly #pids: () => readonly number[];
  /** The total waiting time of each process, in ns. */
  readonly #known = new Map<number, number>();
  readonly #samples: { readonly at: bigint; readonly waitedNs: number }[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor(pids: () => readonly number[]) {
    this.#pids = pids;
    this.#timer = setInterval(() => this.#sample(), SAMPLE_MS).unref();
  }

  /** Returns the total waiting time of all processes in the interval, in ms. */
  between(from: bigint, to: bigint): number {
    return this.#samples
      .filter(({ at }) => at >= from && at <= to)
      .reduce((sum, { waitedNs }) => sum + waitedNs / 1e6, 0);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    let waitedNs = 0;
    for (const pid of this.#pids()) {
      const waited = waitedBy(pid);
      waitedNs += Math.max(0, waited - (this.#known.get(pid) ?? waited)); // An exit resets it.
      this.#known.set(pid, waited);
    }
    this.#samples.push({ at: process.hrtime.bigint(), waitedNs });
  }
}

/** Returns the waiting time of the main thread in ns, or 0 if the system does not report it. */
function waitedBy(pid: number): number {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, "utf8").split(" ")[1]);
  } catch {
    return 0; // The process has exited.
  }
}
