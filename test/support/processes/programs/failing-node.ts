/**
 * Controls the failpoints of a process that was started with `fails: true`, by sending instructions
 * to `failing-node.js` and reading its reports.
 */
import type { FailpointName } from "../../../../src/lib/base/failpoint-sites.ts";
import { quotesInjectedFailure } from "../../../../src/testing/failpoints/arm.ts";
import {
  formatFailures,
  type ScheduledFailure,
} from "../../../../src/testing/failpoints/schedule.ts";
import { type Ended, logLines, type Running } from "../server-process.ts";

export interface ArmOrder {
  readonly type: "arm";
  /** The failures, in the format of `parseFailures`. */
  readonly failures: string;
  readonly seed: number;
  /** Delays arming until this site is reached. */
  readonly after?: FailpointName | undefined;
  /**
   * Makes the journal's first frame after arming begin a new segment, as if the last one were full.
   */
  readonly rolls?: boolean | undefined;
}

export type NodeOrder = ArmOrder | { readonly type: "release" | "disarm" };

export interface SiteCount {
  readonly reached: number;
  readonly happened: number;
}

/** One schedule of failures in one process. */
export class ArmedNode {
  readonly running: Running;
  readonly failure: ScheduledFailure;
  readonly #from: number;

  private constructor(running: Running, failure: ScheduledFailure, from: number) {
    this.running = running;
    this.failure = failure;
    this.#from = from;
  }

  /** Arms a failure in a running process, and waits for the confirmation. */
  static async arm(
    running: Running,
    failure: ScheduledFailure,
    options: Omit<ArmOrder, "type" | "failures">,
  ): Promise<ArmedNode> {
    const armed = new ArmedNode(running, failure, nextLine(running));
    await armed.order({ type: "arm", failures: formatFailures([failure]), ...options });
    return armed;
  }

  /** Returns the environment variables that arm a failure at startup. */
  static atStart(
    failure: ScheduledFailure,
    options: Omit<ArmOrder, "type" | "failures">,
  ): Readonly<Record<string, string>> {
    return {
      FAILPOINTS_AT_START: JSON.stringify({ failures: formatFailures([failure]), ...options }),
    };
  }

  static startedWith(running: Running, failure: ScheduledFailure): ArmedNode {
    return new ArmedNode(running, failure, 0);
  }

  /** Sends an instruction to the process, and waits until it has been executed or the process ends. */
  async order(order: NodeOrder): Promise<void> {
    const { running } = this;
    const from = nextLine(running);
    if (running.isOver || !running.child.connected) return;
    running.child.send(order, () => undefined); // Sending fails if the process has just died.
    await running.until(
      `it did: ${order.type}`,
      () =>
        running.isOver ||
        this.#lines(from).some(({ failpoints }) => failpoints === order.type) ||
        undefined,
    );
  }

  /** Whether the armed failpoint has fired. */
  get hasHappened(): boolean {
    return this.#lines().some(({ failpoints }) => failpoints === "happened");
  }

  /** Whether the process has exited, or has logged a fatal error. */
  get isEnding(): boolean {
    return this.running.isOver || this.#fatalError !== undefined;
  }

  /**
   * @throws Error unless the injected failure has ended the process, and not a bug that it revealed
   */
  checkEnd({ code, signal, stderr }: Ended): void {
    const isKilled = signal === "SIGKILL" && this.failure.action === "kill";
    // A process that fails during its start only prints the error.
    const hasFailed = code === 1 && quotesInjectedFailure(this.#fatalError ?? stderr);
    if (this.hasHappened && (isKilled || hasFailed)) return;
    throw new Error(`a node ended with ${signal ?? code}, which no failure explains:\n${stderr}`);
  }

  /**
   * How often the site was reached and the failure happened, according to the process's reports.
   */
  get count(): SiteCount {
    const lines = this.#lines();
    const counts = lines.flatMap(({ failpoints, counts }) =>
      failpoints === "counted" ? (counts as readonly SiteCount[]) : [],
    );
    const last = counts.at(-1);
    if (last !== undefined) return last;
    const happened = lines.filter(({ failpoints }) => failpoints === "happened");
    return { reached: Number(happened.at(-1)?.["reached"] ?? 0), happened: happened.length };
  }

  get #fatalError(): string | undefined {
    const line = this.#lines().find(
      ({ event }) => event === "node-failed" || event === "server-failed",
    );
    return line && String(line["error"]);
  }

  #lines(from = this.#from): ReturnType<typeof logLines> {
    return logLines(this.running.stderr.slice(from));
  }
}

function nextLine({ stderr }: Running): number {
  return stderr.lastIndexOf("\n") + 1;
}
