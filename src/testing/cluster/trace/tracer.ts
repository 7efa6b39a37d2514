/** Creates the events of a trace. It only reads, so a run is the same with a trace or without. */

import { isError } from "../../../lib/base/errors.ts";
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import { InvariantViolation } from "../../../lib/base/invariant.ts";
import { OPAQUE } from "../../../lib/base/opaque.ts";
import type { Image, PersistBatch } from "../../../paxos/core/model/image.ts";
import type { PaxosMessage } from "../../../paxos/core/model/messages.ts";
import type { Actions, TurnInput } from "../../../paxos/turn/actions.ts";
import { Violation } from "../observed.ts";
import type { SimulatedProcess } from "../process.ts";
import type {
  Arrival,
  MessageFate,
  TracedHappening,
  TracedImage,
  TracedInput,
  TracedRole,
  TracedState,
  TraceListener,
} from "./trace.ts";

/** Notes that have a dedicated event type, because they change the state of a process. */
const PROCESS_NOTES = ["start", "crash", "fenced", "pause", "resume"] as const;
/** Inputs that are traced directly. The others are ticks, or have dedicated event types. */
const INPUTS: readonly string[] = [
  "propose",
  "read",
  "confirm",
  "abandon",
  "connection-lost",
  "send-blocked",
  "lane-stalled",
  "disk-room",
  "campaign",
] satisfies TracedInput["type"][];

/** What the tracer remembers of a process. */
interface Seen {
  state: TracedState;
  /** The number of the write in flight, or 0. */
  write: number;
}

export class Tracer {
  readonly #trace: TraceListener;
  readonly #now: () => number;
  readonly #seen = new Map<SimulatedProcess, Seen>();
  /** The process that ran last on each node. */
  readonly #byNode = new Map<number, SimulatedProcess>();
  #events = 0;
  #messages = 0;
  #writes = 0;
  /** The process that is running a turn or completing a write. */
  #acting: SimulatedProcess | undefined;
  /** The actions of that turn, until all have been executed. */
  #actions: Actions | undefined;
  /** How many messages of `#actions` were sent. */
  #sent = 0;

  constructor(trace: TraceListener, now: () => number) {
    this.#trace = trace;
    this.#now = now;
  }

  /** A process has started, on its node or as an impostor. */
  started(process: SimulatedProcess): void {
    this.#seen.set(process, { state: stateOf(process, roleOf(process)), write: 0 });
    if (!process.impostor) this.#byNode.set(process.node, process);
  }

