/**
 * Explores every way in which three nodes can form a cluster, breadth first, within limits on ticks
 * and accidents. Every message that was ever sent may arrive at any time, any number of times or
 * never, which covers loss, duplication, delay and reordering. So the network is the union of all
 * sent messages, and a state of the cluster consists of one local state for each node.
 */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { invariant } from "../../../src/lib/base/invariant.ts";
import { type Charter, sameCharter } from "../../../src/paxos/forming/charter.ts";
import type {
  FormingInput,
  FormingOutgoing,
  FormingPeer,
} from "../../../src/paxos/forming/effects.ts";
import { answerForming, Forming } from "../../../src/paxos/forming/forming.ts";
import type { Founding } from "../../../src/paxos/forming/founding.ts";
import { HEARD_TICKS } from "../../../src/paxos/forming/heard-peers.ts";
import type { FormingMessage } from "../../../src/paxos/forming/messages.ts";
import { genesisConfiguration, listed } from "../../support/paxos/forming-world.ts";

export interface FormingScope {
  /** How often each process ticks. Once is enough to form. */
  readonly ticks: number;
  /**
   * The nodes at one of which an accident may happen, once: the process ends with its write lost or
   * kept, or its disk is wiped as well. The next process starts immediately.
   */
  readonly accident?:
    | { readonly at: readonly number[]; readonly how: readonly ("lost" | "kept" | "wipe")[] }
    | undefined;
  /** Whether the first two nodes, once they are formed, may remove the third from the members. */
  readonly removal?: boolean | undefined;
  /**
   * Whether the hellos between nodes 2 and 3 are lost until the network heals. That leaves about a
   * third of the states, and is a published limit (docs/internals/testing.md).
   */
  readonly losesHellos?: boolean | undefined;
}

export interface FormingExploration {
  readonly states: number;
  readonly transitions: number;
  readonly locals: number;
  /** States in which every node is formed. */
  readonly formed: number;
}

interface Said {
  readonly id: number;
  readonly from: FormingPeer;
  readonly to: NodeId;
  readonly message: FormingMessage;
}

/**
 * The local state of one node, with every message that it has sent and every pledge of its disks.
 * Equal states are the same object.
 */
interface Local {
  readonly id: number;
  readonly node: NodeId;
  readonly disk: { readonly storageId: string; readonly founding: Founding };
  /**
   * The inputs of its process since the start, and the disk at that time. Undefined if the process
   * had to exit.
   */
  readonly process:
    | { readonly began: Founding; readonly inputs: readonly FormingInput[] }
    | undefined;
  readonly writing: Founding | undefined;
  readonly troubled: boolean;
  readonly said: readonly Said[];
  readonly pledges: ReadonlyMap<string, Charter>;
  readonly formed: readonly Charter[];
  readonly ticks: number;
  readonly accidents: number;
  /** Whether it knows that `REMOVED` is no member any more. */
  readonly knowsRemoval: boolean;
}

/** The result of one input in a local state. */
interface Outcome {
  readonly next: Local;
  /** Includes the messages that were sent before. */
  readonly sent: readonly Said[];
}

type Act = (typeof ACTS)[number];
const ACTS = ["tick", "write", "lost", "kept", "wipe", "remove"] as const;
const REMOVED = 3 as NodeId;
const NODES = [1, 2, 3] as NodeId[];
/** Enough ticks for a process to doubt its list, and to form afterwards. */
const ROUNDS = HEARD_TICKS + 4;
const LIST = listed(...NODES);

/** @throws InvariantViolation with the path to a state that breaks a rule */
export function exploreForming(scope: FormingScope): FormingExploration {
  return new Explorer(scope).run();
}

class Explorer {
  readonly #scope: FormingScope;
  readonly #locals = new Map<string, Local>();
  readonly #messages = new Map<string, Said>();
  /** Computed steps, by the local state and by the message or act. */
  readonly #outcomes: Map<number, Outcome>[] = [];
  /** States from which the nodes are known to form, or to report why not. */
  readonly #good = new Set<number>();

  constructor(scope: FormingScope) {
    this.#scope = scope;
  }

