/** The events of a case. They are formatted only if the case fails. */
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { Input } from "../../../../src/paxos/core/model/effects.ts";
import type { PaxosMessage } from "../../../../src/paxos/core/model/messages.ts";
import type { Actions } from "../../../../src/paxos/turn/actions.ts";
import { ballotOf, messageText } from "../../../support/paxos/paxos-text.ts";
import { isRoutine } from "./network.ts";

/** The number of lines that a failure prints, unless `TRACE_LINES` is set. */
const LINES = Number(process.env["TRACE_LINES"] ?? 40);

interface TracedTurn {
  readonly node: NodeId;
  readonly inputs: readonly Input[];
  /** Undefined if the turn threw an error. */
  output?: Pick<Actions, "sends" | "events"> & { readonly actions: Actions };
}

export class Trace {
  readonly #events: (string | TracedTurn)[] = [];

  note(text: string): void {
    this.#events.push(text);
  }

  onStep(node: NodeId, inputs: readonly Input[]): void {
    this.#events.push({ node, inputs });
  }

  onTurned(actions: Actions): void {
    const turn = this.#events.at(-1);
    if (typeof turn !== "object") return;
    // The replica reuses an empty list in a later turn.
    turn.output = { actions, sends: [...actions.sends], events: [...actions.events] };
  }

  /** Returns the last lines. Turns with nothing but heartbeats are left out, except for the last. */
  format(): string[] {
    const lines: string[] = [];
    for (const event of this.#events.toReversed()) {
      if (lines.length >= LINES) break;
      lines.unshift(
        ...(typeof event === "string" ? [event] : formatTurn(event, lines.length === 0)),
      );
    }
    return lines;
  }
}

function formatTurn({ node, inputs, output }: TracedTurn, isLast: boolean): string[] {
  const actions = output && { ...output.actions, ...output };
  const isShown = (message: PaxosMessage) => isLast || !isRoutine(message);
  const causes = inputs.flatMap((input) => {
    if (input.type === "message") {
      return isShown(input.message)
        ? [`receives from ${input.from}: ${messageText(input.message)}`]
        : [];
    }
    if (input.type === "applied" || (input.type === "tick" && !isLast)) return [];
    return [formatInput(input)];
  });
  const sends = (actions?.sends ?? [])
    .filter(({ message }) => isShown(message))
    .map(({ to, message }) => `sends to ${to}: ${messageText(message)}`);
  const all = [...causes, ...sends, ...(actions === undefined ? [] : formatEffects(actions))];
  if (!isLast && all.every((text) => text.includes(": heartbeat"))) return [];
  return all.map((text, at) => `  ${at === 0 ? `node ${node}` : "      "} ${text}`);
}

function formatInput(input: Input): string {
  if (input.type === "persisted") return "learns that its write is complete";
  if (input.type === "configure") {
    return `gets request ${input.id}: ${Object.values(input.change).join(" ")}`;
  }
  if ("meta" in input) return `gets ${input.type} of slot ${input.meta.slot}`;
  return "id" in input && typeof input.id === "number"
    ? `gets request ${input.id}: ${input.type}`
    : `gets ${input.type}`;
}

function formatEffects({
  events,
  write,
  installed,
  settled,
  answered,
  changes = [],
  fence,
}: Actions): string[] {
  const lines: string[] = [];
  for (const event of events) {
    if (event.type === "role") {
      lines.push(`becomes a ${event.role} at ${ballotOf(event.ballot)} (${event.reason})`);
    }
  }
  if (write !== undefined) {
    const { promised, accepted, last, decidedThrough, compactedThrough } = write.image;
    const ballots = `promised ${ballotOf(promised)} accepted ${ballotOf(accepted)}`;
    lines.push(
      `writes ${ballots} last ${last} decided ${decidedThrough} compacted ${compactedThrough}`,
    );
  }
  if (installed !== undefined) lines.push(`switches to the snapshot of slot ${installed.slot}`);
  for (const { id, outcome } of settled) lines.push(`ends request ${id}: ${outcome.type}`);
  for (const { id, type } of changes) lines.push(`ends request ${id}: ${type}`);
  for (const { id, reason, through } of answered) {
    lines.push(
      `ends request ${id}: ${reason ?? "confirmed"}${through === undefined ? "" : ` at slot ${through}`}`,
    );
  }
  if (fence !== undefined) lines.push(`stops: ${fence}`);
  return lines;
}
