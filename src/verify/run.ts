/** Runs `tsoracle verify`: the load, the probes beside it, and the judgement of it all. */

import { OracleError } from "../base/errors.ts";
import { Status } from "../grpc/core/status.ts";
import type { Endpoint } from "../net/endpoint.ts";
import type { ClientTls } from "../net/tls.ts";
import { pause } from "../timers.ts";
import { Caller } from "./caller.ts";
import type { LoadPlan } from "./load.ts";
import { LoadProcesses } from "./load-processes.ts";
import { LeaseProbe, probeNode, probeRefusals } from "./probes.ts";
import { type BlockSizes, blockSizes, largestBlock } from "./rules/block-sizes.ts";
import { type Call, type Finding, RUNS_KEY } from "./rules/history.ts";
import { judge } from "./rules/judge.ts";

export interface VerifyOptions {
  readonly endpoints: readonly [Endpoint, ...Endpoint[]];
  readonly tls: ClientTls | undefined;
  /** For a connection, and again for an answer, ms. */
  readonly timeoutMs: number;
  readonly callsPerSecond: number;
  readonly leases: boolean;
  readonly clockLimitMs: number;
  /** See `History`. */
  readonly isOriginal: boolean;
  /** Counts from the moment when all processes make calls, ms. */
  readonly durationMs: number;
  /** Ends the run early, which then returns what it has found so far. */
  readonly signal: AbortSignal;
  /** Called after some seconds, and ever more rarely, with the findings so far. */
  readonly onProgress: (findings: readonly Finding[], calls: number) => void;
}

export interface Verified {
  readonly findings: readonly Finding[];
  readonly calls: number;
}

const PROCESSES = 3;
const CALLERS = 4;
/** Between two rounds of probes, ms: the first findings come soon. */
const ROUND_MS = { first: 2_000, later: 10_000 } as const;
/** Between two questions for the leader, ms. */
const ELECTION_MS = 100;
/** Blocks have at least as many values, unless the server allows fewer. */
const BLOCK_LEAST = 4_096;

/**
 * Returns when the time is over, or `signal` is aborted.
 * @throws OracleError TSO_NO_LEADER if no node answers.
 * @throws Error if a process that makes calls fails.
 */
export async function verify(options: VerifyOptions): Promise<Verified> {
  const { endpoints, tls, timeoutMs, durationMs, signal } = options;
  const calls: Call[] = [];
  const record = (call: Call): void => void calls.push(call);
  const caller = new Caller({ name: "0.0", endpoints, tls, timeoutMs, record });
  const over = new AbortController();
  const end = (): void => over.abort();
  signal.addEventListener("abort", end);
  let load: LoadProcesses | undefined;
  let timer: NodeJS.Timeout | undefined;
  try {
    await Promise.all(endpoints.map((endpoint) => caller.ask(endpoint, "getTs", { count: 1 })));
    refuseStrangers(calls);
    if (signal.aborted) end();
    await findLeader(caller, timeoutMs, over.signal);
    const blocks = await drawBlocks(caller);
    load = new LoadProcesses(plansOf(options, blocks), (more) => more.forEach(record));
    load.ended.then(end, end); // if it fails, `stop` says why
    load.started.then(() => {
      timer = setTimeout(end, durationMs);
    }, end);
    const findings = (isPartial: boolean): readonly Finding[] =>
      judge({ ...options, calls, blocks, isPartial });
    await probe(caller, options, blocks.own, over.signal, () =>
      options.onProgress(findings(true), calls.length),
    );
    await load.stop();
    return { findings: findings(false), calls: calls.length };
  } finally {
    signal.removeEventListener("abort", end);
    clearTimeout(timer);
    await load?.stop().catch(() => undefined); // it may be another error that ended the run
    caller.close();
  }
}

function plansOf(options: VerifyOptions, blocks: BlockSizes): readonly LoadPlan[] {
  const { endpoints, tls, timeoutMs, callsPerSecond } = options;
  return Array.from({ length: PROCESSES }, (_, index) => ({
    process: index + 1,
    endpoints,
    tls,
    timeoutMs,
    callers: CALLERS,
    callsPerSecond: callsPerSecond / PROCESSES,
    blockSize: blocks.own,
  }));
}

/** Repeats all probes until the end. Calls `onRound` after the 2nd, 3rd, 5th and 9th time, ... */
async function probe(
  caller: Caller,
  { endpoints, leases }: VerifyOptions,
  blockSize: number,
  signal: AbortSignal,
  onRound: () => void,
): Promise<void> {
  const lease = new LeaseProbe(caller, signal);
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

/** @throws OracleError TSO_NO_LEADER if nothing that was asked first speaks `tsoracle.v1`. */
function refuseStrangers(calls: readonly Call[]): void {
  const problems = calls.flatMap(({ endpoint, reply }) => {
    if (reply.type === "lost") return [`${endpoint}: ${reply.details}`];
    const isStranger = reply.type === "status" && reply.code === Status.UNIMPLEMENTED;
    return isStranger ? [`${endpoint} does not offer tsoracle.v1: ${reply.details}`] : [];
  });
  if (problems.length === calls.length) throw new OracleError("TSO_NO_LEADER", problems.join("; "));
}

/** Waits for a leader, but not for long: a run without one says so of each promise. */
async function findLeader(caller: Caller, timeoutMs: number, signal: AbortSignal): Promise<void> {
  const until = performance.now() + timeoutMs;
  while ((await caller.askLeader("getTs", { count: 1 })).type !== "answer")
    if (performance.now() > until || !(await pause(ELECTION_MS, signal))) return;
}

/** Draws this run's number, with the largest block that the server allows. */
async function drawBlocks(caller: Caller): Promise<BlockSizes> {
  for (let least = BLOCK_LEAST; least > 1; least /= 2) {
    const count = largestBlock(least);
    const reply = await caller.askLeader("getSeq", { key: RUNS_KEY, count });
    if (reply.type === "answer") return blockSizes(least, reply.value.start / BigInt(count));
    const isTooLarge = reply.type === "status" && reply.code === Status.INVALID_ARGUMENT;
    if (!isTooLarge) return blockSizes(least, BigInt(Date.now())); // most likely a free number, too
  }
  return blockSizes(1, 0n);
}