  run(): FormingExploration {
    const start = NODES.map((node) => this.#begin(node));
    const seen = new Set([keyOf(start)]);
    const states: (readonly Local[])[] = [start];
    let transitions = 0;
    let formed = 0;
    for (let at = 0; at < states.length; at++) {
      const state = states[at] ?? start;
      if (state.every(({ disk }) => disk.founding.type === "formed")) formed += 1;
      this.#checkHealed(state);
      for (const next of this.#nexts(state)) {
        transitions += 1;
        const key = keyOf(next);
        if (seen.has(key)) continue;
        seen.add(key);
        this.#check(next);
        states.push(next);
      }
    }
    return { states: states.length, transitions, locals: this.#locals.size, formed };
  }

  *#nexts(state: readonly Local[]): Generator<readonly Local[]> {
    const { ticks, accident } = this.#scope;
    const isOver = state.some(({ accidents }) => accidents > 0);
    const others = state.filter(({ node }) => node !== REMOVED);
    const mayRemove =
      this.#scope.removal === true && others.every(({ disk }) => disk.founding.type === "formed");
    for (const [index, local] of state.entries()) {
      const after = new Set<Local>([this.#act(local, "write").next]);
      if (local.ticks < ticks) after.add(this.#act(local, "tick").next);
      if (mayRemove && local.node !== REMOVED) after.add(this.#act(local, "remove").next);
      if (!isOver && accident?.at.includes(local.node)) {
        for (const how of accident.how) after.add(this.#act(local, how).next);
      }
      for (const { said } of state) {
        for (const packet of said) {
          if (packet.to === local.node && !this.#isLost(packet)) {
            after.add(this.#deliver(local, packet).next);
          }
        }
      }
      after.delete(local);
      for (const next of after) yield state.with(index, next);
    }
  }

  #isLost({ from, to, message }: Said): boolean {
    const isBetweenOthers = from.node !== 1 && to !== 1;
    return this.#scope.losesHellos === true && message.type === "form-hello" && isBetweenOthers;
  }

  /** Checks the rules between nodes. Those for a single node are checked at each step. */
  #check(state: readonly Local[]): void {
    const isRemoved = state.some(({ knowsRemoval }) => knowsRemoval);
    for (const local of state) {
      // I7.6: a formed cluster rejects only a disk that is not one of its members.
      invariant(
        local.process !== undefined || isWiped(local) || (isRemoved && local.node === REMOVED),
        "a node exits only if it was wiped or removed",
        { state: describe(state) },
      );
    }
    const pledges = new Map(state.flatMap((local) => [...local.pledges]));
    const clusters = state.flatMap((local) => local.formed);
    for (const charter of clusters) {
      const all = charter.founders.every(({ storageId }) => {
        const pledge = pledges.get(storageId);
        return pledge !== undefined && sameCharter(pledge, charter);
      });
      invariant(all, "a cluster is formed only if every founding disk has pledged itself to it", {
        state: describe(state),
      });
      const disks = new Set(charter.founders.map(({ storageId }) => storageId));
      const others = clusters
        .filter((other) => !sameCharter(other, charter))
        .flatMap(({ founders }) => founders);
      invariant(
        !others.some(({ storageId }) => disks.has(storageId)),
        "no disk belongs to two clusters",
        { state: describe(state) },
      );
    }
  }

  /**
   * Checks that from this state, if nothing else goes wrong, all nodes form, or exit as `#check`
   * allows. If a disk was wiped, a node may instead report that its charter has a lost disk (I7.8).
   */
  #checkHealed(state: readonly Local[]): void {
    const path: number[] = [];
    let now = state;
    for (let round = 0; round < ROUNDS && !this.#good.has(keyOf(now)); round++) {
      path.push(keyOf(now));
      now = this.#round(now);
    }
    if (path.length > 0) this.#check(now);
    const hasLostDisk = state.some(isWiped);
    const isGood = ({ disk, process, troubled }: Local): boolean =>
      disk.founding.type === "formed" || process === undefined || (hasLostDisk && troubled);
    invariant(
      this.#good.has(keyOf(now)) || now.every(isGood),
      "healed nodes form a cluster, or report why not",
      {
        state: describe(state),
        healed: describe(now),
      },
    );
    for (const key of path) this.#good.add(key);
  }

  /** Lets every node tick, delivers all messages and completes all writes. */
  #round(state: readonly Local[]): readonly Local[] {
    const now = [...state];
    const pending: Said[] = [];
    const change = (at: number, make: (local: Local) => Outcome): void => {
      const before = now[at];
      if (before === undefined) return;
      const { next, sent } = make(before);
      now[at] = next;
      pending.push(...sent);
      if (next.writing !== undefined && next !== before) {
        change(at, (local) => this.#act(local, "write"));
      }
    };
    for (const at of NODES.keys()) change(at, (local) => this.#act(local, "write"));
    for (const at of NODES.keys()) change(at, (local) => this.#act(local, "tick"));
    for (let packet = pending.shift(); packet !== undefined; packet = pending.shift()) {
      const said = packet;
      change(said.to - 1, (local) => this.#deliver(local, said));
    }
    return now;
  }

  #begin(node: NodeId): Local {
    const disk = { storageId: firstDiskOf(node), founding: { type: "unformed" } } as const;
    const blank = {
      writing: undefined,
      troubled: false,
      said: [],
      pledges: new Map(),
      formed: [],
      ticks: 0,
      accidents: 0,
      knowsRemoval: false,
    };
    return this.#intern({ ...blank, node, disk, process: { began: disk.founding, inputs: [] } });
  }

  #act(local: Local, act: Act): Outcome {
    return this.#once(local, -1 - ACTS.indexOf(act), () => {
      const { disk, writing, process, accidents } = local;
      if (act === "tick") {
        return this.#step(
          { ...local, ticks: Math.min(local.ticks + 1, this.#scope.ticks) },
          { type: "tick" },
        );
      }
      if (act === "remove") return [{ ...local, knowsRemoval: true }, []];
      if (act === "write") {
        if (process === undefined || writing === undefined) return [local, []];
        return this.#step(
          { ...this.#durable(local, writing), writing: undefined },
          { type: "written" },
        );
      }
      if (act === "kept" && writing === undefined) return [local, []];
      const kept = act === "kept" && writing !== undefined ? this.#durable(local, writing) : local;
      const found =
        act === "wipe"
          ? ({
              storageId: `${disk.storageId.slice(0, 2)}f`.padEnd(32, "0"),
              founding: { type: "unformed" },
            } as const)
          : kept.disk;
      const next = { ...kept, disk: found, process: { began: found.founding, inputs: [] } };
      return [
        { ...next, writing: undefined, troubled: false, ticks: 0, accidents: accidents + 1 },
        [],
      ];
    });
  }

  #deliver(local: Local, { id, from, message }: Said): Outcome {
    return this.#once(local, id, () => this.#step(local, { type: "message", from, message }));
  }

  #step(local: Local, input: FormingInput): readonly [Local, readonly FormingOutgoing[]] {
    const { node, disk, process } = local;
    if (process === undefined) return [local, []];
    if (disk.founding.type === "formed" && input.type !== "written") {
      const { charter } = disk.founding;
      if (input.type !== "message") return [local, []];
      const first = genesisConfiguration(charter);
      const members = first.members.filter(({ id }) => !local.knowsRemoval || id !== REMOVED);
      const configuration = { ...first, members };
      const answer = answerForming({ charter, configuration }, input.from, input.message);
      return [local, answer === undefined ? [] : [answer]];
    }
    const forming = this.#rebuild(local);
    const before = stateText(forming);
    const { sends, persist, fatal } = forming.step([input]);
    for (const { message } of sends) checkSaid(disk.founding, message);
    const changed = stateText(forming) !== before;
    const inputs = changed ? [...process.inputs, input] : process.inputs;
    const next = {
      ...local,
      node,
      process: fatal === undefined ? { began: process.began, inputs } : undefined,
      troubled: forming.state.problems.size > 0,
    };
    return [
      persist === undefined || fatal !== undefined ? next : { ...next, writing: persist },
      sends,
    ];
  }

  #rebuild({ node, disk: { storageId }, process, accidents }: Local): Forming {
    const began = process?.began ?? { type: "unformed" };
    invariant(began.type !== "formed", "a node that is formed does not form again");
    const newClusterId = (): string => `c${node}${accidents}`.padEnd(32, "0");
    const forming = new Forming({
      node,
      storageId,
      list: LIST,
      founding: began,
      isPermitted: true,
      newClusterId,
    });
    for (const input of process?.inputs ?? []) forming.step([input]);
    return forming;
  }

  #durable(local: Local, founding: Founding): Local {
    invariant(founding.type !== "unformed", "a disk never goes back to unformed");
    const { charter } = founding;
    const before = local.pledges.get(local.disk.storageId);
    invariant(before === undefined || sameCharter(before, charter), "a disk never pledges twice");
    const pledges = new Map([...local.pledges, [local.disk.storageId, charter]]);
    const formed = founding.type === "formed" ? [...local.formed, charter] : local.formed;
    return { ...local, disk: { ...local.disk, founding }, pledges, formed };
  }

