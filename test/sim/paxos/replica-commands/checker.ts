/**
 * Checks every turn and every write of a cluster. The simulator's `SafetyChecker` fails when damage
 * shows, which often takes several more faults. The checks in `rules/` fail as soon as a rule of
 * docs/internals/protocol.md is broken, because they compare a node's beliefs with its evidence.
 */
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { AppliedAt } from "../../../../src/log.ts";
import { epochOf } from "../../../../src/paxos/core/model/ballot.ts";
import type { Input } from "../../../../src/paxos/core/model/effects.ts";
import type { CoreOptions } from "../../../../src/paxos/core/model/options.ts";
import type { Actions } from "../../../../src/paxos/turn/actions.ts";
import type { Turn } from "../../../../src/paxos/turn/turn.ts";
import type { ObservedDisk } from "../../../../src/testing/cluster/observed.ts";
import { SafetyChecker } from "../../../../src/testing/cluster/safety/safety.ts";
import type { ClusterNode, Disk } from "../../../support/paxos/paxos-cluster.ts";
import { DurabilityRules } from "./rules/durability.ts";
import { checkDisksRecover, ElectionRules } from "./rules/elections.ts";
import { FetchRules } from "./rules/fetches.ts";
import { IdentityRules } from "./rules/identity.ts";
import { MemberRules } from "./rules/members.ts";
import { OutcomeRules } from "./rules/outcomes.ts";
import { ReadRules } from "./rules/reads.ts";
import { ReplicationRules } from "./rules/replication.ts";
import { SnapshotRules } from "./rules/snapshots.ts";
import { ClusterHistory, must, type Request, type Rules, type Watched } from "./rules/watched.ts";

const RULES = [
  MemberRules,
  ElectionRules,
  ReplicationRules,
  DurabilityRules,
  FetchRules,
  ReadRules,
  SnapshotRules,
];

interface CheckedProcess {
  readonly watched: Watched;
  readonly rules: readonly Rules[];
  /** Runs after `rules`, because it forgets the requests that have ended. */
  readonly outcomes: OutcomeRules;
}

export class Checker {
  readonly history: ClusterHistory;
  readonly #safety: SafetyChecker;
  readonly #identities = new Map<NodeId, IdentityRules>();
  /** The running processes, except for those on a wrong disk, which only I1 to I4 govern. */
  readonly #processes = new Map<NodeId, CheckedProcess>();
  readonly #disks: ObservedDisk[] = [];

  constructor(core: CoreOptions) {
    this.#safety = new SafetyChecker({ core });
    this.history = new ClusterHistory(this.#safety.chosen);
  }

  /** The requests to this node that have no outcome yet. */
  listOpenRequests(id: NodeId): Request[] {
    return [...(this.#processes.get(id)?.watched.requests.values() ?? [])].map(
      ({ input }) => input,
    );
  }

  onStarted(node: ClusterNode, turn: Turn, isOwnDisk: boolean): void {
    const { id, disk } = node;
    const { state } = turn.replica;
    this.#identities.set(id, new IdentityRules(disk, state));
    if (!isOwnDisk) return;
    this.#disks[id] ??= observe(disk);
    const process = {
      node: id,
      storageId: disk.storageId,
      boot: disk.boot,
      turn,
      disk: this.#disks[id],
    };
    this.#safety.started(process);
    const history = this.#safety.historyOf(process);
    this.history.disks.set(id, history.disk);
    const before = { image: disk.image, log: history.log, role: state.role };
    const watched: Watched = {
      node,
      turn,
      state,
      history,
      cluster: this.history,
      requests: new Map(),
      led: [],
      before,
    };
    const rules = RULES.map((Group) => new Group(watched));
    this.#processes.set(id, { watched, rules, outcomes: new OutcomeRules(watched) });
  }

  onRequest({ id }: ClusterNode, input: Request): void {
    const watched = this.#processes.get(id)?.watched;
    if (watched === undefined) return;
    const { process } = watched.history;
    if (input.type === "propose") this.#safety.proposed(process, input.id, input.payload);
    else this.#safety.asked(process, input.id, input.type === "read" ? "read" : "confirm");
    watched.requests.set(input.id, {
      input,
      turn: this.history.turns,
      version: watched.state.configuration.version,
    });
  }

  onTurn(node: ClusterNode, actions: Actions, inputs: readonly Input[]): void {
    this.history.turns += 1;
    const received = this.#identities.get(node.id)?.onTurn(inputs, actions) ?? [];
    const checked = this.#processes.get(node.id);
    if (checked === undefined) return;
    if (actions.fence !== undefined) {
      must(
        inputs.some(({ type }) => type === "persist-failed"),
        "a disk holds all that its peers have seen from it (I3)",
      );
      this.onStopped(node, actions.settled);
      return;
    }
    const { watched, rules, outcomes } = checked;
    const { state, history, led } = watched;
    this.#safety.turned(history.process, actions);
    if (state.role.type === "leader" && state.role !== led.at(-1)) led.push(state.role);
    const record = { inputs, received, actions };
    for (const group of rules) group.onTurn(record);
    outcomes.onTurn(record);
    watched.before = { image: state.image(), log: history.log, role: state.role };
  }

  onWritten({ id }: ClusterNode): void {
    const process = this.#processes.get(id)?.watched.history.process;
    if (process === undefined) return;
    this.#safety.written(process);
    checkDisksRecover(this.history);
  }

  onApplied({ id }: ClusterNode, { slot, epoch }: AppliedAt, payload: Uint8Array): void {
    const process = this.#processes.get(id)?.watched.history.process;
    if (process === undefined) return;
    this.#safety.applied(process, slot, payload);
    const origin = this.history.chosen.at(slot)?.origin;
    must(
      origin !== undefined && epochOf(origin) === epoch,
      "every node applies an entry with the epoch of its origin",
    );
  }

  /** Even after a crash, this checks the outcomes that a planned stop would have reported. */
  onStopped({ id }: ClusterNode, settled: Actions["settled"] = []): void {
    const checked = this.#processes.get(id);
    this.#processes.delete(id);
    checked?.outcomes.onStop([...settled, ...checked.watched.turn.end()]);
  }
}

function observe(disk: Disk): ObservedDisk {
  return {
    get image() {
      return disk.image;
    },
    entry: (at) => (at > disk.image.compactedThrough ? disk.entries[at - 1] : undefined),
  };
}
