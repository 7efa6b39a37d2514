/** Asserts that a run has reached the rare paths that the product marks. */
import { countMarks, MARKS, type Mark, marksCounted } from "../../../../src/paxos/core/marks.ts";

/** Each mark that is not listed below is reached by at least one case in 40. */
const CASES_BY_DEFAULT = 400;
const COMMON = 25;
const RARE = 15_000;

/** The number of cases after which a run must have reached each mark. */
const CASES: Partial<Record<Mark, number>> = {
  "adopt-foreign-suffix": COMMON,
  "deposed-by-prepare": COMMON,
  "proposal-held": COMMON,
  "read-at-follower": COMMON,
  "snapshot-install": COMMON,
  // Most of these need a fault that outlasts a timeout.
  "busy-nack": RARE,
  "disk-low-abdicate": RARE,
  "disk-low-drop": RARE,
  "disk-stall-abdicate": RARE,
  "held-up": RARE,
  "lane-stall-abdicate": RARE,
  "no-progress-abdicate": RARE,
  "snapshot-resume": RARE,
  "transfer-timeout": RARE,
  // The transport detects this (I2), and the cases run without a transport.
  "duplicate-process": Infinity,
  // The source's log must end exactly where the fetch begins. Facts that replace it extend further.
  "adopt-source-cut-short": Infinity,
};

export class Coverage {
  readonly #reached = new Set<Mark>();

  /** Runs a case and records its marks, unless another counter of marks is already active. */
  record(run: () => void): void {
    const marks = marksCounted() ? undefined : countMarks();
    try {
      run();
    } finally {
      marks?.stop();
    }
    for (const name of marks?.counts.keys() ?? []) this.#reached.add(name);
  }

  check(cases: number): void {
    const missed = (Object.keys(MARKS) as Mark[]).filter(
      (name) => cases >= (CASES[name] ?? CASES_BY_DEFAULT) && !this.#reached.has(name),
    );
    if (missed.length === 0) return;
    const lines = missed.map((name) => `  ${name}: ${MARKS[name]}`);
    throw new Error(`no case reached these marks:\n${lines.join("\n")}`);
  }
}