  /**
   * A step depends only on the local state and the input, so each pair of them is computed once.
   */
  #once(
    local: Local,
    key: number,
    make: () => readonly [Omit<Local, "id">, readonly FormingOutgoing[]],
  ): Outcome {
    const outcomes = this.#outcomes[local.id] ?? new Map<number, Outcome>();
    this.#outcomes[local.id] = outcomes;
    const known = outcomes.get(key);
    if (known !== undefined) return known;
    const [changed, sends] = make();
    const { storageId, founding } = local.disk;
    const clusterId = founding.type === "formed" ? founding.charter.clusterId : undefined;
    const sent = sends.map(({ to, message }) =>
      this.#internSaid({ node: local.node, storageId, clusterId }, to, message),
    );
    const said = [...new Set([...changed.said, ...sent])].toSorted((a, b) => a.id - b.id);
    const outcome = { next: this.#intern({ ...changed, said }), sent };
    outcomes.set(key, outcome);
    return outcome;
  }

  #internSaid(from: FormingPeer, to: NodeId, message: FormingMessage): Said {
    const text = JSON.stringify([from, to, message]);
    const said = this.#messages.get(text) ?? { id: this.#messages.size, from, to, message };
    this.#messages.set(text, said);
    return said;
  }

  #intern(bare: Omit<Local, "id">): Local {
    const { disk, process, writing, said, pledges, formed, ticks, accidents, troubled, node } =
      bare;
    const { knowsRemoval } = bare;
    const inside =
      process === undefined || disk.founding.type === "formed"
        ? `${process === undefined}`
        : stateText(this.#rebuild({ ...bare, id: -1 }));
    const past = [
      ...[said.map(({ id }) => id), [...pledges], formed, ticks, accidents, troubled],
      knowsRemoval,
    ];
    const text = JSON.stringify([node, disk, inside, writing, past]);
    const local = this.#locals.get(text) ?? { ...bare, id: this.#locals.size };
    invariant(local.id < 0x1_0000, "three local states fit into one number");
    this.#locals.set(text, local);
    return local;
  }
}

