/**
 * Injects a failure into a server without a cluster, and starts the server again. Answers that
 * clients got before must hold afterwards.
 */
import type { Prng } from "../../../src/lib/base/prng.ts";
import type { ClusterRun } from "../processes/cluster-run.ts";
import { ArmedNode } from "../processes/programs/failing-node.ts";
import type { SingleNode } from "../processes/single-node.ts";
import { until } from "../until.ts";
import { type Injection, isFatal, prngOf } from "./injection.ts";
import { triggerOf } from "./matrix.ts";
import { KILL_STALLED, type Outcome, timed, waitForFailure } from "./outcome.ts";

/** @throws Error if the server does not serve again, or exits unexpectedly */
export async function injectIntoSingleNode(
  run: ClusterRun<SingleNode>,
  injection: Injection,
  seed: number,
): Promise<Outcome> {
  const node = run.cluster;
  const prng = prngOf(seed, injection);
  const armed = await run.strike(() => trigger(node, injection, prng, seed));
  const isBroken = (await waitForFailure([armed], prng)) && isFatal(injection);
  if (injection.failure.action === "stall" && !node.isStopped && prng.chance(KILL_STALLED)) {
    node.stop("SIGKILL");
  }
  await armed.order({ type: "release" });
  await armed.order({ type: "disarm" });

  // A fatal failure ends the server; otherwise it is stopped here.
  if (!isBroken && !node.isStopped) node.stop(prng.pick(["SIGKILL", "SIGTERM"]));
  const ended = await until("the server ends", () =>
    armed.running.isOver ? node.server.process.ended : undefined,
  );
  const isStopped = node.isStopped && (ended.signal === "SIGKILL" || ended.code === 0);
  if (!isStopped) armed.checkEnd(ended);
  node.server.launch();
  const servedAgainMs = await timed(() => run.progress());
  await run.settle();
  return { ...armed.count, servedAgainMs };
}

async function trigger(
  node: SingleNode,
  injection: Injection,
  prng: Prng,
  seed: number,
): Promise<ArmedNode> {
  const { failure } = injection;
  const trigger = triggerOf(failure.site, "single");
  if (trigger === "start") {
    node.stop(prng.pick(["SIGKILL", "SIGTERM"]));
    await node.server.process.ended;
    node.server.launch(ArmedNode.atStart(failure, { seed }));
    node.server.mayEnd = isFatal(injection);
    return ArmedNode.startedWith(node.server.process, failure);
  }
  node.server.mayEnd = isFatal(injection);
  const armed = await ArmedNode.arm(node.server.process, failure, {
    seed,
    rolls: trigger === "roll",
  });
  if (trigger === "stop") node.stop("SIGTERM");
  return armed;
}
