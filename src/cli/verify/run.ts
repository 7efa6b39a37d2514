/** Runs `tsoracle verify`: generates load, runs the probes alongside it, and checks the history. */

import { ACCESS_CODES } from "../../client/routing/verdict.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { ClientTls } from "../../lib/net/tls.ts";
import { pause } from "../../lib/platform/timers.ts";
import { Caller } from "./caller.ts";
import type { LoadPlan } from "./load.ts";
import { LoadProcesses } from "./load-processes.ts";
import { LeaseProbe, probeNode, probeRefusals } from "./probes.ts";
import { type BlockSizes, blockSizes, largestBlock } from "./rules/block-sizes.ts";
import { findHistoryViolations } from "./rules/check-history.ts";
import { type Call, type Finding, RUNS_KEY } from "./rules/history.ts";

export interface VerifyOptions {
  readonly endpoints: readonly [Endpoint, ...Endpoint[]];
  readonly tls: ClientTls | undefined;
  readonly token: string | undefined;
  /** Timeout for connecting, and again for the response, in ms. */
  readonly timeoutMs: number;
  readonly callsPerSecond: number;
  readonly leases: boolean;
  readonly clockLimitMs: number;
  /** See `History`. */
  readonly isRust: boolean;
  /** The duration in ms, measured from when all processes have started making calls. */
  readonly durationMs: number;
  /** Stops the run early. The run then returns its findings so far. */
  readonly signal: AbortSignal;
  /** Called with the findings so far, first after a few seconds and then less and less often. */
  readonly onProgress: (findings: readonly Finding[], calls: number) => void;
}

export interface Verified {
  readonly findings: readonly Finding[];
  readonly calls: number;
}

const PROCESSES = 3;
const CALLERS = 4;
/** Delay between rounds of probes, in ms. The first is short, so that findings appear early. */
const ROUND_MS = { first: 2_000, later: 10_000 } as const;
/** Delay between attempts to find the leader, in ms. */
const ELECTION_MS = 100;
/** The minimum block size, unless the server's limit is lower. */
const BLOCK_LEAST = 4_096;

/**
 * Runs until the duration has elapsed or `signal` is aborted.
 * @throws OracleError TSO_NO_LEADER if no node responds, or TSO_UNAUTHENTICATED or TSO_DENIED if the
 * caller lacks a right that the run needs.
 * @throws Error if a load-generating process fails.
 */
export async function verify(options: VerifyOptions): Promise<Verified> {
  const { endpoints, tls, token, timeoutMs, durationMs, signal } = options;
  const calls: Call[] = [];
  const record = (call: Call): void => void calls.push(call);
  const caller = new Caller({ name: "0.0", endpoints, tls, token, timeoutMs, record });
  const over = new AbortController();
  const end = (): void => over.abort();
  signal.addEventListener("abort", end);
  let load: LoadProcesses | undefined;
  let timer: NodeJS.Timeout | undefined;
  try {
    await Promise.all(
      endpoints.map((endpoint) => caller.callNode(endpoint, "getTs", { count: 1 })),
    );
    requireTsoracleServer(calls);
    requireRights(calls);
    if (signal.aborted) end();
    await waitForLeader(caller, timeoutMs, over.signal);
    const blocks = await drawBlocks(caller);
    const lease = new LeaseProbe(caller, over.signal);
    if (options.leases) await lease.probeShortestTtl();
    requireRights(calls); // now also for sequences and leases
    load = new LoadProcesses(createPlans(options, blocks), (more) => more.forEach(record));
    load.ended.then(end, end); // `stop` reports any failure
    load.started.then(() => {
      timer = setTimeout(end, durationMs);
    }, end);
    const findings = (isPartial: boolean): readonly Finding[] =>
      findHistoryViolations({ ...options, calls, blocks, isPartial });
    await probe(caller, lease, options, blocks.own, over.signal, () =>
      options.onProgress(findings(true), calls.length),
    );
    await load.stop();
    // A node that was down in the last round may have returned since.
    const asked = calls.filter(({ method }) => method === "getTs");
    const isDown = (node: string): boolean =>
      asked.findLast(({ endpoint }) => endpoint === node)?.reply.type === "lost";
    await Promise.all(endpoints.filter(isDown).map((node) => probeNode(caller, node)));
    return { findings: findings(false), calls: calls.length };
  } finally {
    signal.removeEventListener("abort", end);
    clearTimeout(timer);
    await load?.stop().catch(() => undefined); // do not mask the error that ended the run
    caller.close();
  }
}

