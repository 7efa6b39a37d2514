/**
 * A process of a simulated node, from startup to exit. Inputs that arrive while it is paused wait
 * until it resumes. Most ticks during a pause are lost, as with a real process's timers.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import type { StateMachine, Verdicts } from "../../log.ts";
import type { PaxosMessage } from "../../paxos/core/model/messages.ts";
import type { CoreOptions } from "../../paxos/core/model/options.ts";
import { KnownProcesses } from "../../paxos/transport/known-processes.ts";
import type { TurnInput } from "../../paxos/turn/actions.ts";
import { Turn } from "../../paxos/turn/turn.ts";
import type { SimulatedDisk } from "./disk.ts";
import type { ClusterObserver, ObservedProcess } from "./observed.ts";
import type { RestorableMachine } from "./snapshots.ts";
import { SimulatedSnapshots } from "./snapshots.ts";

/** Records the inputs of a process for the trace. */
export interface InputTracer {
  input(process: SimulatedProcess, input: TurnInput): void;
}

export interface ProcessStart {
  readonly node: NodeId;
  /** The node's index in `Cluster.nodes`. */
  readonly index: number;
  /** A new, empty machine. */
  readonly machine: RestorableMachine;
  readonly disk: SimulatedDisk;
  readonly nonce: number;
  readonly options: CoreOptions;
  readonly random: Prng;
  readonly tickUs: number;
  /** Called for each entry that the machine applies. */
  readonly observers: readonly ClusterObserver[];
  /**
   * `copied`: the disk is a copy of a running process's disk, so this start was counted there
   * already and does not raise the boot count.
   */
  readonly how: "started" | "copied";
  /** Whether the process runs on a disk other than its node's. */
  readonly impostor: boolean;
  readonly tracer?: InputTracer | undefined;
}

/** The maximum number of missed ticks that a process replays after a pause. */
const MISSED_TICKS_MAX = 2;

/** Identifies a process without keeping it in memory. */
export type ProcessName = Pick<SimulatedProcess, "node" | "index" | "storageId" | "boot">;

/** Identifies a process to the code that creates its machine, which runs before it exists. */
export type StartingProcess = Pick<SimulatedProcess, "index" | "boot">;

export class SimulatedProcess implements ObservedProcess {
  readonly node: NodeId;
  readonly index: number;
  readonly storageId: string;
  readonly boot: number;
  readonly nonce: number;
  readonly disk: SimulatedDisk;
  readonly turn: Turn;
  readonly machine: RestorableMachine;
  readonly snapshots: SimulatedSnapshots;
  readonly tickUs: number;
  readonly impostor: boolean;
  /** For each peer, the process that sent the most recent message. */
  readonly heard = new Map<NodeId, ProcessName>();
  readonly #knownProcesses = new KnownProcesses();
  readonly #tracer: InputTracer | undefined;
  #backlog: TurnInput[] = [];
  #missedTicks = 0;
  alive = true;
  paused = false;
  turnIsDue = false;
  /** The epoch with which it leads, once it has reported that to the application. */
  leadingEpoch: Epoch | undefined;

  constructor(start: ProcessStart) {
    const {
      node,
      index,
      machine,
      disk,
      nonce,
      options,
      random,
      tickUs,
      observers,
      how,
      impostor,
      tracer,
    } = start;
    const recovered = disk.recover(node, how);
    this.node = node;
    this.index = index;
    this.storageId = disk.storageId;
    this.boot = recovered.boot;
    this.nonce = nonce;
    this.disk = disk;
    this.tickUs = tickUs;
    this.impostor = impostor;
    this.#tracer = tracer;
    this.machine = machine;
    const { snapshot } = recovered;
    const bytes = snapshot && disk.snapshotBytes(snapshot.id);
    if (bytes !== undefined) machine.prepare(bytes).install();
    this.snapshots = new SimulatedSnapshots(disk, machine, createPrng(nonce), (at) =>
      this.turn.mayFinishSnapshot(at),
    );
    const observed: StateMachine = {
      apply: (command, at) => {
        for (const observer of observers) observer.applied(this, at.slot, command);
        return machine.apply(command, at);
      },
      capture: () => machine.capture(),
      stage: () => machine.stage(),
    };
    const verdicts = machine.recordVerdicts?.();
    if (verdicts !== undefined) {
      observed.recordVerdicts = () =>
        observeWitnesses(verdicts, (entry) => {
          for (const observer of observers) observer.witnessed?.(this, entry);
        });
    }
    this.turn = new Turn({
      recovered,
      options,
      random,
      machine: observed,
      listSnapshots: () => this.disk.snapshots,
    });
  }

  put(input: TurnInput): void {
    this.#tracer?.input(this, input);
    if (this.paused) this.#backlog.push(input);
    else this.turn.put(input);
  }

  /** @returns false if the message is refused because of the process that sent it (rule I2) */
  receive(from: SimulatedProcess, message: PaxosMessage): boolean {
    if (this.#knownProcesses.admit(from) !== "accepted") return false;
    this.#hear(from);
    this.put({
      type: "message",
      from: from.node,
      storageId: from.storageId,
      boot: from.boot,
      message,
    });
    return true;
  }

  #hear({ node, index, storageId, boot }: SimulatedProcess): void {
    if (this.heard.get(node)?.boot !== boot) this.heard.set(node, { node, index, storageId, boot });
  }

  tick(): void {
    if (this.paused) this.#missedTicks += 1;
    else this.turn.put(TICK);
  }

  /** @param wake resumes the application. Called before the node reads its inputs */
  resume(wake: () => void): void {
    this.paused = false;
    wake();
    for (let tick = 0; tick < Math.min(this.#missedTicks, MISSED_TICKS_MAX); tick++) {
      this.turn.put(TICK);
    }
    this.#missedTicks = 0;
    for (const input of this.#backlog) this.turn.put(input);
    this.#backlog = [];
  }

  /** Whether it accepts messages from `other` as messages of that node. */
  accepts(other: SimulatedProcess): boolean {
    return this.#knownProcesses.accepted(other)?.nonce === other.nonce;
  }
}

const TICK: TurnInput = { type: "tick" };

/** Makes `verdicts` report each witness that it creates. */
function observeWitnesses(verdicts: Verdicts, onWitness: (entry: Uint8Array) => void): Verdicts {
  const createWitness = verdicts.createWitness.bind(verdicts);
  verdicts.createWitness = (...parameters) => {
    const witness = createWitness(...parameters);
    onWitness(witness.entry);
    return witness;
  };
  return verdicts;
}
