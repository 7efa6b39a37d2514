/**
 * The steps of a single node: its replica, its disk and the writes in between. A step is
 * deterministic and depends on no other node. So each pair of a local state and an input is
 * computed once, however many global states contain it.
 */
import type { NodeId, Slot } from "../../../src/lib/base/ids.ts";
import { InvariantViolation } from "../../../src/lib/base/invariant.ts";
import { fetchFacts } from "../../../src/paxos/core/catchup.ts";
import type { Ballot } from "../../../src/paxos/core/model/ballot.ts";
import type { MemberChange } from "../../../src/paxos/core/model/configuration.ts";
import type { Effects, Input, RequestNumber } from "../../../src/paxos/core/model/effects.ts";
import type { ProtocolMessage } from "../../../src/paxos/core/model/messages.ts";
import type { CoreOptions } from "../../../src/paxos/core/model/options.ts";
import { genesisOf } from "../../../src/paxos/forming/genesis.ts";
import { Violation } from "../../../src/testing/cluster/observed.ts";
import {
  boot,
  type Disk,
  diskText,
  type Frozen,
  freeze,
  frozenText,
  storageOf,
  textOf,
  thaw,
  ticks,
} from "./frozen.ts";
import {
  assertDurable,
  assertFetched,
  assertFollows,
  assertOutcomes,
  assertSynced,
  payloadOf,
  written,
} from "./local-checks.ts";
import { type Log, Logs, snapshotOf } from "./logs.ts";
import { type Founders, hearFrom, membersOf } from "./members.ts";

/** What can happen at a node, except the delivery of a message. */
export type Act =
  /** The oldest `batches` reach the disk as one write, and the node is told. */
  | { readonly type: "persist"; readonly batches: number }
  /** The node crashes. The oldest `batches` of those in flight are on the disk. */
  | { readonly type: "crash"; readonly batches: number }
  | { readonly type: "restart" }
  | { readonly type: "campaign" }
  | { readonly type: "propose" }
  /**
   * The leader is asked for one of the scope's changes of members. The peers in `informed` have
   * told it that they know the present configuration to be decided.
   */
  | {
      readonly type: "configure";
      readonly change: number;
      readonly informed: readonly NodeId[];
    }
  /**
   * C1. A follower requests facts from a peer. This stands for the heartbeat reply that shows the
   * peer to be ahead, because scopes lose those replies.
   */
  | { readonly type: "fetch"; readonly from: NodeId }
  /** S4. The node stores a snapshot of its state machine, which has applied the log through a slot. */
  | { readonly type: "snapshot"; readonly through: Slot }
  /** A heartbeat round ends without an answer, and the node resends what is due. */
  | { readonly type: "round" }
  /**
   * Enough rounds pass that a leader steps down (Q1) or a candidate gives up (E5). What it sends in
   * them is checked, and then lost.
   */
  | { readonly type: "give-up" };

/** What is counted at each node, so that a scope can limit it. */
export type Count =
  | "campaigns"
  | "proposals"
  | "changes"
  | "crashes"
  | "rounds"
  | "givenUp"
  | "fetches"
  | "snapshots";
export type Counts = Readonly<Record<Count, number>>;

export interface Local {
  readonly id: number;
  /** Identifies the state without its counts. */
  readonly bare: number;
  readonly node: NodeId;
  readonly counts: Counts;
  readonly disk: Disk;
  /** Undefined while the node is down. */
  readonly up: Frozen | undefined;
  readonly boot: number;
}

export interface Message {
  readonly id: number;
  readonly from: NodeId;
  readonly boot: number;
  readonly to: NodeId;
  readonly message: ProtocolMessage;
}

export interface Outcome {
  readonly next: Local;
  readonly sends: readonly Message[];
  /** The ballot with which the node began to lead in this step. */
  readonly led: Ballot | undefined;
  /** Payloads of proposals that were answered with "not applied". */
  readonly refused: readonly string[];
}

