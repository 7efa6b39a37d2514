/**
 * The steps of a simulated failover, as data and as text. A failing test prints the text, and `npm
 * run failover` runs it again.
 */
import { OracleError } from "../../base/errors.ts";
import { formatFailures, parseFailures, type ScheduledFailure } from "../failpoints/schedule.ts";
import { CALL_KINDS, type CallKind } from "./callers.ts";

export type FailoverStep =
  /**
   * Clients make a call; the next step does not wait for the answer. "invoice": a client of the
   * application orders an invoice, whose numbers the oracle grants in the same entry.
   */
  | { readonly type: "ask"; readonly what: CallKind | "invoice" }
  /** Arms a failure on the node that leads now, on the other nodes, or in the clients. */
  | {
      readonly type: "fail";
      readonly on: "leader" | "others" | "client";
      readonly failure: ScheduledFailure;
    }
  /** Kills the node that leads now, or another one. */
  | { readonly type: "kill"; readonly on: "leader" | "other" }
  /** Suspends a node for this virtual time. */
  | { readonly type: "sleep"; readonly on: "leader" | "other"; readonly ms: number }
  /** Sets the wall clock of the node that leads now, or of all others, this much ahead or back. */
  | { readonly type: "clock"; readonly on: "leader" | "others"; readonly ms: number }
  /** For this virtual time, the links of a node drop everything, and nobody learns of it. */
  | { readonly type: "silence"; readonly on: "leader" | "other"; readonly ms: number }
  /** Lets this virtual time pass. */
  | { readonly type: "pass"; readonly ms: number }
  /**
   * "release" ends all stalls, "restart" starts every node that does not run, "hand over" asks the
   * leader to hand over its leadership.
   */
  | { readonly type: "release" | "restart" | "hand over" };

/**
 * Writes steps as text, separated by `;`, such as `ask block; leader journal/after-write=kill@2;
 * pass 300; hand over; restart`.
 */
export function formatSteps(steps: readonly FailoverStep[]): string {
  return steps
    .map((step) => {
      switch (step.type) {
        case "ask":
          return `ask ${step.what}`;
        case "fail":
          return `${step.on} ${formatFailures([step.failure])}`;
        case "kill":
          return `kill ${step.on}`;
        case "sleep":
        case "silence":
        case "clock":
          return `${step.type} ${step.on} ${step.ms}`;
        case "pass":
          return `pass ${step.ms}`;
        default:
          return step.type;
      }
    })
    .join("; ");
}

/** @throws OracleError TSO_INVALID_ARGUMENT, naming the step that cannot be read */
export function parseSteps(text: string): readonly FailoverStep[] {
  return text
    .split(";")
    .map((step) => step.trim().replace(/\s+/g, " "))
    .filter((step) => step !== "")
    .map(parseStep);
}

function parseStep(text: string): FailoverStep {
  if (text === "release" || text === "restart" || text === "hand over") return { type: text };
  const [verb = "", rest = ""] = /^(\S+) (.+)$/.exec(text)?.slice(1) ?? [];
  const kind = [...CALL_KINDS, "invoice" as const].find((each) => each === rest);
  if (verb === "ask" && kind !== undefined) return { type: "ask", what: kind };
  if (verb === "kill" && (rest === "leader" || rest === "other")) return { type: "kill", on: rest };
  const [, on, ms] = /^(leader|other) (\d{1,6})$/.exec(rest) ?? [];
  if ((verb === "sleep" || verb === "silence") && ms !== undefined)
    return { type: verb, on: on === "leader" ? "leader" : "other", ms: Number(ms) };
  const [, place, clockMs] = /^(leader|others) (-?\d{1,12})$/.exec(rest) ?? [];
  if (verb === "clock" && clockMs !== undefined)
    return { type: "clock", on: place === "leader" ? "leader" : "others", ms: Number(clockMs) };
  if (verb === "pass" && /^\d{1,6}$/.test(rest)) return { type: "pass", ms: Number(rest) };
  if (verb === "leader" || verb === "others" || verb === "client") {
    const [failure, ...others] = parseFailures(rest);
    if (failure !== undefined && others.length === 0) return { type: "fail", on: verb, failure };
  }
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `"${text}" is not a step like "ask block", "leader SITE=ACTION", "kill leader", "sleep leader 3000", "silence other 9000", "clock others -5000", "pass 300", "release", "restart" or "hand over"`,
  );
}