function firstDiskOf(node: NodeId): string {
  return `d${node}`.padEnd(32, "0");
}

function isWiped({ node, disk }: Local): boolean {
  return disk.storageId !== firstDiskOf(node);
}

function checkSaid(founding: Founding, message: FormingMessage): void {
  if (message.type === "form-hello") return;
  invariant(founding.type !== "unformed", "a pledge is durable before a message mentions it", {
    message: message.type,
  });
  const { clusterId } = "charter" in message ? message.charter : message;
  invariant(clusterId === founding.charter.clusterId, "a message names its sender's pledge", {
    message: message.type,
  });
}

/** Leaves out the texts of problems, on which nothing depends. */
function stateText(forming: Forming): string {
  const { disk, writing, heard, pledged, problems, hasEnded } = forming.state;
  return JSON.stringify([
    disk,
    writing,
    [...heard].toSorted(([a], [b]) => a - b),
    [...pledged].toSorted((a, b) => a - b),
    problems.size > 0,
    hasEnded,
  ]);
}

/** The number of a state: each of the three local states has a number of 16 bits. */
function keyOf(state: readonly Local[]): number {
  return state.reduce((key, { id }) => key * 0x1_0000 + id, 0);
}

function describe(state: readonly Local[]): string {
  return state
    .map(({ node, disk, process, said }) => {
      const steps = process?.inputs.map((input) =>
        input.type === "message"
          ? `${input.message.type} of ${input.from.storageId.slice(0, 3)}`
          : input.type,
      );
      return `${node}: ${disk.founding.type} ${disk.storageId.slice(0, 3)} after ${steps?.join(", ") ?? "its exit"}, having said ${said.length}`;
    })
    .join("; ");
}
