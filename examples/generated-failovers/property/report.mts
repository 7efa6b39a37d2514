/** Describes the outcome of a search. */
import { relative } from "node:path";
import type { Failure, Success } from "./search.mts";
import type { AnsweredCall } from "./subject.mts";

/** @param commands those that should have succeeded at least once */
export function formatSuccess({ histories }: Success, commands: readonly string[]): string {
  const calls = histories.flatMap((history) => history.calls);
  const repeated = histories.reduce((sum, history) => sum + history.repeated, 0);
  const failovers = histories.reduce((sum, history) => sum + history.failovers, 0);
  const cases = histories.length === 1 ? "1 case" : `${histories.length} cases`;
  return [
    `${cases} passed, with ${calls.length} calls, ${repeated} repeated calls and ${failovers} failovers`,
    ...commands.flatMap((command) => listWarnings(command, calls)),
  ].join("\n");
}

export function formatFailure({ error, history, selection }: Failure, seed: number): string {
  const program = relative(process.cwd(), process.argv[1] ?? "");
  return [
    "",
    ...history.events,
    "",
    ...describeError(error),
    "",
    "To replay this case, run:",
    `SEED=${seed} REPLAY=${selection} npx tsx ${program}`,
  ].join("\n");
}

/** The cases prove nothing about a command that never took effect. */
function listWarnings(command: string, calls: readonly AnsweredCall[]): string[] {
  const own = calls.filter((call) => call.command === command);
  if (own.some(({ status }) => status === "returned")) return [];
  const last = own.at(-1);
  const reason = last?.status === "rejected" ? last.error.message : "it was never called";
  return [`Warning: ${command} never succeeded, so it was not checked (${reason})`];
}

/** Returns the message, and the line at which the invariant threw. */
function describeError(error: unknown): string[] {
  if (!(error instanceof Error)) return [String(error)];
  const stack = error.cause instanceof Error ? error.cause.stack : undefined;
  const frame = stack?.split("\n").find((line) => /^ +at /.test(line));
  return frame === undefined ? [error.message] : [error.message, frame];
}