/** Called once for each different pair of a node's state and a message that it receives. */
export type DeliveryObserver = (before: Frozen, message: ProtocolMessage, outcome: Outcome) => void;

export interface LocalOptions {
  readonly core: CoreOptions;
  readonly nodes: readonly NodeId[];
  readonly founders: Founders;
  /** The membership changes that a leader may be asked to make. */
  readonly changes: readonly MemberChange[];
  /** Types of messages that are always lost. */
  readonly lost: ReadonlySet<ProtocolMessage["type"]>;
  readonly observe: DeliveryObserver | undefined;
}

const NONE: Counts = {
  campaigns: 0,
  proposals: 0,
  changes: 0,
  crashes: 0,
  rounds: 0,
  givenUp: 0,
  fetches: 0,
  snapshots: 0,
};

export class Locals {
  readonly logs = new Logs();
  readonly #options: LocalOptions;
  readonly #byText = new Map<string, Local>();
  readonly #bare = new Map<string, number>();
  readonly #messages = new Map<string, Message>();
  readonly #outcomes: Map<number, Outcome | Violation>[] = [];
  readonly genesis: Log;
  /** How many steps of the core were computed. */
  steps = 0;

  constructor(options: LocalOptions) {
    this.#options = options;
    this.genesis = this.logs.of(this.#genesis().entries);
  }

  get size(): number {
    return this.#byText.size;
  }

  get messages(): number {
    return this.#messages.size;
  }

  start(node: NodeId): Local {
    const disk: Disk = { image: this.#genesis().image, log: this.genesis, snapshots: [] };
    return this.#restart({ id: -1, bare: -1, node, counts: NONE, disk, up: undefined, boot: 0 });
  }

  /** @throws Violation */
  act(local: Local, act: Act): Outcome {
    return this.#once(local, -1 - keyOf(act), () => this.#act(local, act));
  }

  /** @throws Violation */
  deliver(local: Local, { id, from, boot: number, message }: Message): Outcome {
    const { node, up } = local;
    if (up === undefined) return unchanged(local);
    const input: Input = {
      type: "message",
      from,
      storageId: storageOf(from),
      boot: number,
      message,
    };
    return this.#once(local, id, () => {
      const outcome = this.#step(local, input);
      const after = outcome.next.up;
      if (message.type === "sync" && after !== undefined) assertSynced(node, message, up, after);
      if (message.type === "fetch-request") assertFetched(node, message, up, outcome.sends);
      this.#options.observe?.(up, message, outcome);
      return outcome;
    });
  }

