/**
 * Injects a failure into a running cluster while clients make all kinds of calls. Afterwards all
 * nodes run again, have the same log, and serve.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { FailpointName } from "../../../src/lib/base/failpoint-sites.ts";
import type { Prng } from "../../../src/lib/base/prng.ts";
import type { ScheduledFailure } from "../../../src/testing/failpoints/schedule.ts";
import type { ClusterRun } from "../processes/cluster-run.ts";
import { NODES, type NodeNumber, type OracleCluster } from "../processes/oracle-cluster.ts";
import { ArmedNode, type ArmOrder, type SiteCount } from "../processes/programs/failing-node.ts";
import type { Ended } from "../processes/server-process.ts";
import { until } from "../until.ts";
import { type Injection, isFatal, prngOf } from "./injection.ts";
import { type Trigger, triggerOf } from "./matrix.ts";
import { KILL_STALLED, type Outcome, timed, waitForFailure } from "./outcome.ts";

/** @throws Error if the cluster does not recover, or a node exits unexpectedly */
export function injectIntoCluster(
  run: ClusterRun,
  injection: Injection,
  seed: number,
): Promise<Outcome> {
  return new ClusterInjection(run, injection, seed).run();
}

class ClusterInjection {
  readonly #run: ClusterRun;
  readonly #cluster: OracleCluster;
  readonly #injection: Injection;
  readonly #prng: Prng;
  readonly #seed: number;
  readonly #armed = new Map<NodeNumber, ArmedNode>();
  /** Nodes that were killed or asked to end. */
  readonly #stopped = new Set<NodeNumber>();

  constructor(run: ClusterRun, injection: Injection, seed: number) {
    this.#run = run;
    this.#cluster = run.cluster;
    this.#injection = injection;
    this.#prng = prngOf(seed, injection);
    this.#seed = seed;
  }

