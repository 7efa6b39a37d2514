/** Moves `tx.now` from one generated command to the next. */
import { unreachable } from "../../../lib/base/invariant.ts";
import { STEP_MS } from "../../environment.ts";

/** To the next midnight, to the month's last second, and to New Year, in UTC. */
export const JUMPS = ["day", "month", "year"] as const;
export type Jump = (typeof JUMPS)[number];

/** Returns the time of the command that follows one at `previousMs`, in ms since 1970. */
export function findNextTime(previousMs: number, jump: Jump | undefined): number {
  const nowMs = previousMs + STEP_MS;
  if (jump === undefined) return nowMs;
  const now = new Date(nowMs);
  const year = now.getUTCFullYear();
  const month = now.getUTCMonth();
  switch (jump) {
    case "day":
      return Date.UTC(year, month, now.getUTCDate() + 1);
    case "month":
      return Date.UTC(year, month + 1) - STEP_MS;
    case "year":
      return Date.UTC(year + 1, 0);
    default:
      return unreachable(jump);
  }
}