  /** @param index the node's index, or undefined if the note concerns all nodes */
  note(index: number | undefined, what: string, details: unknown): void {
    const change = PROCESS_NOTES.find((known) => known === what);
    const process = index === undefined ? undefined : this.#byNode.get(index + 1);
    const happening: TracedHappening =
      change === undefined ? { type: "note", what, details } : { type: change, details };
    if (process === undefined) {
      return this.#emit(
        happening,
        index === undefined ? undefined : ((index + 1) as NodeId),
        false,
        undefined,
      );
    }
    if (change === "crash" || change === "fenced") {
      this.#updateState(process, change === "crash" ? "down" : "fenced");
    }
    if (change === "pause") this.#updateState(process, "paused");
    if (change === "resume") this.#updateState(process, process.turn.replica.inspect().role);
    this.#emitAt(process, happening);
  }

  /** A note about an impostor. It does not change the state of the node with the same id. */
  noteImpostor(impostor: SimulatedProcess, what: string, details: unknown): void {
    this.#updateState(impostor, roleOf(impostor));
    this.#emitAt(impostor, { type: "note", what, details });
  }

  input(process: SimulatedProcess, input: TurnInput): void {
    if (isTraced(input)) this.#emitAt(process, { type: "input", input });
  }

  /** @returns the number of the message in the trace */
  sent(process: SimulatedProcess, to: NodeId, body: PaxosMessage, fate: MessageFate): number {
    this.#messages += 1;
    this.#sent += 1;
    this.#emitAt(process, { type: "sent", message: this.#messages, to, body, fate });
    return this.#messages;
  }

  /** @param to the process that received the message, or the index of a node that is down */
  received(
    to: SimulatedProcess | number,
    message: number,
    from: SimulatedProcess,
    body: PaxosMessage,
    arrival: Arrival,
  ): void {
    const happening: TracedHappening = {
      type: "received",
      message,
      from: from.node,
      body,
      arrival,
    };
    if (typeof to !== "number") return this.#emitAt(to, happening);
    const process = this.#byNode.get(to + 1);
    this.#emit(
      happening,
      (to + 1) as NodeId,
      false,
      process === undefined ? undefined : this.#seen.get(process)?.state,
    );
  }

  /**
   * Marks the start of a turn or of a write's completion, so that violations are attributed to it.
   */
  beginWork(process: SimulatedProcess): void {
    this.#acting = process;
  }

  /** Traces a turn. Its messages and its write are traced later, when they are executed. */
  turned(process: SimulatedProcess, actions: Actions): void {
    this.#actions = actions;
    this.#sent = 0;
    const before = this.#seen.get(process)?.state;
    const { state } = this.#updateState(process, roleOf(process));
    for (const event of actions.events) this.#emitAt(process, event);
    this.#advanced(
      process,
      "decided",
      before?.memory?.decidedThrough,
      state.memory?.decidedThrough,
    );
    this.#advanced(process, "applied", before?.appliedThrough, state.appliedThrough);
  }

  /** The turn is complete. Traces what it reports to the application. */
  carriedOut(process: SimulatedProcess, { leadership, settled, answered, fence }: Actions): void {
    this.endWork();
    if (leadership !== undefined) this.#emitAt(process, { type: "leadership", leadership });
    for (const each of settled) this.#emitAt(process, { type: "settled", settled: each });
    for (const each of answered) this.#emitAt(process, { type: "answered", answered: each });
    if (fence !== undefined) this.#emitAt(process, { type: "fence", reason: fence });
  }

  /** No process is running a turn or ending a write. */
  endWork(): void {
    this.#acting = undefined;
    this.#actions = undefined;
  }

  writeBegun(process: SimulatedProcess, batch: PersistBatch, endsAtUs: number | undefined): void {
    this.#writes += 1;
    const seen = this.#seen.get(process);
    if (seen !== undefined) seen.write = this.#writes;
    this.#emitAt(process, { type: "write-begun", write: this.#writes, batch, endsAtUs });
  }

  /** Call this before the observers are notified, because they may end the run. */
  writeEnded(process: SimulatedProcess, how: "done" | "failed" | "cut", durable: boolean): void {
    const seen = this.#seen.get(process);
    if (seen === undefined || seen.write === 0) return;
    const { write } = seen;
    seen.write = 0;
    this.#updateState(process, seen.state.role);
    this.#emitAt(process, { type: "write-ended", write, how, durable });
  }

  /** The run has failed with this error. */
  failed(error: unknown): void {
    const process = this.#acting;
    if (process !== undefined) this.#traceUnfinished(process);
    const { check, claim, details } = violationOf(error);
    const named = nodeIn(details);
    const at = named === undefined || named === process?.node ? process : this.#byNode.get(named);
    const happening: TracedHappening = { type: "violation", check, claim, details };
    if (at === undefined) this.#emit(happening, undefined, false, undefined);
    else this.#emitAt(at, happening);
  }

  /** Traces the actions that the failure prevented, because they usually show what went wrong. */
  #traceUnfinished(process: SimulatedProcess): void {
    const actions = this.#actions;
    if (actions === undefined) return;
    for (const { to, message } of actions.sends.slice(this.#sent)) {
      this.sent(process, to, message, { type: "ended" });
    }
    if (actions.write !== undefined && this.#seen.get(process)?.write === 0) {
      this.writeBegun(process, actions.write, undefined);
    }
    this.carriedOut(process, actions);
  }

  #advanced(
    process: SimulatedProcess,
    type: "decided" | "applied",
    before: Slot | undefined,
    through: Slot | undefined,
  ): void {
    if (before !== undefined && through !== undefined && through > before) {
      this.#emitAt(process, { type, after: before, through });
    }
  }

  /** Updates what is remembered of the state of a process. */
  #updateState(process: SimulatedProcess, role: TracedRole): Seen {
    const seen = this.#seen.get(process) ?? { state: stateOf(process, role), write: 0 };
    const state = stateOf(process, role);
    if (JSON.stringify(state) !== JSON.stringify(seen.state)) seen.state = state;
    this.#seen.set(process, seen);
    return seen;
  }

  #emitAt(process: SimulatedProcess, happening: TracedHappening): void {
    this.#emit(happening, process.node, process.impostor, this.#seen.get(process)?.state);
  }

  #emit(
    happening: TracedHappening,
    node: NodeId | undefined,
    impostor: boolean,
    state: TracedState | undefined,
  ): void {
    this.#events += 1;
    this.#trace({
      [OPAQUE]: "TraceEvent",
      number: this.#events,
      atUs: this.#now(),
      node,
      impostor,
      state,
      ...happening,
    });
  }
}

function isTraced(input: TurnInput): input is TracedInput {
  return INPUTS.includes(input.type);
}

function roleOf({ alive, paused, turn }: SimulatedProcess): TracedRole {
  if (!alive) return "down";
  return paused ? "paused" : turn.replica.inspect().role;
}

function stateOf({ turn, disk, boot }: SimulatedProcess, role: TracedRole): TracedState {
  const onDisk = imageOf(disk.image);
  if (role === "down" || role === "fenced") {
    return {
      role,
      boot,
      ballot: undefined,
      happy: false,
      match: undefined,
      memory: undefined,
      disk: onDisk,
      appliedThrough: undefined,
    };
  }
  const { ballot, happy, image } = turn.replica.inspect();
  const inside = turn.replica.state.role;
  const match = inside.type === "follower" && inside.synced ? inside.match : undefined;
  return {
    role,
    boot,
    ballot,
    happy,
    match,
    memory: imageOf(image),
    disk: onDisk,
    appliedThrough: turn.appliedThrough,
  };
}

function imageOf({ promised, accepted, last, decidedThrough }: Image): TracedImage {
  return { promised, accepted, last, decidedThrough };
}

function violationOf(error: unknown): {
  readonly check: string;
  readonly claim: string;
  readonly details: unknown;
} {
  if (error instanceof Violation) return error;
  if (error instanceof InvariantViolation) {
    return { check: error.name, claim: error.claim, details: error.details };
  }
  return isError(error)
    ? { check: error.name, claim: error.message, details: {} }
    : { check: "error", claim: String(error), details: {} };
}

function nodeIn(details: unknown): number | undefined {
  const node =
    typeof details === "object" && details !== null && "node" in details ? details.node : undefined;
  return typeof node === "number" ? node : undefined;
}