  async run(): Promise<Outcome> {
    const { role, failure } = this.#injection;
    const leader = await until("a node serves", () => this.#cluster.leader());
    await this.#run.strike(() => this.#trigger(triggerOf(failure.site, role), leader));
    const hasHappened = await waitForFailure(this.#all, this.#prng);
    if (hasHappened && role === "leader" && isHangingDisk(failure) && this.#prng.chance(0.5)) {
      await this.#waitForSuccessor(leader);
    }
    if (role === "next") {
      // one candidate with this failure is enough
      for (const each of this.#all) if (!each.hasHappened) await each.order({ type: "disarm" });
    }
    for (const [node, armed] of this.#armed) {
      if (armed.hasHappened && failure.action === "stall" && this.#prng.chance(KILL_STALLED)) {
        this.#stop(node, "SIGKILL");
      } else {
        await armed.order({ type: "release" });
      }
    }
    const servedAgainMs = await timed(() => this.#serveAgain());
    await this.#recover();
    const counts = this.#all.map(({ count }) => count);
    const sum = (of: keyof SiteCount): number => counts.reduce((sum, count) => sum + count[of], 0);
    return { reached: sum("reached"), happened: sum("happened"), servedAgainMs };
  }

  get #all(): readonly ArmedNode[] {
    return [...this.#armed.values()];
  }

  async #trigger(trigger: Trigger, leader: NodeNumber): Promise<void> {
    const { role } = this.#injection;
    const others = othersThan(leader);
    const [one, other] = this.#prng.chance(0.5) ? others : ([others[1], others[0]] as const);
    const target = role === "leader" ? leader : one;
    if (trigger === "behind") return this.#fallBehind(target, { isArmed: true });

    // either of the other two may be elected, or promise first
    const isBeforeElection = role === "next" || trigger === "election";
    const involved = trigger === "serve" ? [leader, other] : [target];
    const armed = isBeforeElection ? others : involved;
    await Promise.all(armed.map((node) => this.#arm(node, { rolls: trigger === "roll" })));
    if (isBeforeElection) {
      return this.#stop(
        leader,
        this.#injection.failure.site === "peers/lost"
          ? "SIGKILL"
          : this.#prng.pick(["SIGKILL", "SIGTERM"]),
      );
    }
    switch (trigger) {
      case "stop":
        return this.#stop(target, "SIGTERM");
      case "loss":
        return this.#stop(role === "leader" ? one : other, "SIGKILL");
      case "serve":
        return this.#fallBehind(one, { isArmed: false });
      case "cut":
        for (const peer of othersThan(target)) this.#cluster.links.cut({ from: target, to: peer });
        return;
      case "replaced":
        for (const peer of othersThan(target)) {
          this.#cluster.links.halve({ from: peer, to: target });
        }
        return;
      default: // the calls of clients reach the site
    }
  }

  async #arm(node: NodeNumber, options: Pick<ArmOrder, "rolls">): Promise<void> {
    const { role, failure } = this.#injection;
    const first: FailpointName = "log/before-prepare";
    const after =
      role === "next" && failure.site !== first && failure.site !== "peers/lost"
        ? first
        : undefined;
    if (isFatal(this.#injection)) this.#cluster.node(node).mayEnd = true;
    this.#armed.set(
      node,
      await ArmedNode.arm(this.#cluster.process(node), failure, {
        seed: this.#seed,
        after,
        ...options,
      }),
    );
  }

  #stop(node: NodeNumber, signal: "SIGKILL" | "SIGTERM"): void {
    this.#cluster.signal(node, signal);
    this.#stopped.add(node);
  }

  /**
   * Keeps the node down until the others have deleted entries that it lacks, so that it needs a
   * snapshot.
   */
  async #fallBehind(node: NodeNumber, { isArmed }: { readonly isArmed: boolean }): Promise<void> {
    const { failure } = this.#injection;
    const last = await until(
      "the node reports the end of its log",
      async () => (await this.#cluster.node(node).status())?.log?.last,
    );
    this.#cluster.signal(node, "SIGKILL");
    await this.#cluster.ended(node);
    await until("the others have deleted entries that it lacks", async () => {
      const others = await Promise.all(
        othersThan(node).map((each) => this.#cluster.node(each).status()),
      );
      return (
        others.every((status) => status?.log !== undefined && status.log.compactedThrough > last) ||
        undefined
      );
    });
    this.#cluster.restart(
      node,
      isArmed ? ArmedNode.atStart(failure, { seed: this.#seed }) : undefined,
    );
    if (!isArmed) return;
    if (isFatal(this.#injection)) this.#cluster.node(node).mayEnd = true;
    this.#armed.set(node, ArmedNode.startedWith(this.#cluster.process(node), failure));
  }

  /** A leader whose disk hangs must notice that, and step down. */
  async #waitForSuccessor(leader: NodeNumber): Promise<void> {
    await until("another node leads", async () => {
      const next = await this.#cluster.leader();
      return (next !== undefined && next !== leader) || undefined;
    });
  }

  /** Waits until clients are served. Nodes are restarted only if fewer than two are running. */
  async #serveAgain(): Promise<void> {
    const progress = this.#run.progress().then(() => true);
    progress.catch(() => undefined); // awaited below, but it may reject before that
    do {
      if (this.#gone.length > 1) await this.#restart();
    } while (!(await Promise.race([progress, delay(50, false)])));
  }

  /** Ends the failure, and returns when all nodes run and have the same log. */
  async #recover(): Promise<void> {
    const { action, ms = 0 } = this.#injection.failure;
    this.#cluster.links.heal();
    for (const each of this.#all) await each.order({ type: "disarm" });
    if (action === "delay") await delay(ms); // A delay may have just begun.
    await this.#restart();
    for (const node of this.#armed.keys()) this.#cluster.node(node).mayEnd = false;
    await this.#cluster.waitForCatchUp();
    await this.#run.settle();
  }

  /** Nodes whose newest process has ended, or is about to. */
  get #gone(): readonly NodeNumber[] {
    const isBroken = ({ running, isEnding }: ArmedNode, node: NodeNumber): boolean =>
      isEnding && running === this.#cluster.process(node);
    return NODES.filter((node) => {
      const armed = this.#armed.get(node);
      return this.#stopped.has(node) || (armed !== undefined && isBroken(armed, node));
    });
  }

  async #restart(): Promise<void> {
    for (const node of this.#gone) {
      this.#checkEnd(node, await this.#cluster.ended(node));
      this.#stopped.delete(node);
      this.#cluster.restart(node);
    }
  }

  /** Accepts the end of a node that was stopped, or that its injected failure has ended. */
  #checkEnd(node: NodeNumber, ended: Ended): void {
    const { code, signal, stderr } = ended;
    if (this.#stopped.has(node) && (signal === "SIGKILL" || code === 0)) return;
    const armed = this.#armed.get(node);
    if (armed === undefined) {
      throw new Error(`node ${node} ended with ${signal ?? code} after a signal:\n${stderr}`);
    }
    armed.checkEnd(ended);
  }
}

function isHangingDisk({ site, action }: ScheduledFailure): boolean {
  return action === "stall" && (site.startsWith("journal/") || site.startsWith("log/"));
}

function othersThan(node: NodeNumber): readonly [NodeNumber, NodeNumber] {
  const [one = 1, other = 2] = NODES.filter((each) => each !== node);
  return [one, other];
}
