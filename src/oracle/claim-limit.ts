/** The advice that errors, logs and status reports give about the limit on stored claims. */
import type { Deployment } from "./limit-options.ts";
import { SERVER_RANGES } from "./server-ranges.ts";

/** The names of the options for claims in messages. */
export const CLAIM_OPTIONS = {
  server: {
    max: "--claims-max",
    retention: "--claim-retention <time>",
    dating: "--date-claims-on-arrival",
  },
  application: {
    max: "oracle.claims.max",
    retention: "oracle.claims.retentionMs",
    dating: "oracle.claims.dateOnArrival",
  },
} as const;

/** The highest value of `claims.max`. */
export const CLAIMS_MAX = SERVER_RANGES["claims.max"].through;

/**
 * Retention alone would free nothing at first. Dating on arrival lets a late retry take a second
 * number, so it is advised only for callers without `since`, which retention would refuse.
 */
export function adviseOnClaimLimit(limit: number, deployment: Deployment = "server"): string {
  const { max, retention, dating } = CLAIM_OPTIONS[deployment];
  const raised = Math.min(2 * limit, CLAIMS_MAX);
  // The added room has to last until the stored claims have expired.
  const arrivals = raised > limit ? raised - limit : limit;
  const room =
    limit < CLAIMS_MAX
      ? `To make room now, restart every server with ${max} ${raised}. To stay below that, also set`
      : "This is the highest limit, so restart every server with";
  return `${room} ${retention}, choosing a time (1h or more) in which fewer than ${arrivals} claims arrive. Expiry can take that long to begin. Add ${dating} only if a caller sends no \`since\`: retention would refuse its new claims, but with this option its retry gets a new number once its claim has expired.`;
}
