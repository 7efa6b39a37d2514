/** Stops loading machines before they exhaust the heap, which would abort the process. */
import { OracleError } from "../../lib/base/errors.ts";
import { sizeOfState } from "../../machine/state.ts";
import { StoredMachine } from "../../machine/stored-machine.ts";
import { SEQUENCE_BYTES } from "../../machine/tables/quota.ts";
import type { ReplayMachines } from "../../recovery/state/stopped-node.ts";
import { findHeapLimit, hasRoomOutsideHeap, isHeapExhausted } from "./heap.ts";

const MIB = 1024 * 1024;
/** The heap that the library and the calls in flight need. */
const RESERVED_BYTES = 32 * MIB;
/** The share of the remaining heap that the state may fill. Garbage collection needs the rest. */
const STATE_SHARE = 0.75;
/** The share of a full state that can be replaced while a snapshot keeps the old rows. */
const REPLACED_SHARE = 0.05;

const REMEDIES = {
  node: "restart this node with ",
  tool: "repeat this with NODE_OPTIONS=",
};

/** Guards the machines of one process together. Sizes are in bytes. */
export class HeapGuard {
  readonly heap = findHeapLimit();
  /** The largest state that the heap holds comfortably. */
  readonly fittingBytes = Math.floor(
    STATE_SHARE * Math.max(this.heap.bytes - RESERVED_BYTES, this.heap.bytes / 4),
  );
  readonly #remedy: string;
  readonly #machines: StoredMachine[] = [];
  /** The size of each state that is being restored, by the state that it will replace. */
  readonly #staged = new WeakMap<object, number>();

  constructor(user: keyof typeof REMEDIES) {
    this.#remedy = REMEDIES[user];
  }

  /** The estimated memory of all tables and sequences. */
  get stateBytes(): number {
    const sequences = SEQUENCE_BYTES * (this.#machines[0]?.oracle.state.sequenceCount ?? 0);
    return this.#machines.reduce((sum, { state }) => sum + sizeOfState(state), sequences);
  }

  /** The memory in which replaced rows can be kept, in addition to the state. */
  get spareBytes(): number {
    return Math.max(this.fittingBytes - this.stateBytes, 0) + REPLACED_SHARE * this.fittingBytes;
  }

  /** Guards a machine, so that restoring a snapshot that does not fit fails with TSO_LIMIT_REACHED.
   */
  add(machine: StoredMachine): void {
    this.#machines.push(machine);
    const canMove = hasRoomOutsideHeap();
    machine.guardMemory({
      isRestoreTooLarge: (staged) => this.#isFull(this.#countStaged(machine, staged)),
      toRestoreError: (staged) => this.#toRestoreError(this.#countStaged(machine, staged)),
      mustMoveSnapshot: (written) => canMove && written > this.spareBytes,
    });
  }

  /**
   * Checks the heap during a replay, whose final size is unknown.
   * @throws OracleError TSO_LIMIT_REACHED if the heap has no room for further changes
   */
  checkGrowth(): void {
    if (!this.#isFull(0)) return;
    const need = `the replayed state needs more than ${formatMib(this.stateBytes)} of memory`;
    throw this.#toError(need, 2 * this.heap.bytes);
  }

  /**
   * Whether the state is too large and the heap is nearly exhausted. Garbage alone can exceed a
   * container's share, because V8 does not know that limit.
   */
  #isFull(staged: number): boolean {
    return this.stateBytes + staged > this.fittingBytes && isHeapExhausted(this.heap.bytes);
  }

  /** Records what one machine has restored, and returns the sum of all machines. */
  #countStaged(machine: StoredMachine, bytes: number): number {
    this.#staged.set(machine.state, bytes);
    return this.#machines.reduce((sum, { state }) => sum + (this.#staged.get(state) ?? 0), 0);
  }

  #toRestoreError(staged: number): OracleError {
    const { stateBytes, heap } = this;
    return this.#toError(
      `a snapshot needs ${formatMib(staged)} of memory in addition to the ${formatMib(stateBytes)} of the current state`,
      Math.max((stateBytes + staged) / STATE_SHARE + RESERVED_BYTES, heap.bytes + staged / 2),
    );
  }

  #toError(need: string, advisedBytes: number): OracleError {
    return new OracleError(
      "TSO_LIMIT_REACHED",
      `${need}, but the heap is limited to ${formatMib(this.heap.bytes)} by ${this.heap.source}. The data is intact: ${this.#remedy}--max-old-space-size=${Math.ceil(advisedBytes / MIB)} or more, and raise any container limit accordingly`,
    );
  }
}

/** Guards the machines with which a command replays the log of a stopped node. */
export function guardReplay(instances: ReplayMachines): ReplayMachines {
  const guard = new HeapGuard("tool");
  for (const machine of Object.values(instances.machines)) {
    if (machine instanceof StoredMachine) guard.add(machine);
  }
  return { ...instances, checkMemory: () => guard.checkGrowth() };
}

export function formatMib(bytes: number): string {
  return bytes < MIB ? `${bytes} bytes` : `${(bytes / MIB).toFixed(1)} MiB`;
}
