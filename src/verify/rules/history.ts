/** What `tsoracle verify` asked of the nodes, and how they answered. */

import type { Answered } from "../../checkers/oracle.ts";
import type { Messages, Reply } from "../../client/connection/transport.ts";
import { bigintsAsText } from "../../client/timestamps.ts";
import type { Endpoint } from "../../net/endpoint.ts";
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

/** One request to one node, which was not repeated. */
export type CallOf<M extends PublicMethod> = {
  readonly [N in M]: Answered & {
    readonly method: N;
    readonly endpoint: Endpoint;
    /** `PROCESS.NUMBER`: each has a connection of its own to each node. */
    readonly connection: string;
    readonly request: Messages[N]["request"];
    readonly reply: Reply<Messages[N]["response"]>;
    /** This machine's clock when the request was sent, ms since 1970. */
    readonly clockMs: number;
  };
}[M];

export type Call = CallOf<PublicMethod>;

export interface History {
  /** In any order. All their times are of the clock that the processes of one machine share. */
  readonly calls: readonly Call[];
  /**
   * Whether answers are still missing: then only what no further answer can explain is a violation.
   */
  readonly isPartial: boolean;
  /** The nodes that were named. */
  readonly endpoints: readonly Endpoint[];
  readonly blocks: BlockSizes;
  /** Whether leases were to be tested. */
  readonly leases: boolean;
  /** How far timestamps may be from this machine's clock, ms. */
  readonly clockLimitMs: number;
  /**
   * Whether the servers are those of tsoracle in Rust. They promise less: timestamps may be below
   * an earlier answer of GetCurrentMaxSafe, and any time ahead of the clock.
   */
  readonly isOriginal: boolean;
}

/** The sequences that each batch takes from, always as many values of each. */
export const BATCH_KEYS = ["tsoracle-verify/1", "tsoracle-verify/2", "tsoracle-verify/3"] as const;
/** The sequences that blocks are taken from one at a time. */
export const SINGLE_KEYS = [
  "tsoracle-verify/4",
  "tsoracle-verify/5",
  "tsoracle-verify/6",
  "tsoracle-verify/7",
] as const;
/** Each run draws its number here, with a block of its own. */
export const RUNS_KEY = "tsoracle-verify/8";

/** What was found out about one promise. */
export interface Finding {
  readonly name: string;
  /**
   * "unchecked": there were too few answers to tell. "absent": the servers do not offer it, or it
   * was to be left out.
   */
  readonly result: "holds" | "broken" | "unchecked" | "absent";
  /** What the result is based on. */
  readonly evidence: string;
  /** A sentence each; of many, the first ones and their number. */
  readonly violations: readonly string[];
}

const SHOWN_MAX = 10;

/** "broken" if anything is wrong, else "holds". */
export function finding(name: string, violations: readonly string[], evidence: string): Finding {
  const more = violations.length - SHOWN_MAX;
  return {
    name,
    result: violations.length > 0 ? "broken" : "holds",
    evidence,
    violations: more > 0 ? [...violations.slice(0, SHOWN_MAX), `${more} more`] : violations,
  };
}

/** How long after the answer to `earlier` the request of `later` was sent, for people. */
export function later(earlier: Answered, { invokedAt }: Answered): string {
  return `${(Number(invokedAt - earlier.respondedAt) / 1e6).toFixed(1)} ms later`;
}

/** The name of the method in the protocol. */
export function methodName(method: PublicMethod): string {
  return `${method[0]?.toUpperCase()}${method.slice(1)}`;
}

/** The call as text, without the answer. */
export function requestText({ method, request }: Call): string {
  const shown =
    "holder" in request ? { ...request, holder: `${request.holder.length} bytes` } : request;
  const text = JSON.stringify(shown, bigintsAsText);
  return `${methodName(method)} ${text.length > 120 ? `${text.slice(0, 120)}...` : text}`;
}
