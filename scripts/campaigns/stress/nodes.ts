/** Three real nodes, with proxies on the peer links and on the client connections. */
import { unreachable } from "../../../src/lib/base/invariant.ts";
import { parseFailures } from "../../../src/testing/failpoints/schedule.ts";
import type { ServedNodes } from "../../../test/support/processes/cluster-run.ts";
import {
  NODES,
  type NodeNumber,
  OracleCluster,
} from "../../../test/support/processes/oracle-cluster.ts";
import { type Link, PeerLinks } from "../../../test/support/processes/peer-links.ts";
import { ArmedNode } from "../../../test/support/processes/programs/failing-node.ts";
import { until } from "../../../test/support/until.ts";
import { type Action, type Blow, FAILURES, parseBlow, type Target } from "./schedule.ts";

/** The node number that represents all clients in a link. */
const CLIENTS = 0;
const SLOW_MS = 100;
/** Makes SIGUSR2 set a node's wall clock three days ahead. The monotonic clock is unaffected. */
const CLOCK = {
  CLOCK_BEHIND_MS: "",
  NODE_OPTIONS: `--import ${new URL("../../../test/support/processes/programs/shifted-clock.js", import.meta.url).href}`,
};

/** Ends a fault. Returns whether it occurred, because some failpoints are never reached. */
export type Undo = () => Promise<boolean>;

/** A cluster into which faults can be injected. */
export interface StruckNodes extends ServedNodes {
  readonly pids: readonly number[];
  /** @returns a function that ends the fault and reports whether every part of it occurred */
  strike(blows: readonly Blow[]): Promise<Undo>;
  /** Resolves when all nodes are running and have nearly caught up with the leader. */
  waitForCatchUp(): Promise<void>;
}

export class StressedNodes implements StruckNodes {
  readonly #cluster: OracleCluster;
  readonly #doors: PeerLinks;

  private constructor(cluster: OracleCluster, doors: PeerLinks) {
    this.#cluster = cluster;
    this.#doors = doors;
  }

  /** @param args further flags of every node */
  static async start(args: readonly string[]): Promise<StressedNodes> {
    let ports: readonly number[] = [];
    const doors = await PeerLinks.open(NODES, (node) => ports[node - 1] ?? 0, CLIENTS);
    // Nodes redirect clients to each other, and the redirects must also lead through the proxies.
    const clients = NODES.map((node) => `${node}=${doors.address(node)}`).join(",");
    const cluster = await OracleCluster.start({
      args: ["--tso-peers", clients, ...args],
      fails: true,
      env: () => CLOCK,
    });
    ports = cluster.endpoints.map((endpoint) => Number(endpoint.split(":")[1]));
    return new StressedNodes(cluster, doors);
  }

