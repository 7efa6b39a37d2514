/** What can happen next in a simulated cluster. */
import type { FactsToServe } from "../../paxos/core/model/effects.ts";
import type { PaxosMessage } from "../../paxos/core/model/messages.ts";
import type { TurnInput } from "../../paxos/turn/actions.ts";
import type { Fault } from "./fault.ts";
import type { SimulatedProcess } from "./process.ts";
import type { SnapshotStep } from "./snapshots.ts";

/** An event of one process, or a message for the node at index `to`. */
export type NodeEvent =
  | { readonly type: "tick"; readonly process: SimulatedProcess }
  | { readonly type: "turn"; readonly process: SimulatedProcess }
  | {
      readonly type: "deliver";
      readonly to: number;
      readonly from: SimulatedProcess;
      readonly message: PaxosMessage;
      /** The number of the message in the trace. */
      readonly traced: number;
    }
  /** The write in flight ends. */
  | { readonly type: "written"; readonly process: SimulatedProcess }
  /** Decided entries that the process wants to apply were read from its disk. */
  | {
      readonly type: "load";
      readonly process: SimulatedProcess;
      readonly after: number;
      readonly through: number;
    }
  /** Decided entries that a peer has requested were read from the disk. */
  | { readonly type: "serve"; readonly process: SimulatedProcess; readonly facts: FactsToServe }
  | { readonly type: "input"; readonly process: SimulatedProcess; readonly input: TurnInput }
  | { readonly type: "snapshot"; readonly process: SimulatedProcess; readonly step: SnapshotStep };

export type ClusterEvent =
  | NodeEvent
  /** Code of the cluster's users runs. */
  | { readonly type: "call"; run(): void }
  /** A fault strikes. Undefined: the nemesis draws one at that time. */
  | { readonly type: "fault"; readonly fault: Fault | undefined }
  | { readonly type: "repair"; readonly repair: number };
