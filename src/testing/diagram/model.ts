/**
 * Builds the data of a diagram from a trace: lanes, their events, and the messages, writes and
 * roles that span several events. The page embeds the data as JSON. Events refer to each other by
 * their index in `events`.
 */
import { unreachable } from "../../lib/base/invariant.ts";
import { formatBallot } from "../../paxos/core/model/ballot.ts";
import type { TracedEvent, TracedImage, TracedRole, TracedState } from "../cluster/trace/trace.ts";
import { traceWords } from "./trace-text.ts";

/** The processes of a node, or an impostor that uses its id: a second process on another disk. */
export interface Lane {
  readonly name: string;
  readonly node: number;
}

export interface DiagramEvent {
  /** Virtual time, in microseconds. */
  readonly at: number;
  /** Index in `lanes`; -1 for an event that concerns no single node. */
  readonly lane: number;
  readonly type: TracedEvent["type"];
  /** The group by which events are filtered: the type of a message, or a group of other events. */
  readonly kind: string;
  readonly what: string;
  /** Absent for an arrival if the event that sent the message has the details. */
  readonly details?: unknown;
  /** Index in `states` of the lane's state after this event. */
  readonly state?: number;
  /** Index in `messages`. */
  readonly message?: number;
  /** Index in `writes`. */
  readonly write?: number;
  /** For an arrival: "accepted", or why the message had no effect. */
  readonly arrival?: string;
  /** The last slot that was decided or applied. */
  readonly slot?: number;
}

/** `open` means that the message was in flight when the run ended. See also `MessageFate`. */
export type MessageEnd = "arrived" | "lost" | "cut" | "nowhere" | "ended" | "open";

export interface DiagramMessage {
  readonly type: string;
  readonly from: number;
  readonly to: number;
  /** Absent if the message was sent before the first recorded event. */
  sent?: number;
  /** The arrival events. There are two if the network duplicated the message. */
  readonly received: number[];
  end: MessageEnd;
}

export interface DiagramWrite {
  readonly lane: number;
  begun?: number;
  /** Absent if the run ended first. */
  ended?: number;
  how?: "done" | "failed" | "cut";
  durable?: boolean;
}

/**
 * The role of a lane from an event to the next span of this lane; `unknown` before the first
 * recorded one.
 */
export interface RoleSpan {
  readonly lane: number;
  /** -1 for the beginning of the diagram. */
  readonly from: number;
  readonly role: TracedRole | "unknown";
}

export interface DiagramData {
  readonly title: string;
  /** The number of the first recorded event. It is above 1 if earlier events were dropped. */
  readonly first: number;
  readonly lanes: readonly Lane[];
  /** The names of the fields of a state. */
  readonly fields: readonly string[];
  readonly states: readonly (readonly (string | number)[])[];
  readonly events: readonly DiagramEvent[];
  readonly messages: readonly DiagramMessage[];
  readonly writes: readonly DiagramWrite[];
  readonly spans: readonly RoleSpan[];
  readonly violation?: number;
}

export function diagramOf(events: readonly TracedEvent[], title: string): DiagramData {
  const builder = new DiagramBuilder(collectLanes(events), events[0]?.number === 1);
  for (const event of events) builder.add(event);
  const { lanes, states, drawn, messages, writes, spans, violation } = builder;
  const fields = FIELDS.map(([name]) => name);
  const data = {
    title,
    first: events[0]?.number ?? 1,
    lanes,
    fields,
    states,
    events: drawn,
    messages,
    writes,
    spans,
  };
  return violation === undefined ? data : { ...data, violation };
}

/** Lists the lanes ordered by node, with each node before its impostor. */
function collectLanes(events: readonly TracedEvent[]): readonly Lane[] {
  const lanes = new Map<string, Lane>();
  const add = (node: number, impostor: boolean): void => {
    const name = nameOf(node, impostor);
    if (!lanes.has(name)) lanes.set(name, { name, node });
  };
  for (const event of events) {
    if (event.node !== undefined) add(event.node, event.impostor);
    if (event.type === "sent" && event.fate.type !== "nowhere") add(event.to, false);
    if (event.type === "received") add(event.from, false);
  }
  return [...lanes.values()].toSorted((a, b) => a.node - b.node || a.name.length - b.name.length);
}

function nameOf(node: number, impostor: boolean): string {
  return `${node}${impostor ? "'" : ""}`;
}

class DiagramBuilder {
  readonly lanes: readonly Lane[];
  readonly states: (readonly (string | number)[])[] = [];
  readonly drawn: DiagramEvent[] = [];
  readonly messages: DiagramMessage[] = [];
  readonly writes: DiagramWrite[] = [];
  readonly spans: RoleSpan[];
  violation: number | undefined;
  readonly #stateAt = new Map<TracedState, number>();
  readonly #messageAt = new Map<number, number>();
  readonly #writeAt = new Map<number, number>();
  readonly #roles: (TracedRole | "unknown")[];

  constructor(lanes: readonly Lane[], isWhole: boolean) {
    this.lanes = lanes;
    this.#roles = lanes.map(() => (isWhole ? "down" : "unknown"));
    this.spans = this.#roles.map((role, lane) => ({ lane, from: -1, role }));
  }

