/** Validates and starts the reverts of a node, one at a time. */

import { type CallLimits, callLimits } from "../../client/limits.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { parseCursor } from "../../machine/feed.ts";
import { describeHang, type QueuedDisk } from "../archive/files/queued-disk.ts";
import { ConsumerPace } from "./consumer-pace.ts";
import {
  checkOptions,
  createArgumentError,
  type RepairableMachine,
  type RepairParts,
} from "./repair.ts";
import type { RevertOptions, RevertResult } from "./result.ts";
import { RevertRun } from "./run.ts";

export interface RevertsParts extends RepairParts {
  readonly archive: { readonly directory: string } | undefined;
  readonly archiveDisk: QueuedDisk;
}

const LIMITS: CallLimits = { deadlineMs: 600_000, signal: undefined };

export class Reverts {
  readonly #parts: RevertsParts;
  #isRunning = false;

  constructor(parts: RevertsParts) {
    this.#parts = parts;
  }

  /** See `AppNode.revert`. */
  async revert(
    hosted: RepairableMachine,
    given: string,
    options: RevertOptions = {},
    user?: string,
  ): Promise<RevertResult> {
    const { reads, timers, deadlineMs, archiveDisk: disk } = this.#parts;
    checkOptions("revert", options, ["dryRun", "skipConflicts", "acceptGaps"], ["archive"]);
    const limits = callLimits(options, LIMITS);
    const cursor = parseCursor(given);
    if (cursor === undefined) {
      throw createArgumentError("revert", "the cursor", given, "that of a change");
    }
    const root = options.archive ?? this.#parts.archive?.directory;
    if (typeof root !== "string" || root === "") {
      const expected = "a directory, unless startNode has the option archive";
      throw createArgumentError("revert", "archive", root, expected);
    }
    if (this.#isRunning) {
      throw new OracleError("TSO_OVERLOADED", "this node is already running a revert");
    }
    const hang = describeHang(disk);
    if (hang !== undefined) throw new OracleError("TSO_STORAGE", `cannot revert: ${hang}`);
    const consumers = new ConsumerPace(hosted.machine, this.#parts);
    const late = new AbortController();
    const stopTimer = timers.after(limits.deadlineMs, () =>
      late.abort(explainDelay(limits.deadlineMs, consumers.awaited)),
    );
    const signal = limits.signal ? AbortSignal.any([late.signal, limits.signal]) : late.signal;
    const source = { disk, root, timers, pace: reads.createPace(signal) };
    const request = { ...options, hosted, cursor, user, source, consumers };
    this.#isRunning = true;
    try {
      const run = await RevertRun.open({ ...request, limits: { deadlineMs, signal } }, this.#parts);
      return await run.finish();
    } finally {
      this.#isRunning = false;
      stopTimer();
      late.abort(); // This removes the listeners of `signal`.
    }
  }
}

function explainDelay(deadlineMs: number, consumer: string | undefined): OracleError {
  const cause =
    consumer === undefined ? "" : `, and was waiting for consumer ${consumer} to catch up`;
  return new OracleError("TSO_DEADLINE", `the revert took over ${deadlineMs} ms${cause}`);
}
