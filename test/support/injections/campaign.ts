/**
 * Runs injections in batches, each on new nodes. After a batch, checkers check all answers that
 * clients got, and the states of the nodes are compared.
 */
import { ClusterRun, type Load, type ServedNodes } from "../processes/cluster-run.ts";
import { DirectCallers } from "../processes/direct-callers.ts";
import { compareStates } from "../processes/node-states.ts";
import { OracleCluster } from "../processes/oracle-cluster.ts";
import { SingleNode } from "../processes/single-node.ts";
import { injectIntoClient } from "./client-injections.ts";
import { injectIntoCluster } from "./cluster-injections.ts";
import { formCluster } from "./forming-injections.ts";
import { type Injection, injectionText } from "./injection.ts";
import type { Outcome } from "./outcome.ts";
import { injectIntoSingleNode } from "./single-injections.ts";

/**
 * The history of a batch is checked as a whole: a longer one takes longer, and its violations are
 * harder to trace to one failure.
 */
const BATCH = 25;
/** The load is light, because the nodes need the CPU for their frequent restarts. */
const LOAD: Load = { processes: 2, callers: 24, progress: 30 };
/** The grace period is short, because a stopping node waits this long for a dropped call. */
const NODE_ARGS = ["--shutdown-grace", "1s"] as const;

export interface BatchOptions {
  readonly seed: number;
  /** No injection begins once this returns true. */
  readonly isOver?: () => boolean;
  readonly onOutcome: (injection: Injection, outcome: Outcome) => void;
}

/** The command that runs these injections again. */
export function commandOf(injections: readonly Injection[], seed: number): string {
  return `npm run failpoints -- --seed ${seed} --failures "${injections.map(injectionText).join(" ")}"`;
}

/**
 * Groups injections that can share their nodes, and keeps their order. Those on a single server
 * need a server of their own, and a cluster can fail only once while it is being formed.
 */
export function batchesOf(injections: readonly Injection[]): readonly (readonly Injection[])[] {
  const forming = injections.filter(({ role }) => role === "forming");
  const single = injections.filter(({ role }) => role === "single");
  const others = injections.filter(({ role }) => role !== "single" && role !== "forming");
  const clusters = Math.max(forming.length, Math.ceil(others.length / BATCH));
  const onClusters = split(others, clusters).map((batch, index) => [
    ...forming.slice(index, index + 1),
    ...batch,
  ]);
  const lastOf = (batch: readonly Injection[]): number =>
    injections.indexOf(batch.at(-1) as Injection);
  return [...onClusters, ...split(single, Math.ceil(single.length / BATCH))]
    .filter((batch) => batch.length > 0)
    .sort((a, b) => lastOf(a) - lastOf(b));
}

/** Splits `items` into `count` parts of about the same size. */
function split<T>(items: readonly T[], count: number): readonly (readonly T[])[] {
  const at = (part: number): number => Math.ceil((part * items.length) / count);
  return Array.from({ length: count }, (_, part) => items.slice(at(part), at(part + 1)));
}

/**
 * @param batch an element of the result of `batchesOf`
 * @returns the problems. If there are any, the history and the nodes' logs are saved.
 */
export function runBatch(
  batch: readonly Injection[],
  options: BatchOptions,
): Promise<readonly unknown[]> {
  return batch[0]?.role === "single" ? onSingleNode(batch, options) : onCluster(batch, options);
}

async function onSingleNode(
  batch: readonly Injection[],
  options: BatchOptions,
): Promise<readonly unknown[]> {
  const run = await ClusterRun.on(await SingleNode.start(NODE_ARGS), options.seed, LOAD);
  return findViolationsAndEnd(run, async () => {
    await injectAll(batch, options, (injection) =>
      injectIntoSingleNode(run, injection, options.seed),
    );
    return run.findViolations();
  });
}

async function onCluster(
  batch: readonly Injection[],
  options: BatchOptions,
): Promise<readonly unknown[]> {
  const { seed, onOutcome } = options;
  const [first] = batch;
  const nodes = { fails: true, args: NODE_ARGS };
  const forming = first?.role === "forming" ? first : undefined;
  const formed = forming && (await formCluster(nodes, forming, seed));
  const startedAt = performance.now();
  const run = await ClusterRun.on(
    formed?.cluster ?? (await OracleCluster.start(nodes)),
    seed,
    LOAD,
  );
  if (forming !== undefined && formed !== undefined) {
    onOutcome(forming, { ...formed.count, servedAgainMs: performance.now() - startedAt });
  }
  const direct = new DirectCallers(run.cluster.endpoints);
  return findViolationsAndEnd(run, async () => {
    const rest = batch.slice(forming === undefined ? 0 : 1);
    try {
      await injectAll(rest, options, (injection) =>
        (injection.role === "client" ? injectIntoClient : injectIntoCluster)(run, injection, seed),
      );
    } finally {
      run.join(await direct.stop());
    }
    return [...(await run.findViolations()), ...(await compareStates(run.cluster))];
  });
}

async function injectAll(
  injections: readonly Injection[],
  { isOver, onOutcome }: BatchOptions,
  inject: (injection: Injection) => Promise<Outcome>,
): Promise<void> {
  for (const injection of injections) {
    if (isOver?.()) return;
    const outcome = await inject(injection).catch((error: unknown) => {
      throw new Error(
        `${injectionText(injection)}: ${error instanceof Error ? error.stack : error}`,
      );
    });
    onOutcome(injection, outcome);
  }
}

async function findViolationsAndEnd<Nodes extends ServedNodes>(
  run: ClusterRun<Nodes>,
  check: () => Promise<readonly unknown[]>,
): Promise<readonly unknown[]> {
  const problems = await check().catch((error: unknown) => [error]);
  if (problems.length > 0) run.save();
  await run.end();
  return problems;
}
