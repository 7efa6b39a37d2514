import type { TraceEvent } from "../../../../src/testing/cluster/trace/trace.ts";
import { revealEvent } from "../../../../src/testing/cluster/trace/trace.ts";
import { traceWords } from "../../../../src/testing/diagram/trace-text.ts";

/**
 * Formats an event as one line: the time in milliseconds, the event's number, the node (with a
 * prime for an impostor), a description, and the details as JSON.
 */
export function formatTraceEvent(event: TraceEvent): string {
  const { what, details } = traceWords(revealEvent(event));
  const node = `${event.node ?? "-"}${event.impostor ? "'" : ""}`;
  const rest = details === undefined ? "" : ` ${JSON.stringify(details)}`;
  return `${(event.atUs / 1000).toFixed(3).padStart(10)} #${event.number} ${node} ${what}${rest}`;
}
