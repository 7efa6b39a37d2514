/** The defaults and the names of the stored limits, which depend on how the server was started. */
import { type GivenLimits, LIMIT_RANGES, type OracleLimits } from "./rules/limits.ts";

/** An `application` calls `startNode`. A `server` is `tsoracle serve` or an embedded server. */
export type Deployment = "server" | "application";

/** Unlike the defaults of a server, these also raise the limits of existing data. */
const APPLICATION_LIMITS = { maxKeys: 1_000_000 } as const;

/** The flags of `tsoracle serve` that set limits, in the order of its help. */
export const LIMIT_FLAGS = [
  { limit: "maxKeys", flag: "--max-seq-keys", counts: "sequences" },
  { limit: "maxCount", flag: "--max-seq-count", counts: "sequence values per block" },
  { limit: "maxBatchKeys", flag: "--max-seq-batch-keys", counts: "sequences per batch" },
  { limit: "maxLeases", flag: "--max-leases", counts: "concurrent leases" },
] as const;

/** Returns the flag of `tsoracle serve` that sets a limit, if there is one. */
export function findLimitFlag(name: keyof OracleLimits): string | undefined {
  return LIMIT_FLAGS.find(({ limit }) => limit === name)?.flag;
}

/** Returns the values to which the leader raises the stored limits. */
export function resolveWantedLimits(given: GivenLimits, deployment: Deployment): GivenLimits {
  if (deployment === "server") return given;
  return { ...given, maxKeys: given.maxKeys ?? APPLICATION_LIMITS.maxKeys };
}

/** Infers the deployment from the status of a node's log. */
export function findDeployment(
  log:
    | {
        readonly machines?: readonly unknown[] | undefined;
        readonly memory?: unknown;
      }
    | undefined,
): Deployment {
  return log?.memory !== undefined || log?.machines?.length ? "application" : "server";
}

/** Returns the name of a limit's option in messages. */
export function nameLimit(name: keyof OracleLimits, deployment: Deployment): string {
  if (deployment === "application") return `oracle.limits.${name}`;
  const flag = findLimitFlag(name);
  return flag === undefined ? `limits.${name}` : `${flag} (limits.${name})`;
}

/** Returns the last clause of a refusal at this limit. */
export function adviseOnLimit(
  name: keyof OracleLimits,
  limit: number,
  deployment: Deployment,
): string {
  const option = nameLimit(name, deployment);
  return limit < LIMIT_RANGES[name].through
    ? `raise it with ${option}`
    : `this is the highest setting of ${option}`;
}

/** Returns the advice of logs and status reports, in complete sentences. */
export function adviseOnSequenceLimit(limit: number, deployment: Deployment): string {
  const option = nameLimit("maxKeys", deployment);
  return limit < LIMIT_RANGES.maxKeys.through
    ? `Restart the nodes one at a time with a higher ${option}.`
    : `This is the highest setting of ${option}, and sequences cannot be deleted. Create fewer keys, or put new ones on another cluster.`;
}