  add(event: TracedEvent): void {
    const index = this.drawn.length;
    const lane = event.node === undefined ? -1 : this.#laneOf(event.node, event.impostor);
    const { what, details } = traceWords(event);
    if (event.state !== undefined) this.#addRole(lane, index, event.state.role);
    if (event.type === "violation") this.violation = index;
    const span = this.#addSpan(event, lane, index);
    const hasDetails =
      event.type === "received" && this.messages[span.message ?? -1]?.sent !== undefined;
    this.drawn.push({
      at: event.atUs,
      lane,
      type: event.type,
      kind: kindOf(event),
      what,
      ...(details === undefined || hasDetails ? {} : { details }),
      ...(event.state === undefined ? {} : { state: this.#stateOf(event.state) }),
      ...span,
    });
  }

  #laneOf(node: number, impostor: boolean): number {
    const name = nameOf(node, impostor);
    return this.lanes.findIndex((lane) => lane.name === name);
  }

  #addRole(lane: number, from: number, role: TracedRole): void {
    if (lane < 0 || this.#roles[lane] === role) return;
    this.#roles[lane] = role;
    this.spans.push({ lane, from, role });
  }

  #stateOf(state: TracedState): number {
    let at = this.#stateAt.get(state);
    if (at === undefined) {
      at = this.states.length;
      this.#stateAt.set(state, at);
      this.states.push(FIELDS.map(([, read]) => read(state)));
    }
    return at;
  }

  #addSpan(
    event: TracedEvent,
    lane: number,
    index: number,
  ): Pick<DiagramEvent, "message" | "write" | "arrival" | "slot"> {
    switch (event.type) {
      case "sent": {
        const { type } = event.fate;
        this.#messageAt.set(event.message, this.messages.length);
        const end = type === "arrives" ? "open" : type;
        this.messages.push({
          type: event.body.type,
          from: lane,
          to: this.#laneOf(event.to, false),
          sent: index,
          received: [],
          end,
        });
        return { message: this.messages.length - 1 };
      }
      case "received":
        return { message: this.#addArrival(event, lane, index), arrival: event.arrival };
      case "write-begun":
        this.#writeAt.set(event.write, this.writes.length);
        this.writes.push({ lane, begun: index });
        return { write: this.writes.length - 1 };
      case "write-ended":
        return { write: this.#endWrite(event, lane, index) };
      case "decided":
      case "applied":
        return { slot: event.through };
      default:
        return {};
    }
  }

  #addArrival(
    { message, from, body }: Extract<TracedEvent, { readonly type: "received" }>,
    lane: number,
    index: number,
  ): number {
    let at = this.#messageAt.get(message);
    if (at === undefined) {
      at = this.messages.length;
      this.#messageAt.set(message, at);
      this.messages.push({
        type: body.type,
        from: this.#laneOf(from, false),
        to: lane,
        received: [],
        end: "arrived",
      });
    }
    const known = this.messages[at];
    if (known !== undefined) {
      known.end = "arrived";
      known.received.push(index);
    }
    return at;
  }

  #endWrite(
    { write, how, durable }: Extract<TracedEvent, { readonly type: "write-ended" }>,
    lane: number,
    index: number,
  ): number {
    const at = this.#writeAt.get(write) ?? this.writes.length;
    const begun = this.writes[at] ?? { lane };
    this.writes[at] = { ...begun, ended: index, how, durable };
    return at;
  }
}

function kindOf(event: TracedEvent): string {
  switch (event.type) {
    case "sent":
    case "received":
      return event.body.type;
    case "input":
    case "settled":
    case "answered":
      return "clients";
    case "write-begun":
    case "write-ended":
      return "writes";
    case "role":
    case "leadership":
      return "roles";
    case "start":
    case "crash":
    case "fenced":
    case "fence":
    case "pause":
    case "resume":
    case "note":
      return "faults";
    case "decided":
    case "applied":
    case "dropped":
    case "violation":
      return event.type;
    default:
      return unreachable(event);
  }
}

type Read = (state: TracedState) => string | number;

const NONE = "-";

/** A field of the image in memory, and the same field as it is on the disk. */
function ofImages(
  name: string,
  read: (image: TracedImage) => string | number,
): readonly (readonly [string, Read])[] {
  return [
    [name, ({ memory }) => (memory === undefined ? NONE : read(memory))],
    [`${name} on disk`, ({ disk }) => read(disk)],
  ];
}

const FIELDS: readonly (readonly [name: string, read: Read])[] = [
  ["role", ({ role }) => role],
  ["boot", ({ boot }) => boot],
  ["ballot", ({ ballot }) => (ballot === undefined ? NONE : formatBallot(ballot))],
  ["happy", ({ happy }) => (happy ? "yes" : "no")],
  ...ofImages("promised", ({ promised }) => formatBallot(promised)),
  ...ofImages("accepted", ({ accepted }) => formatBallot(accepted)),
  ...ofImages("last", ({ last }) => last),
  ["match", ({ match }) => match ?? NONE],
  ...ofImages("decided", ({ decidedThrough }) => decidedThrough),
  ["applied", ({ appliedThrough }) => appliedThrough ?? NONE],
];