  #once(local: Local, key: number, make: () => Outcome): Outcome {
    const known = this.#outcomes[local.id]?.get(key);
    if (known instanceof Violation) throw known;
    if (known !== undefined) return known;
    const outcomes = this.#outcomes[local.id] ?? new Map<number, Outcome | Violation>();
    this.#outcomes[local.id] = outcomes;
    this.steps += 1;
    try {
      const outcome = make();
      outcomes.set(key, outcome);
      return outcome;
    } catch (error) {
      const violation = asViolation(error);
      if (violation === undefined) throw error;
      outcomes.set(key, violation);
      throw violation;
    }
  }

  #act(local: Local, act: Act): Outcome {
    const { up, counts } = local;
    switch (act.type) {
      case "persist":
        return up === undefined ? unchanged(local) : this.#persist(local, up, act.batches);
      case "crash":
        return this.#crash(local, act.batches);
      case "restart":
        return { next: this.#restart(local), sends: [], led: undefined, refused: [] };
      case "campaign":
        return this.#step(
          { ...local, counts: { ...counts, campaigns: counts.campaigns + 1 } },
          { type: "campaign" },
        );
      case "propose": {
        const proposals = counts.proposals + 1;
        const id = (local.node * 1_000 + proposals) as RequestNumber;
        return this.#step(
          { ...local, counts: { ...counts, proposals } },
          { type: "propose", id, payload: Buffer.from(payloadOf(id)) },
        );
      }
      case "configure": {
        const change = this.#options.changes[act.change];
        if (change === undefined) throw new RangeError(`this scope has no change ${act.change}`);
        return this.#configure(local, up, change, act.informed);
      }
      case "fetch":
        return this.#fetch(local, act.from);
      case "snapshot":
        return this.#snapshot(local, act.through);
      case "round":
        return this.#step(
          { ...local, counts: { ...counts, rounds: counts.rounds + 1 } },
          ...ticks(1),
        );
      default: {
        const { core } = this.#options;
        const enough = ticks(
          Math.max(core.checkQuorumTicks, core.campaignTicks) + core.heartbeatTicks + 1,
        );
        return {
          ...this.#step(
            { ...local, counts: { ...counts, givenUp: counts.givenUp + 1 } },
            ...enough,
          ),
          sends: [],
        };
      }
    }
  }

  #configure(
    local: Local,
    up: Frozen | undefined,
    change: MemberChange,
    informed: readonly NodeId[],
  ): Outcome {
    if (up === undefined) return unchanged(local);
    const counts = { ...local.counts, changes: local.counts.changes + 1 };
    const replica = thaw(up, local.node, this.#options.core);
    hearFrom(replica.state, informed);
    const id = (local.node * 1_000) as RequestNumber;
    const { disk } = local;
    return this.#finish(
      { ...local, counts },
      up,
      replica.step([{ type: "configure", id, change }], 1),
      {
        replica,
        disk,
        batches: up.batches,
      },
    );
  }

  #fetch(local: Local, from: NodeId): Outcome {
    const { node, up, disk } = local;
    if (up === undefined) return unchanged(local);
    const counts = { ...local.counts, fetches: local.counts.fetches + 1 };
    const replica = thaw(up, node, this.#options.core);
    fetchFacts(replica.state, from);
    const effects = replica.step([], 1);
    return this.#finish({ ...local, counts }, up, effects, { replica, disk, batches: up.batches });
  }

  #snapshot(local: Local, through: Slot): Outcome {
    const counts = { ...local.counts, snapshots: local.counts.snapshots + 1 };
    const meta = snapshotOf(local.disk.log, through);
    const disk = { ...local.disk, snapshots: [...local.disk.snapshots, meta] };
    return this.#step(
      { ...local, counts, disk },
      { type: "applied", through },
      { type: "snapshot-made", meta },
    );
  }

  #persist(local: Local, up: Frozen, count: number): Outcome {
    const disk = afterWrites(local, count, this.logs);
    const replica = thaw(up, local.node, this.#options.core);
    return this.#finish(
      { ...local, disk },
      up,
      replica.step([{ type: "persisted", seq: count }], 1),
      {
        replica,
        disk,
        batches: up.batches.slice(count),
      },
    );
  }

  #crash(local: Local, count: number): Outcome {
    const counts = { ...local.counts, crashes: local.counts.crashes + 1 };
    const next = this.#intern({
      ...local,
      counts,
      disk: afterWrites(local, count, this.logs),
      up: undefined,
    });
    return { next, sends: [], led: undefined, refused: [] };
  }

  #restart(local: Local): Local {
    const number = local.boot + 1;
    const replica = boot(local.disk, local.node, number, this.#options.core);
    const up = freeze(replica.state, this.logs, { disk: local.disk, batches: [] });
    return this.#intern({ ...local, up, boot: number });
  }

  #step(local: Local, ...inputs: readonly Input[]): Outcome {
    const { up, disk } = local;
    if (up === undefined) return unchanged(local);
    const replica = thaw(up, local.node, this.#options.core);
    return this.#finish(local, up, replica.step(inputs, 1), { replica, disk, batches: up.batches });
  }

  #finish(
    local: Local,
    before: Frozen,
    effects: Effects,
    {
      replica,
      disk,
      batches,
    }: { readonly replica: ReturnType<typeof thaw> } & Pick<Frozen, "disk" | "batches">,
  ): Outcome {
    const { node } = local;
    if (effects.fence !== undefined) {
      throw new Violation("fence", "a node does not stop by itself", {
        node,
        reason: effects.fence,
      });
    }
    const { persist } = effects;
    const waiting =
      persist === undefined ? batches : [...batches, { image: persist.image, ops: persist.ops }];
    const up = freeze(replica.state, this.logs, { disk, batches: waiting });
    assertFollows(node, before, up);
    assertDurable(node, disk, up, effects);
    assertOutcomes(node, up, effects);
    const served = effects.serve.map(({ to, id, after, through, decidedThrough }) => {
      const entries = disk.log.entries.slice(after, through);
      return { to, message: { type: "fetch-reply" as const, id, after, entries, decidedThrough } };
    });
    const sends = [...effects.sends, ...served].filter(({ message }) => this.#canArrive(message));
    const refused = effects.proposals
      .filter(({ type }) => type === "not-applied")
      .map(({ id }) => payloadOf(id));
    return {
      led: effects.events.flatMap((event) =>
        event.type === "role" && event.role === "leader" ? [event.ballot] : [],
      )[0],
      next: this.#intern({ ...local, disk, up }),
      sends: sends.map(({ to, message }) =>
        this.#message({ from: node, boot: local.boot, to, message }),
      ),
      refused,
    };
  }

  /**
   * Whether a message can arrive. Scopes lose the heartbeats of nodes that do not lead, which is a
   * published limit (docs/internals/testing.md).
   */
  #canArrive(message: ProtocolMessage): boolean {
    return (
      !this.#options.lost.has(message.type) &&
      (message.type !== "heartbeat" || message.ballot !== undefined)
    );
  }

  #intern(local: Local): Local {
    const { node, counts, up, disk, boot: number } = local;
    const state = up === undefined ? `down ${number} ${diskText(disk)}` : frozenText(up);
    const bareText = `${node} ${state}`;
    const bare = this.#bare.get(bareText) ?? this.#bare.size;
    this.#bare.set(bareText, bare);
    const text = `${bare} ${Object.values(counts).join()}`;
    const known = this.#byText.get(text);
    if (known !== undefined) return known;
    const fresh = { ...local, id: this.#byText.size, bare };
    this.#byText.set(text, fresh);
    return fresh;
  }

  #message(message: Omit<Message, "id">): Message {
    const text = `${message.from}.${message.boot} ${message.to} ${textOf(message.message)}`;
    const known = this.#messages.get(text);
    if (known !== undefined) return known;
    const fresh = { ...message, id: this.#messages.size };
    this.#messages.set(text, fresh);
    return fresh;
  }

  #genesis(): ReturnType<typeof genesisOf> {
    return genesisOf(membersOf(this.#options.founders));
  }
}

