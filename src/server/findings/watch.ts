/** Samples a server, to notice members that make no progress and to log the findings that last. */
import type { Logger } from "../../lib/base/logger.ts";
import type { Histogram } from "../../lib/base/measures.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, isDegrading } from "./finding.ts";
import type { Observations } from "./list.ts";

interface Sample extends Pick<NodeFacts, "log" | "disk"> {
  readonly findings?: readonly Finding[] | undefined;
}

const EVERY_MS = 2_000;
/**
 * A decided entry is due on every member once this many samples have seen it. Counting samples
 * instead of time keeps a leader that was suspended from blaming its peers.
 */
const DUE_SAMPLES = 3;
/** A finding is logged once this many samples have had it, so a short election or restart is not. */
const LOGGED_SAMPLES = 6;

export class FindingWatch {
  readonly #logger: Logger;
  readonly #sources = new Set<() => readonly Finding[]>();
  /** `decidedThrough` of the last samples, oldest first. */
  readonly #decided: number[] = Array(DUE_SAMPLES).fill(0);
  /** The totals of the disk at the last sample, and the mean write of the last two busy intervals. */
  #flushes = { sum: 0, count: 0, lastMs: 0, previousMs: 0 };
  /** The findings of the last sample by code and node, and how many consecutive samples had each. */
  #lasting = new Map<string, { readonly finding: Finding; readonly samples: number }>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get observations(): Observations {
    return {
      dueThrough: this.#decided[0] ?? 0,
      flushMs: Math.min(this.#flushes.lastMs, this.#flushes.previousMs),
      added: [...this.#sources].flatMap((read) => read()),
    };
  }

  /** Adds findings to the list, until the returned function is called. */
  addSource(read: () => readonly Finding[]): () => void {
    this.#sources.add(read);
    return () => this.#sources.delete(read);
  }

  /** Samples until the returned function is called. */
  start(timers: ServerTimers, read: () => Sample): () => void {
    return timers.every(EVERY_MS, () => {
      let sample: Sample;
      try {
        sample = read();
      } catch {
        return; // The application's `logStatus` has thrown, which a status request reports.
      }
      this.#decided.shift();
      this.#decided.push(sample.log?.decidedThrough ?? 0);
      if (sample.disk !== undefined) this.#measureFlushes(sample.disk.flushes);
      this.#logChanges(sample.findings?.filter(isDegrading) ?? []);
    });
  }

  #measureFlushes({ sum, count }: Histogram): void {
    const before = this.#flushes;
    if (count === before.count) return;
    const lastMs = (1_000 * (sum - before.sum)) / (count - before.count);
    this.#flushes = { sum, count, lastMs, previousMs: before.lastMs };
  }

  #logChanges(findings: readonly Finding[]): void {
    const before = this.#lasting;
    this.#lasting = new Map();
    for (const finding of findings) {
      const { code, severity, problem, advice, node: member } = finding;
      const key = `${code} ${member}`;
      const samples = (before.get(key)?.samples ?? 0) + 1;
      this.#lasting.set(key, { finding, samples });
      if (samples === LOGGED_SAMPLES) {
        this.#logger.warn({ event: "finding", code, severity, member, advice }, problem);
      }
    }
    for (const [key, { finding, samples }] of before) {
      if (samples < LOGGED_SAMPLES || this.#lasting.has(key)) continue;
      const { code, problem, node: member } = finding;
      this.#logger.info({ event: "finding-resolved", code, member }, `resolved: ${problem}`);
    }
  }
}