  get endpoints(): readonly string[] {
    return NODES.map((node) => this.#doors.address(node));
  }

  get pids(): readonly number[] {
    return this.#cluster.pids;
  }

  checkNodes(): void {
    this.#cluster.checkNodes();
  }

  allAnswer(): Promise<void> {
    return this.#cluster.allAnswer();
  }

  waitForCatchUp(): Promise<void> {
    return this.#cluster.waitForCatchUp();
  }

  saveLogs(folder: string): void {
    this.#cluster.saveLogs(folder);
  }

  async end(): Promise<void> {
    this.#doors.close();
    await this.#cluster.end();
  }

  async strike(blows: readonly Blow[]): Promise<Undo> {
    const leader = await until("a node serves", () => this.#cluster.leader());
    const undo: (Undo | undefined)[] = [];
    for (const blow of blows) {
      const parsed = parseBlow(blow);
      if (parsed !== undefined) {
        undo.push(await this.#hit(parsed.action, nodeOf(parsed.target, leader)));
      }
    }
    return async () => {
      this.#cluster.links.heal();
      // Requests that clients have abandoned must not arrive later. See `ClusterRun.settle`.
      const isClients = blows.some((blow) => blow.includes("clients"));
      if (isClients) for (const to of NODES) this.#doors.cut({ from: CLIENTS, to });
      this.#doors.heal();
      let hasHappened = true;
      for (const each of undo) if ((await each?.()) === false) hasHappened = false;
      return hasHappened;
    };
  }

  #hit(action: Action, node: NodeNumber): Undo | undefined | Promise<Undo> {
    const others = NODES.filter((other) => other !== node);
    const said = others.map((to): Link => ({ from: node, to }));
    const heard = others.map((from): Link => ({ from, to: node }));
    const { links } = this.#cluster;
    const door = { from: CLIENTS, to: node };
    const each = (some: readonly Link[], act: (link: Link) => void): undefined => {
      for (const link of some) act(link);
    };
    switch (action) {
      case "kill":
      case "restart":
        return this.#end(node, action === "kill" ? "SIGKILL" : "SIGTERM");
      case "pause":
        this.#cluster.signal(node, "SIGSTOP");
        return async () => {
          this.#cluster.signal(node, "SIGCONT");
          return true;
        };
      case "isolate":
        return each([...said, ...heard], (link) => links.hold(link));
      case "mute":
        return each(said, (link) => links.hold(link));
      case "deafen":
        return each(heard, (link) => links.hold(link));
      case "slow peers of":
        return each([...said, ...heard], (link) => links.delay(link, SLOW_MS));
      case "cut peers of":
        return each([...said, ...heard], (link) => links.cut(link));
      case "half-open peers of":
        return each([...said, ...heard], (link) => links.halve(link));
      case "hold clients of":
        return each([door], (link) => this.#doors.hold(link));
      case "slow clients of":
        return each([door], (link) => this.#doors.delay(link, SLOW_MS));
      case "cut clients of":
        return each([door], (link) => this.#doors.cut(link));
      case "half-open clients of":
        return each([door], (link) => this.#doors.halve(link));
      case "jump clock of":
        this.#cluster.process(node).signal("SIGUSR2");
        return () => this.#end(node, "SIGTERM")();
      case "slow disk of":
      case "fill disk of":
      case "kill after write of":
      case "kill after grant of":
      case "lose answers of":
      case "lose acknowledgements of":
        return this.#fail(node, FAILURES[action]);
      default:
        return unreachable(action);
    }
  }

  #end(node: NodeNumber, signal: "SIGKILL" | "SIGTERM"): Undo {
    this.#cluster.signal(node, signal);
    return async () => {
      const { code, stderr } = await this.#cluster.ended(node);
      if (signal === "SIGTERM" && code !== 0) {
        throw new Error(`node ${node} exited with ${code} after SIGTERM:\n${stderr}`);
      }
      this.#cluster.restart(node, CLOCK);
      return true;
    };
  }

  async #fail(node: NodeNumber, failures: string): Promise<Undo> {
    const [failure] = parseFailures(failures);
    if (failure === undefined) throw new RangeError("there is no failure to arm");
    const isFatal = failure.action === "kill" || failure.action === "error";
    if (isFatal) this.#cluster.node(node).mayEnd = true;
    const armed = await ArmedNode.arm(this.#cluster.process(node), failure, { seed: 0 });
    return async () => {
      await armed.order({ type: "disarm" });
      if (isFatal && armed.hasHappened) {
        await until(`node ${node} ends`, () => armed.running.isOver || undefined);
        armed.checkEnd(await this.#cluster.ended(node));
        this.#cluster.restart(node, CLOCK);
      } else if (isFatal) {
        this.#cluster.node(node).mayEnd = false;
      }
      return armed.hasHappened;
    };
  }
}

function nodeOf(target: Target, leader: NodeNumber): NodeNumber {
  switch (target) {
    case "leader":
      return leader;
    case "follower":
      return next(leader);
    case "node 1":
      return 1;
    case "node 2":
      return 2;
    case "node 3":
      return 3;
    default:
      return unreachable(target);
  }
}

function next(node: NodeNumber): NodeNumber {
  if (node === 1) return 2;
  return node === 2 ? 3 : 1;
}
