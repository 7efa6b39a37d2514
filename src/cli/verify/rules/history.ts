/** The history of a `tsoracle verify` run: its requests and the nodes' replies. */

import type { Messages, Reply } from "../../../client/connection/transport.ts";
import { bigintsAsText } from "../../../client/timestamps.ts";
import type { Endpoint } from "../../../lib/net/endpoint.ts";
import type { Answered } from "../../../testing/checkers/oracle.ts";
import type { BlockSizes } from "./block-sizes.ts";

/** The methods of `tsoracle.v1`. */
export type PublicMethod =
  | "getTs"
  | "getCurrentMaxSafe"
  | "getSeq"
  | "getSeqBatch"
  | "acquireLease"
  | "renewLease"
  | "releaseLease"
  | "getSafeFrontier";

/** One request to one node, without retries. */
export type CallOf<M extends PublicMethod> = {
  readonly [N in M]: Answered & {
    readonly method: N;
    readonly endpoint: Endpoint;
    /** The caller, as `PROCESS.NUMBER`. Each caller has a separate connection to each node. */
    readonly connection: string;
    readonly request: Messages[N]["request"];
    readonly reply: Reply<Messages[N]["response"]>;
    /** This machine's clock when the request was sent, in ms since the Unix epoch. */
    readonly clockMs: number;
  };
}[M];

export type Call = CallOf<PublicMethod>;

export interface History {
  /** The calls, in any order. Their times come from a clock that all local processes share. */
  readonly calls: readonly Call[];
  /**
   * Whether some replies are still outstanding. If so, only what no later reply could explain
   * counts as a violation.
   */
  readonly isPartial: boolean;
  /** The configured nodes. */
  readonly endpoints: readonly Endpoint[];
  readonly blocks: BlockSizes;
  /** Whether lease checks are enabled. */
  readonly leases: boolean;
  /** How far timestamps may be from this machine's clock, in ms. */
  readonly clockLimitMs: number;
  /**
   * Whether the servers run Rust tsoracle, which has weaker guarantees. Its timestamps may be below
   * an earlier result of GetCurrentMaxSafe, and arbitrarily far ahead of the clock.
   */
  readonly isRust: boolean;
}

/** The sequences used by batches. Every batch allocates the same count from each. */
export const BATCH_KEYS = ["tsoracle-verify/1", "tsoracle-verify/2", "tsoracle-verify/3"] as const;
/** The sequences used by single-block requests. */
export const SINGLE_KEYS = [
  "tsoracle-verify/4",
  "tsoracle-verify/5",
  "tsoracle-verify/6",
  "tsoracle-verify/7",
] as const;
/** The sequence from which each run derives its run number, by allocating one block. */
export const RUNS_KEY = "tsoracle-verify/8";

/** The result of checking one guarantee. */
export interface Finding {
  readonly name: string;
  /**
   * "unchecked" means that there were too few responses to decide. "absent" means that the servers
   * do not support the feature, or that the check was disabled.
   */
  readonly result: "holds" | "broken" | "unchecked" | "absent";
  /** What the result is based on. */
  readonly evidence: string;
  /** One sentence per violation. A long list is truncated and ends with the number omitted. */
  readonly violations: readonly string[];
}

const SHOWN_MAX = 10;

/** Creates a finding that is "broken" if there are violations, and "holds" otherwise. */
export function finding(name: string, violations: readonly string[], evidence: string): Finding {
  const more = violations.length - SHOWN_MAX;
  return {
    name,
    result: violations.length > 0 ? "broken" : "holds",
    evidence,
    violations: more > 0 ? [...violations.slice(0, SHOWN_MAX), `${more} more`] : violations,
  };
}

/** Formats the time from the response to `earlier` until the second call's request. */
export function formatDelay(earlier: Answered, { invokedAt }: Answered): string {
  return `${(Number(invokedAt - earlier.respondedAt) / 1e6).toFixed(1)} ms after`;
}

/** Returns the method's name as the protocol spells it. */
export function methodName(method: PublicMethod): string {
  return `${method[0]?.toUpperCase()}${method.slice(1)}`;
}

/** Formats a call's method and request. */
export function formatRequest({ method, request }: Call): string {
  const shown =
    "holder" in request ? { ...request, holder: `${request.holder.length} bytes` } : request;
  const text = JSON.stringify(shown, bigintsAsText);
  return `${methodName(method)} ${text.length > 120 ? `${text.slice(0, 120)}...` : text}`;
}