const ACTS: readonly Act["type"][] = [
  "persist",
  "restart",
  "campaign",
  "propose",
  "round",
  "give-up",
  "crash",
  "configure",
  "fetch",
  "snapshot",
];

/** A number for each act that is possible at one node. */
function keyOf(act: Act): number {
  let which = 0;
  if ("batches" in act) {
    which = act.batches;
  } else if (act.type === "configure") {
    which = act.informed.reduce((bits, id) => bits | (1 << id), act.change * 0x10);
  } else if (act.type === "fetch") {
    which = act.from;
  } else if (act.type === "snapshot") {
    which = act.through;
  }
  return ACTS.indexOf(act.type) * 0x100 + which;
}

function unchanged(local: Local): Outcome {
  return { next: local, sends: [], led: undefined, refused: [] };
}

function asViolation(error: unknown): Violation | undefined {
  if (error instanceof Violation) return error;
  return error instanceof InvariantViolation
    ? new Violation("invariant", error.claim, error.details)
    : undefined;
}

/** The disk after the oldest `count` of the batches in flight. */
function afterWrites(local: Local, count: number, logs: Logs): Disk {
  let { disk } = local;
  for (const { image, ops } of local.up?.batches.slice(0, count) ?? []) {
    disk = written(local.node, disk, logs.after(disk.log, ops), image);
  }
  return disk;
}
