/**
 * The stalled lanes of a simulated cluster. A stalled lane loses every message. Like the transport,
 * this class notices that only after something was sent, and then tells the sender (rule F7).
 */
import type { PaxosMessage } from "../../paxos/core/model/messages.ts";
import { type Lane, laneOf } from "../../paxos/transport/transport.ts";
import type { SimulatedProcess } from "./process.ts";

export interface StalledLanesContext {
  /** Runs `run` after this much virtual time. */
  at(afterUs: number, run: () => void): void;
  /** Tells a process whether its bulk lane to the node at index `to` is stalled. */
  report(process: SimulatedProcess, to: number, stalled: boolean): void;
  /** The time from the first lost message to the report. */
  readonly detectionUs: number;
}

interface Stall {
  readonly from: number;
  readonly to: number;
  readonly lane: Lane;
  /** The processes that have lost a message on the bulk lane. */
  readonly senders: Set<SimulatedProcess>;
}

export class StalledLanes {
  readonly #context: StalledLanesContext;
  readonly #stalls = new Set<Stall>();

  constructor(context: StalledLanesContext) {
    this.#context = context;
  }

  /**
   * Stalls a lane between the nodes at these indexes, unless it is stalled already.
   * @returns a function that ends the stall
   */
  stall(from: number, to: number, lane: Lane): () => void {
    const stall: Stall = { from, to, lane, senders: new Set() };
    if (this.#find(from, to, lane) === undefined) this.#stalls.add(stall);
    return () => this.#end(stall);
  }

  /** Ends the stalls between these nodes. */
  heal(nodes: readonly number[]): void {
    for (const stall of this.#stalls) {
      if (nodes.includes(stall.from) && nodes.includes(stall.to)) this.#end(stall);
    }
  }

  /** Whether a transfer lane to one of these nodes is stalled. */
  stallsTransfersTo(nodes: readonly number[]): boolean {
    return [...this.#stalls].some(({ to, lane }) => lane === "transfer" && nodes.includes(to));
  }

  /** Whether this message is lost because its lane is stalled. */
  swallows(sender: SimulatedProcess, to: number, message: PaxosMessage): boolean {
    if (this.#stalls.size === 0) return false;
    const stall = this.#find(sender.index, to, laneOf(message));
    if (stall === undefined) return false;
    if (stall.lane !== "bulk" || stall.senders.has(sender)) return true;
    stall.senders.add(sender);
    this.#context.at(this.#context.detectionUs, () => {
      if (this.#stalls.has(stall)) this.#context.report(sender, to, true);
    });
    return true;
  }

  #find(from: number, to: number, lane: Lane): Stall | undefined {
    for (const stall of this.#stalls) {
      if (stall.from === from && stall.to === to && stall.lane === lane) return stall;
    }
    return undefined;
  }

  #end(stall: Stall): void {
    if (!this.#stalls.delete(stall)) return;
    for (const sender of stall.senders) this.#context.report(sender, stall.to, false);
  }
}