function createPlans(options: VerifyOptions, blocks: BlockSizes): readonly LoadPlan[] {
  const { endpoints, tls, token, timeoutMs, callsPerSecond } = options;
  return Array.from({ length: PROCESSES }, (_, index) => ({
    process: index + 1,
    endpoints,
    tls,
    token,
    timeoutMs,
    callers: CALLERS,
    callsPerSecond: callsPerSecond / PROCESSES,
    blockSize: blocks.own,
  }));
}

/** Repeats all probes until aborted. Calls `onRound` after rounds 2, 3, 5, 9 and so on. */
async function probe(
  caller: Caller,
  lease: LeaseProbe,
  { endpoints, leases }: VerifyOptions,
  blockSize: number,
  signal: AbortSignal,
  onRound: () => void,
): Promise<void> {
  let nextShown = 1;
  for (let round = 0; !signal.aborted; round++) {
    await Promise.all(endpoints.map((endpoint) => probeNode(caller, endpoint)));
    if (leases && !signal.aborted) await lease.run();
    await probeRefusals(caller, { leases, blockSize }, signal);
    if (round === nextShown) {
      nextShown *= 2;
      onRound();
    }
    await pause(round === 0 ? ROUND_MS.first : ROUND_MS.later, signal);
  }
}

/**
 * @throws OracleError TSO_NO_LEADER if none of the endpoints responded as a `tsoracle.v1` server.
 */
function requireTsoracleServer(calls: readonly Call[]): void {
  const problems = calls.flatMap(({ endpoint, reply }) => {
    if (reply.type === "lost") return [`${endpoint}: ${reply.details}`];
    const isStranger = reply.type === "status" && reply.code === Status.UNIMPLEMENTED;
    return isStranger ? [`${endpoint} does not offer tsoracle.v1: ${reply.details}`] : [];
  });
  if (problems.length === calls.length) throw new OracleError("TSO_NO_LEADER", problems.join("; "));
}

/** @throws OracleError TSO_UNAUTHENTICATED or TSO_DENIED if a node has refused the caller. */
function requireRights(calls: readonly Call[]): void {
  for (const { endpoint, reply } of calls) {
    if (reply.type !== "status") continue;
    const code = ACCESS_CODES[reply.code];
    if (code !== undefined) {
      throw new OracleError(
        code,
        `${endpoint}: ${reply.details}; verify needs the right "timestamps", and "take" and "leases" for the prefix "tsoracle-verify/"`,
      );
    }
  }
}

/** Waits up to `timeoutMs` for a leader. Without one, the run reports guarantees as unchecked. */
async function waitForLeader(
  caller: Caller,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  const until = performance.now() + timeoutMs;
  while ((await caller.callLeader("getTs", { count: 1 })).type !== "answer") {
    if (performance.now() > until || !(await pause(ELECTION_MS, signal))) return;
  }
}

/** Derives this run's number and block sizes, using the largest block that the server allows. */
async function drawBlocks(caller: Caller): Promise<BlockSizes> {
  for (let least = BLOCK_LEAST; least > 1; least /= 2) {
    const count = largestBlock(least);
    const reply = await caller.callLeader("getSeq", { key: RUNS_KEY, count });
    if (reply.type === "answer") return blockSizes(least, reply.value.start / BigInt(count));
    const isTooLarge = reply.type === "status" && reply.code === Status.INVALID_ARGUMENT;
    if (!isTooLarge) return blockSizes(least, BigInt(Date.now())); // probably an unused run number
  }
  return blockSizes(1, 0n);
}
