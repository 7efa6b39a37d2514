/**
 * Injects a failure into a process that runs clients. The cluster must continue, and every sequence
 * number that the process may have taken is passed to the checkers.
 */
import { fileURLToPath } from "node:url";
import { formatFailures } from "../../../src/testing/failpoints/schedule.ts";
import { Seen } from "../processes/client-history.ts";
import { type ClusterRun, KEYS } from "../processes/cluster-run.ts";
import {
  type ClientNews,
  type FailingClientOptions,
  readNews,
} from "../processes/programs/failing-client-news.ts";
import { ArmedNode } from "../processes/programs/failing-node.ts";
import { Processes, type Running } from "../processes/server-process.ts";
import { until } from "../until.ts";
import { type Injection, prngOf } from "./injection.ts";
import { triggerOf } from "./matrix.ts";
import { type Outcome, timed, waitForFailure } from "./outcome.ts";

const PROGRAM = fileURLToPath(new URL("../processes/programs/failing-client.ts", import.meta.url));
const CALLERS = 8;
/** The next caller ID. The callers of all other clients have lower IDs. */
let nextCaller = 1_000_000;

/** @throws Error if the cluster stops serving, or the client process exits unexpectedly */
export async function injectIntoClient(
  run: ClusterRun,
  injection: Injection,
  seed: number,
): Promise<Outcome> {
  const { failure } = injection;
  const processes = new Processes();
  const options: FailingClientOptions = {
    endpoints: run.cluster.endpoints,
    keys: KEYS,
    callers: CALLERS,
    firstCaller: nextCaller,
    failures: formatFailures([failure]),
    seed,
  };
  nextCaller += CALLERS;
  try {
    const running = processes.start([JSON.stringify(options)], { script: PROGRAM });
    const armed = ArmedNode.startedWith(running, failure);
    if (triggerOf(failure.site, "client") === "loss") await restartLeader(run, running);
    await waitForFailure([armed], prngOf(seed, injection));
    if (!running.isOver) running.signal("SIGTERM");
    const { code, signal, stdout, stderr } = await running.ended;
    if (code !== 0 && !(signal === "SIGKILL" && failure.action === "kill")) {
      throw new Error(`the clients ended with ${signal ?? code}:\n${stderr}`);
    }
    run.join(seenIn(readNews(stdout)));
    const servedAgainMs = await timed(() => run.progress());
    await run.settle();
    return { ...armed.count, servedAgainMs };
  } finally {
    await processes.end();
  }
}

/** Stops the leader once the clients have had an answer, and starts it again. */
async function restartLeader({ cluster }: ClusterRun, clients: Running): Promise<void> {
  await until(
    "the clients are served",
    () => clients.isOver || clients.stdout.includes("\n") || undefined,
  );
  const leader = await until("a node serves", () => cluster.leader());
  cluster.signal(leader, "SIGTERM");
  await cluster.ended(leader);
  cluster.restart(leader);
  await cluster.waitForCatchUp();
}

/** Builds the history of a process that has exited. Its unanswered calls count as ended. */
function seenIn(news: readonly ClientNews[]): Seen {
  const seen = new Seen();
  const open = new Map<number, Seen["sequences"][number]>();
  for (const each of news) {
    if (each.type === "timestamp") {
      seen.timestamps.push(each.grant);
    } else if (each.type === "wrong") {
      seen.unexpected.push(each.detail);
    } else if (each.type === "asks") {
      open.set(each.request.caller, each.request);
    } else {
      open.delete(each.request.caller);
      if (!each.isRefused) seen.sequences.push(each.request);
    }
  }
  const endedAt = process.hrtime.bigint();
  for (const request of open.values()) seen.sequences.push({ ...request, endedAt });
  return seen;
}
