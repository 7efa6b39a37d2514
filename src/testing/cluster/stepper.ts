/**
 * Advances a simulated cluster event by event, until a time has passed or the nodes have reached a
 * goal. The phases of a run are written in these terms.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import type { Cluster } from "./cluster.ts";
import type { Faults } from "./faults.ts";
import { Violation } from "./observed.ts";
import type { SimulatedProcess } from "./process.ts";
import type { SafetyChecker } from "./safety/safety.ts";
import type { ClusterSettings } from "./settings.ts";
import type { ClusterUsers } from "./users.ts";

// These three durations are in election timeouts of the slowest node.
/** How long a healed quorum may take without any progress. */
const SETTLES_WITHIN = 60;
/** How long healed nodes may take without any progress until they are in the same state. */
export const CONVERGES_WITHIN = 40;
/** How long a probing client waits for each response. */
export const PROBE_PATIENCE = 20;
export const CHECK_EVERY_US = 5_000;
/** The longest that a fetch may wait for its source, as a multiple of `snapshotTicks` (rule C5). */
const FETCH_TIMEOUTS = 8;

/** Yields whenever asynchronous code of the users has to run. */
export type Steps<T = void> = Generator<void, T, void>;

export interface StepperParts {
  readonly seed: number;
  readonly settings: ClusterSettings;
  readonly cluster: Cluster;
  readonly safety: SafetyChecker;
  readonly faults: Faults;
  readonly users: ClusterUsers;
}

export class Stepper {
  readonly seed: number;
  readonly settings: ClusterSettings;
  readonly cluster: Cluster;
  readonly safety: SafetyChecker;
  readonly faults: Faults;
  readonly users: ClusterUsers;
  /** The election timeout of the slowest node, plus one step if disks or links are slow. */
  readonly electionUs: number;
  /** The faults that the phases inject themselves. Like random ones, each can cause an election. */
  disruptions = 0;

  constructor({ seed, settings, cluster, safety, faults, users }: StepperParts) {
    this.seed = seed;
    this.settings = settings;
    this.cluster = cluster;
    this.safety = safety;
    this.faults = faults;
    this.users = users;
    this.electionUs =
      cluster.options.electionTicks * Math.max(...settings.ticksUs) + (settings.slow?.stepUs ?? 0);
  }

  /** The running processes of members, without an impostor. */
  get processes(): SimulatedProcess[] {
    const members = new Set(this.safety.configuration.members.map(({ id }) => id));
    return this.cluster.nodes.flatMap(({ id, process }) =>
      process === undefined || !members.has(id) ? [] : [process],
    );
  }

  /** All nodes except those that never joined or were shut down after their removal. */
  get started(): readonly number[] {
    return this.cluster.nodes
      .filter(({ disk, isRetired }) => disk.boot > 0 && !isRetired)
      .map(({ index }) => index);
  }

  /** Handles the next event. @returns whether asynchronous code of the users has to run now */
  step(): boolean {
    const event = this.cluster.next();
    switch (event.type) {
      case "call":
        event.run();
        break;
      case "fault":
        this.faults.onFault(event.fault);
        break;
      case "repair":
        this.faults.onRepair(event.repair);
        break;
      default:
        this.cluster.handle(event);
    }
    return this.users.takeWake?.() ?? false;
  }

  *stepUntil(time: number): Steps {
    while (this.cluster.now < time) if (this.step()) yield;
  }

  heal(nodes: readonly number[]): void {
    this.faults.heal(nodes);
    if (this.settings.nearlyFull === true) {
      for (const index of nodes) this.cluster.setRoom(index, "low");
    }
  }

  /** Runs until a client of each of these nodes has had a proposal decided. */
  *requireDecisions(nodes: readonly number[]): Steps {
    const began = this.cluster.now;
    this.users.probe(nodes, PROBE_PATIENCE * this.electionUs);
    const limitUs = SETTLES_WITHIN * this.electionUs + this.#findStallDelay(nodes);
    let lastProgress = -1;
    let progressAt = began;
    while (this.users.probing) {
      if (this.step()) yield;
      const { now, nodes: all } = this.cluster;
      // A leader outside the healed quorum may keep leading over bad links. It then decides slowly,
      // or waits for a member that catches up slowly. Neither is an error as long as some node
      // keeps deciding entries.
      const progress = all.reduce<number>(
        (sum, { disk }) => sum + disk.image.decidedThrough,
        this.safety.chosenThrough,
      );
      if (progress > lastProgress) progressAt = now;
      lastProgress = progress;
      if (now > progressAt + limitUs || now > began + 10 * limitUs) {
        throw new Violation(
          "liveness",
          "a healed quorum decides the proposals of its clients",
          this.state(),
        );
      }
    }
  }

