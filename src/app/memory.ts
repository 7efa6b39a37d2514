/** Keeps the state of all machines within the memory of the smallest member. Sizes are in bytes. */

import { invalidOption, OracleError } from "../base/errors.ts";
import type { Logger } from "../base/logger.ts";
import { type Quota, SEQUENCE_BYTES } from "../machine/quota.ts";
import { sizeOfState } from "../machine/state.ts";
import type { StoredMachine } from "../machine/stored-machine.ts";
import { findHeapLimit, hasRoomOutsideHeap, isHeapExhausted } from "./heap.ts";
import { DefinedMachine } from "./machine.ts";
import type { Members } from "./members.ts";
import type { MemoryLimits } from "./messages.ts";

/** The size of an application's state and its limits, in bytes. */
export interface MemoryStatus {
  /** The estimated memory of all tables and sequences. */
  readonly stateBytes: number;
  /** The size from which the nodes warn, normally because a second copy would not fit. */
  readonly warningBytes: number;
  /**
   * The size above which commands cannot grow the state. It is the lowest of the members that have
   * reported in the last ten minutes.
   */
  readonly maxStateBytes: number;
}

const MIB = 1024 * 1024;
/** The heap that the library and the calls in flight need. */
const RESERVED_BYTES = 32 * MIB;
/** The share of the remaining heap that the state may fill. Garbage collection needs the rest. */
const STATE_SHARE = 0.75;
/** The share of a full state that can be replaced while a snapshot keeps the old rows. */
const REPLACED_SHARE = 0.05;
const WARNING_SHARE = 0.8;
const ADVICE =
  "Delete rows, or give every node more memory (--max-old-space-size and any container limit), and raise maxStateBytes if you have set it";

export class Memory {
  /** The limits of this process. */
  readonly own: MemoryLimits;
  readonly #machines: readonly StoredMachine[];
  readonly #logger: Logger;
  /** What sets this process's `maxStateBytes`. */
  readonly #source: string;
  /** The size of each state that is being restored, by the state that it will replace. */
  readonly #staged = new WeakMap<object, number>();
  #members: Pick<Members, "profiles"> | undefined;
  #isWarned = false;

  constructor(
    machines: readonly StoredMachine[],
    maxStateBytes: number | undefined,
    logger: Logger,
  ) {
    const { bytes: heap, source } = findHeapLimit();
    const fitting = Math.floor(STATE_SHARE * Math.max(heap - RESERVED_BYTES, heap / 4));
    const max = maxStateBytes ?? fitting;
    this.own = {
      maxStateBytes: max,
      warningBytes: Math.floor(Math.min(fitting / 2, WARNING_SHARE * max)),
    };
    const retained = machines
      .filter((each) => each instanceof DefinedMachine)
      .reduce((sum, each) => sum + (each.definition.feed?.retentionBytes ?? 0), 0);
    if (retained > max / 2)
      throw invalidOption(
        `feed.retentionBytes is ${retained} in total, but must be at most half of maxStateBytes, which is ${max}`,
      );
    this.#machines = machines;
    this.#logger = logger;
    this.#source = maxStateBytes === undefined ? source : "the option of startNode";
    const canMove = hasRoomOutsideHeap();
    for (const machine of machines) {
      machine.guardMemory({
        // Garbage alone can exceed a container's share, because V8 does not know that limit.
        isRestoreTooLarge: (staged) =>
          this.#stateBytes + this.#countStaged(machine, staged) > fitting && isHeapExhausted(heap),
        toRestoreError: (staged) =>
          this.#toRestoreError(this.#countStaged(machine, staged), heap, source),
        mustMoveSnapshot: (written) =>
          canMove && written > Math.max(fitting - this.#stateBytes, 0) + REPLACED_SHARE * fitting,
      });
    }
  }

  /** From now on, the limits that the members report apply too. */
  watchMembers(members: Pick<Members, "profiles">): void {
    this.#members = members;
  }

  status(): MemoryStatus {
    const all = [this.own, ...(this.#members?.profiles ?? [])];
    return {
      stateBytes: this.#stateBytes,
      warningBytes: Math.min(...all.map((each) => each.warningBytes)),
      maxStateBytes: Math.min(...all.map((each) => each.maxStateBytes)),
    };
  }

  get problem(): string | undefined {
    const { stateBytes, warningBytes, maxStateBytes } = this.status();
    if (stateBytes < warningBytes) return undefined;
    const risk =
      warningBytes < Math.floor(WARNING_SHARE * maxStateBytes)
        ? `Above ${formatMib(warningBytes)}, a member that falls behind may have no room for a snapshot. `
        : "";
    return `the state uses ${formatMib(stateBytes)} of memory, and commands cannot grow it beyond ${formatMib(maxStateBytes)}, ${this.#describeSource(maxStateBytes)}. ${risk}${ADVICE}`;
  }

  /** Returns the quota for one round. */
  createQuota(): Quota {
    let { stateBytes, maxStateBytes } = this.status();
    return (growth) => {
      if (growth > 0 && stateBytes + growth > maxStateBytes)
        return new OracleError(
          "TSO_LIMIT_REACHED",
          `it would grow the state to ${stateBytes + growth} bytes of memory, but maxStateBytes is ${maxStateBytes}, ${this.#describeSource(maxStateBytes)}. ${ADVICE}`,
        );
      stateBytes += growth;
      return undefined;
    };
  }

  runUpkeep(): void {
    const { problem } = this;
    if (problem !== undefined && !this.#isWarned)
      this.#logger.warn({ event: "state-large", ...this.status() }, problem);
    this.#isWarned = problem !== undefined;
  }

  get #stateBytes(): number {
    const sequences = SEQUENCE_BYTES * (this.#machines[0]?.oracle.state.sequenceCount ?? 0);
    return this.#machines.reduce((sum, { state }) => sum + sizeOfState(state), sequences);
  }

  /** Members report only their limits. Each names its own source in its `state-large` warning. */
  #describeSource(maxStateBytes: number): string {
    const isOwn = maxStateBytes === this.own.maxStateBytes;
    return `as set by ${isOwn ? this.#source : "another member, whose log names the source"}`;
  }

  /** Records what one machine has restored, and returns the sum of all machines. */
  #countStaged(machine: StoredMachine, bytes: number): number {
    this.#staged.set(machine.state, bytes);
    return this.#machines.reduce((sum, { state }) => sum + (this.#staged.get(state) ?? 0), 0);
  }

  #toRestoreError(staged: number, heap: number, source: string): OracleError {
    const needed = Math.max(
      (this.#stateBytes + staged) / STATE_SHARE + RESERVED_BYTES,
      heap + staged / 2,
    );
    return new OracleError(
      "TSO_LIMIT_REACHED",
      `a snapshot needs ${formatMib(staged)} of memory in addition to the ${formatMib(this.#stateBytes)} of the current state, but the heap is limited to ${formatMib(heap)} by ${source}. The data is intact: restart this node with --max-old-space-size=${Math.ceil(needed / MIB)} or more, and raise any container limit accordingly`,
    );
  }
}

function formatMib(bytes: number): string {
  return bytes < MIB ? `${bytes} bytes` : `${(bytes / MIB).toFixed(1)} MiB`;
}
