/**
 * Describes an event of a trace in words, for the lines of a replay and for
 * diagrams.
 */

import { types } from "node:util";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import { formatBallot } from "../../paxos/core/model/ballot.ts";
import type { TracedEvent } from "../cluster/trace/trace.ts";

export interface TraceWords {
  readonly what: string;
  /**
   * Compact details that can be serialized as JSON. A ballot is `round.prio.node`, an entry is
   * `slot@ballot`, and a byte array is reduced to its length.
   */
  readonly details?: unknown;
}

export function traceWords(event: TracedEvent): TraceWords {
  const [what, details] = describeEvent(event);
  return details === undefined ? { what } : { what, details: abbreviate(details) };
}

function describeEvent(event: TracedEvent): readonly [what: string, details?: unknown] {
  switch (event.type) {
    case "start":
    case "crash":
    case "fenced":
    case "pause":
    case "resume":
      return [event.type, event.details];
    case "note":
      return [event.what, event.details];
    case "input":
      return [`input: ${event.input.type}`, event.input];
    case "sent":
      return [`${event.body.type} to ${event.to}${FATES[event.fate.type]}`, event.body];
    case "received":
      return [`${event.body.type} from ${event.from}${ARRIVALS[event.arrival]}`, event.body];
    case "role":
      return [`${event.role}: ${event.reason}`, { ballot: event.ballot }];
    case "dropped":
      return [`dropped ${event.message} from ${event.from}: ${event.reason}`];
    case "write-begun":
      return [
        event.endsAtUs === undefined ? "write not begun" : "write begun",
        { ops: event.batch.ops, ...event.batch.image },
      ];
    case "write-ended":
      if (event.how === "done") return [`write ${WRITE_ENDS.done}`];
      return [`write ${WRITE_ENDS[event.how]}, ${event.durable ? "on" : "not on"} the disk`];
    case "decided":
    case "applied":
      return [
        `${event.type} through ${event.through}`,
        event.through === event.after + 1 ? undefined : { after: event.after },
      ];
    case "leadership":
      return ["leadership", event.leadership];
    case "settled":
      return [`settled: ${event.settled.outcome.type}`, event.settled];
    case "answered":
      return [`answered: ${event.answered.ok ? "ok" : "failed"}`, event.answered];
    case "fence":
      return ["stops itself", { reason: event.reason }];
    case "violation":
      return [`VIOLATION ${event.check}: ${event.claim}`, event.details];
    default:
      return unreachable(event);
  }
}

const FATES = {
  arrives: "",
  lost: " (lost)",
  cut: " (link cut)",
  nowhere: " (no such node)",
  ended: " (not sent: the run ended)",
} as const;
const ARRIVALS = {
  accepted: "",
  refused: " (refused: wrong sender)",
  dead: " (no process there)",
  forgotten: " (from an impostor that has ended)",
} as const;
const WRITE_ENDS = { done: "done", failed: "failed", cut: "cut off by a crash" } as const;

/**
 * Abbreviates a value for display. Configurations are omitted because they would fill the screen.
 */
function abbreviate(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (isBytes(value)) return `${value.length} bytes`;
  if (types.isMap(value)) return abbreviate(Object.fromEntries(value));
  if (Array.isArray(value)) return value.map(abbreviate);
  if (typeof value !== "object" || value === null) return value;
  if (isBallot(value)) return formatBallot(value);
  if ("record" in value && "slot" in value && "origin" in value) {
    return `${value.slot}@${abbreviate(value.origin)}`;
  }
  const rest = Object.entries(value).filter(
    ([key, each]) => key !== "configuration" && each !== undefined,
  );
  return Object.fromEntries(rest.map(([key, each]) => [key, abbreviate(each)]));
}

function isBallot(value: object): value is Parameters<typeof formatBallot>[0] {
  return "round" in value && "prio" in value && "node" in value;
}