  /**
   * The limit of the guarantee "A connected majority elects a leader". If a node answers heartbeats
   * but delivers no facts, a lagging node waits for the timeout of its fetch (C5), or until it stops
   * protecting that leader (E3). E3 has no upper bound, so the check uses that of C5 for both.
   * @returns the longest timeout of a fetch, or 0 if these nodes have no such source
   */
  #findStallDelay(nodes: readonly number[]): number {
    const { lanes, options } = this.cluster;
    if (!lanes.stallsTransfersTo(nodes)) return 0;
    return FETCH_TIMEOUTS * options.snapshotTicks * Math.max(...this.settings.ticksUs);
  }

  /**
   * Heals these nodes and runs until they are in the same state. They may take any time as long as
   * they make progress.
   * @returns how long that took, in virtual ms
   */
  *requireConvergence(nodes: readonly number[]): Steps<number> {
    const began = this.cluster.now;
    this.cluster.note(undefined, "everything is healed");
    this.heal(nodes);
    let lastProgress = -1;
    /**
     * The most snapshot bytes that each node has received since it last applied anything. Restarting
     * a transfer is not progress, but downloading another snapshot after installing one is.
     */
    const received = new Map<NodeId, { readonly applied: number; readonly bytes: number }>();
    let checkAt = began;
    let progressAt = began;
    for (;;) {
      const { events } = this.cluster.counts;
      if (this.step()) yield;
      // Frozen fault events are still queued here, but a replay from a script does not have them.
      // They are not counted, so only counted events may trigger the check. Then a run and its
      // replay check at the same times.
      if (this.cluster.now < checkAt || this.cluster.counts.events === events) continue;
      checkAt = this.cluster.now + CHECK_EVERY_US;
      const { founders } = this.settings;
      const wanted =
        founders === undefined ? nodes.length : this.safety.configuration.members.length;
      if (this.#isConverged(wanted)) break;
      const progress = this.processes.reduce((total, { node, turn }) => {
        const applied = turn.appliedThrough;
        const earlier = received.get(node);
        const bytes = Math.max(
          earlier?.applied === applied ? earlier.bytes : 0,
          turn.snapshotProgress.receiving?.bytes ?? 0,
        );
        received.set(node, { applied, bytes });
        return total + bytes + applied;
      }, 0);
      if (progress !== lastProgress) progressAt = this.cluster.now;
      lastProgress = progress;
      if (this.cluster.now > progressAt + CONVERGES_WITHIN * this.electionUs) {
        throw new Violation("convergence", "healed nodes reach the same state", this.state());
      }
    }
    this.safety.checkConvergence(this.processes);
    return (this.cluster.now - began) / 1000;
  }

  #isConverged(nodes: number): boolean {
    if (this.users.openRequests > 0) return false;
    const processes = this.processes;
    if (processes.length < nodes) return false;
    const through = this.safety.chosenThrough;
    const allCaughtUp = processes.every(
      ({ turn, disk }) => turn.appliedThrough === through && disk.image.decidedThrough === through,
    );
    return allCaughtUp && this.users.agree(processes);
  }

  /** The state of all nodes, for the details of a violation. */
  state(): Record<string, unknown> {
    const nodes = this.cluster.nodes.map(({ id, process, disk }) =>
      nodeState(id, process, disk.image.decidedThrough),
    );
    return {
      chosenThrough: this.safety.chosenThrough,
      openRequests: this.users.openRequests,
      nodes,
    };
  }
}

function nodeState(
  id: NodeId,
  process: SimulatedProcess | undefined,
  decidedThrough: number,
): object {
  if (process === undefined) return { id, down: true, decidedThrough };
  const { role, ballot, happy, image, sizes } = process.turn.replica.inspect();
  const { paused, boot, turn } = process;
  const applied = turn.appliedThrough;
  return {
    id,
    boot,
    paused,
    role,
    ballot,
    happy,
    promised: image.promised,
    accepted: image.accepted,
    last: image.last,
    decidedThrough,
    applied,
    sizes,
  };
}
