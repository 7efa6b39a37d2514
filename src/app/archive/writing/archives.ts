/** The archives of a node: the one of the option `archive`, and those of `node.archive`. */
import { messageOf } from "../../../lib/base/errors.ts";
import type { ArchiveReadings } from "../../../log-status.ts";
import { countOrigins, isAtOrigin } from "../../../machine/origins.ts";
import type { DefinedMachine } from "../../replica/defined-machine.ts";
import { describeHang } from "../files/queued-disk.ts";
import {
  ArchiveKeeper,
  type ArchiveStatus,
  type KeeperParts,
  type NodeArchiveOptions,
} from "./keeper.ts";
import { type ArchiveOptions, writeArchive } from "./writer.ts";

export interface ArchivesParts extends KeeperParts {
  readonly deadlineMs: number;
}

/** The longest time for which calls wait for the first base. */
const HOLD_MS = 2_000;
/** The retention of a feed that exists only for the archive. It covers a restart of this node. */
const RETENTION = { minBytes: 1_024, maxBytes: 16 * 1024 * 1024, share: 1 / 16 };

/** Returns the retention for each machine that declares no feed, in bytes. */
export function chooseRetention(maxStateBytes: number, machines: number): number {
  const bytes = Math.floor((RETENTION.share * maxStateBytes) / machines);
  return Math.max(RETENTION.minBytes, Math.min(RETENTION.maxBytes, bytes));
}

export class Archives {
  readonly #parts: ArchivesParts;
  readonly #keeper: ArchiveKeeper | undefined;
  readonly #running = new Set<Promise<void>>();
  readonly #finishing = new AbortController();
  /** Why `node.archive` has stopped, by machine, until it is called again. */
  readonly #failures = new Map<string, string>();
  /** The wait for the first base of the history that has this number of origins. */
  #hold: { readonly origins: number; readonly until: number; isOver: boolean } | undefined;
  #isHangLogged = false;

  constructor(options: NodeArchiveOptions | undefined, parts: ArchivesParts) {
    this.#parts = parts;
    this.#keeper = options && new ArchiveKeeper(options, parts);
    if (this.#keeper !== undefined) void this.#track(this.#keeper.done);
  }

  /** Whether nothing is being archived any more. */
  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /**
   * Whether calls should wait for the first base, so that even the first command can be undone.
   * They wait only in a history that has had no call yet, and only briefly.
   */
  get holdsCalls(): boolean {
    if (this.#keeper === undefined) return false;
    const { machines, timers, losses } = this.#parts;
    const origins = countOrigins(machines);
    if (this.#hold?.origins !== origins) {
      this.#hold = { origins, until: timers.now() + HOLD_MS, isOver: false };
    }
    const hold = this.#hold;
    if (hold.isOver || losses.isStopped) return false;
    const isNew =
      machines.every(({ state }) => state.sessions.size === 0) ||
      machines.some(({ state }) => isAtOrigin(state));
    hold.isOver = !isNew || !this.#keeper.isStarting || timers.now() >= hold.until;
    return !hold.isOver;
  }

  get problems(): readonly string[] {
    const problem = this.status()?.problem ?? describeHang(this.#parts.disk);
    return [problem ?? [], ...this.#failures.values()].flat();
  }

  status(): ArchiveStatus | undefined {
    return this.#keeper?.status();
  }

  /** Returns the status as the monitoring reports it. */
  readState(): ArchiveReadings | undefined {
    const status = this.status();
    if (status === undefined) return undefined;
    const ranges = status.ranges.map(({ from, through }) => ({
      fromMs: from.getTime(),
      throughMs: through.getTime(),
    }));
    return { ...status, ranges };
  }

  async archive(machine: DefinedMachine, { directory, signal }: ArchiveOptions): Promise<void> {
    const signals = [this.#finishing.signal, ...(signal === undefined ? [] : [signal])];
    const parts = { ...this.#parts, machine, signal: AbortSignal.any(signals) };
    this.#failures.delete(machine.name);
    try {
      await this.#track(writeArchive(directory, parts));
    } catch (error) {
      const problem = `node.archive has stopped for machine ${machine.name}: ${messageOf(error)}`;
      // A program may let all nodes compete for one directory, and a caller may have given up.
      const isExpected = Object(error).code === "TSO_LOCKED" || parts.signal.aborted;
      if (!isExpected) this.#failures.set(machine.name, problem);
      throw error;
    }
  }

  /** Logs a hung volume, which the waiting archiver cannot do. */
  runUpkeep(): void {
    const problem = describeHang(this.#parts.disk);
    if (problem !== undefined && !this.#isHangLogged) {
      this.#parts.logger.error({ event: "archive-hung" }, problem);
    }
    this.#isHangLogged = problem !== undefined;
  }

  /** Ends archiving once everything that this node has applied is durable. */
  finish(): void {
    this.#finishing.abort();
    this.#keeper?.finish();
  }

  stop(): void {
    this.#keeper?.stop();
  }

  #track(running: Promise<void>): Promise<void> {
    this.#running.add(running);
    return running.finally(() => this.#running.delete(running));
  }
}
