/**
 * Runs the commands of a text scenario on a cluster in which nothing happens by itself. `#commands`
 * defines the language.
 */
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { invariant } from "../../../src/lib/base/invariant.ts";
import { epochOf } from "../../../src/paxos/core/model/ballot.ts";
import type { DiskRoom, RequestNumber } from "../../../src/paxos/core/model/effects.ts";
import type { CoreOptions } from "../../../src/paxos/core/model/options.ts";
import { LANES } from "../../../src/paxos/transport/transport.ts";
import type { Actions, TurnInput } from "../../../src/paxos/turn/actions.ts";
import {
  type ClusterNode,
  type Disk,
  inputOf,
  PaxosCluster,
  type Waiting,
} from "./paxos-cluster.ts";
import { ballotOf, describe, entryText, messageText } from "./paxos-text.ts";

const QUIET = new Set(["heartbeat", "heartbeat-reply"]);
const ENCODER = new TextEncoder();

export class PaxosWorld {
  #cluster = new PaxosCluster({ nodes: 1 });
  #requests = 0;
  readonly #labels = new Map<number, string>();
  readonly #epochs = new Map<NodeId, Epoch>();
  readonly #kept = new Map<string, readonly Waiting[]>();
  #saved: Disk | undefined;
  #output: string[] = [];
  #tracing: readonly string[] = [];

  /** Runs one command. @returns the output for the scenario */
  run([name = "", ...args]: readonly string[]): string {
    this.#output = [];
    const command = this.#commands[name];
    if (command === undefined) {
      throw new TypeError(
        `no command ${name}: there are ${Object.keys(this.#commands).join(", ")}`,
      );
    }
    command(...args);
    return this.#output.join("\n");
  }

  readonly #commands: Readonly<Record<string, (...args: string[]) => void>> = {
    /** cluster N [option=value ...]: makes a new cluster, which replaces the current one. */
    cluster: (count = "3", ...options) => this.#create(Number(count), options),
    /**
     * trace on|all|off|TYPE ...: prints every message, or those of these types, when it is sent or
     * dropped. Includes heartbeats with `all`.
     */
    trace: (...what) => {
      this.#tracing = what.length === 0 ? ["on"] : what;
    },

    // Time.
    /** tick NODE [N]: ticks at one node. Nothing is delivered. */
    tick: (node, count = "1") => {
      for (let tick = 0; tick < Number(count); tick++) this.#cluster.tick(this.#node(node));
    },
    /** settle [N]: N ticks at every node, each followed by all messages and writes. */
    settle: (count = "1") => {
      for (let tick = 0; tick < Number(count); tick++) this.#cluster.settle();
    },
    /** run N NODE ...: like `settle`, but time passes only at these nodes. */
    run: (count, ...nodes) => {
      for (let tick = 0; tick < Number(count); tick++) {
        for (const node of nodes) this.#cluster.tick(this.#node(node));
        this.#cluster.flow();
      }
    },
    /** flow: delivers messages and completes writes until none is left. */
    flow: () => this.#cluster.flow(),
    /** elect NODE: ticks more often at this node until it leads. */
    elect: (node) =>
      this.#hurry(
        this.#node(node),
        ({ turn }) => turn?.replica.leading !== undefined,
        "was not elected",
      ),
    /**
     * campaign NODE: the same, but only until the write of its campaign is in flight. None of its
     * messages is delivered.
     */
    campaign: (node) =>
      this.#hurry(
        this.#node(node),
        ({ turn }) => turn?.replica.inspect().role === "candidate",
        "did not campaign",
      ),

    // The network.
    /** deliver FROM TO [TYPE]: delivers the waiting messages of a link, but not their answers. */
    deliver: (from, to, type) => {
      for (const waiting of this.#take(from, to, type)) this.#cluster.deliver(waiting);
    },
    /** batch FROM TO [TYPE]: like `deliver`, but the receiver handles them all in one turn. */
    batch: (from, to, type) =>
      this.#put(this.#node(to), ...this.#take(from, to, type).map(inputOf)),
    /** drop FROM TO [TYPE]: loses the waiting messages of a link. */
    drop: (from, to, type) => {
      this.#take(from, to, type);
    },
    /** lose TYPE ...: from now on loses all messages of these types, and no others. */
    lose: (...types) => {
      this.#cluster.losing = new Set(types);
    },
    /**
     * stall NODE [LANE ...]: from now on loses its messages on these lanes, and no others. The node
     * is told whether its bulk lanes have stalled (F7).
     */
    stall: (node, ...lanes) => {
      const sender = this.#node(node);
      sender.stalled = lanes;
      for (const { id } of this.#cluster.nodes.filter((peer) => peer !== sender)) {
        this.#put(sender, { type: "lane-stalled", peer: id, stalled: lanes.includes("bulk") });
      }
    },
    /** stalled NODE PEER: tells the node that its bulk lane to this peer has stalled. */
    stalled: (node, peer) =>
      this.#put(this.#node(node), {
        type: "lane-stalled",
        peer: this.#node(peer).id,
        stalled: true,
      }),
    /** delay NODE TICKS [LANE]: its later messages take this long, on one lane or on all. */
    delay: (node, ticks, only) => {
      for (const lane of LANES) {
        if (only === undefined || only === lane) this.#node(node).delays.set(lane, Number(ticks));
      }
    },
    /** keep NAME FROM TO [TYPE]: copies the waiting messages of a link for `replay`. */
    keep: (name = "", from, to, type) => {
      this.#kept.set(name, this.#find(from, to, type));
    },
    /** replay NAME: delivers the copies, a second time or late. */
    replay: (name = "") => {
      const kept = this.#kept.get(name) ?? [];
      invariant(kept.length > 0, "replay NAME needs an earlier keep NAME with messages", { name });
      for (const waiting of kept) this.#cluster.deliver(waiting);
    },
    /** cut A B [one-way]: cuts the links between two nodes. Messages in flight are lost. */
    cut: (from, to, how) => this.#cut(this.#node(from).id, this.#node(to).id, how),
    /** isolate A ...: cuts all links of each of these nodes. */
    isolate: (...nodes) => {
      for (const node of nodes) {
        for (const { id } of this.#cluster.nodes) this.#cut(this.#node(node).id, id);
      }
    },
    /** links A-B B-C ...: cuts all links but these, which are open in both directions. */
    links: (...links) => {
      this.#cluster.heal();
      for (const { id: a } of this.#cluster.nodes) {
        for (const { id: b } of this.#cluster.nodes) {
          if (a < b && !links.includes(`${a}-${b}`)) this.#cut(a, b);
        }
      }
    },
    heal: () => this.#cluster.heal(),
    /**
     * lost NODE PEER [earlier]: tells the node that the peer's process has ended, or the process
     * before that.
     */
    lost: (node, peer, which) => {
      const { id, disk } = this.#node(peer);
      this.#put(this.#node(node), {
        type: "connection-lost",
        peer: id,
        boot: which === "earlier" ? disk.boot - 1 : disk.boot,
      });
    },
    /** absent NODE PEER: tells the node that the peer's address has refused a connection. */
    absent: (node, peer) =>
      this.#put(this.#node(node), { type: "peer-absent", peer: this.#node(peer).id }),

    // Disks and processes.
    /**
     * hold NODE: keeps its writes in flight. release NODE: ends that. persist NODE: completes the
     * write in flight. fail NODE: lets it fail.
     */
    hold: (node) => {
      this.#node(node).held = true;
    },
    release: (node) => {
      this.#node(node).held = false;
    },
    /** slow NODE TICKS: each of its later writes takes this long. */
    slow: (node, ticks) => {
      this.#node(node).writeTicks.each = Number(ticks);
    },
    /** room NODE enough|low|none: how much space its disk has left. */
    room: (node, room) =>
      this.#put(this.#node(node), { type: "disk-room", room: room as DiskRoom }),
    persist: (node) => this.#cluster.persist(this.#node(node)),
    fail: (node) => this.#put(this.#node(node), { type: "write-failed", reason: "EIO" }),
    /** crash NODE [keeping]: loses the write in flight or, with `keeping`, completes it. */
    crash: (node, how) =>
      this.#cluster.crash(this.#node(node), how === "keeping" ? "kept" : "lost"),
    restart: (node) => this.#cluster.start(this.#node(node)),
    /**
     * damage NODE: the decided entries on its disk are compacted, and its snapshots are unreadable.
     * The node must be down.
     */
    damage: (node) => this.#cluster.loseSnapshots(this.#node(node)),
    /** protect NODE: takes a snapshot that includes an entry without a witness (S6). */
    protect: (name) => {
      const node = this.#node(name);
      node.turn?.wantSnapshot();
      this.#put(node);
      this.#cluster.flow();
      const through = node.turn?.replica.state.snapshots.newest?.slot;
      invariant(through !== undefined, "protect needs a node whose disk has the last decision");
      this.#put(node, { type: "snapshot-protects", through });
    },
    /** wipe NODE: replaces its disk by an empty one with a new storage id. */
    wipe: (node) => this.#cluster.wipe(this.#node(node)),
    /**
     * save NODE: copies its disk. rollback NODE [boot]: restores the copy; with `boot`, all but the
     * boot count.
     */
    save: (node) => {
      const { disk } = this.#node(node);
      this.#saved = { ...disk, entries: [...disk.entries] };
    },
    rollback: (node, how) => {
      invariant(this.#saved !== undefined, "rollback needs an earlier save");
      const { disk } = this.#node(node);
      this.#node(node).disk = {
        ...this.#saved,
        entries: [...this.#saved.entries],
        boot: how === "boot" ? disk.boot : this.#saved.boot,
      };
    },

    // Requests.
    /** propose NODE VALUE ...: proposes all values in one turn. */
    propose: (node, ...values) =>
      this.#put(
        this.#node(node),
        ...values.map(
          (value): TurnInput => ({
            type: "propose",
            id: this.#request(value),
            payload: ENCODER.encode(value),
          }),
        ),
      ),
    abandon: (node, value) => {
      const id = [...this.#labels].find(([, label]) => label === value)?.[0];
      this.#put(this.#node(node), { type: "abandon", id: id as RequestNumber });
    },
    /**
     * read NODE [NAME]: requests a read. confirm NODE [NAME]: requests a confirmation of the epoch
     * with which the node leads, or has last reported that it leads.
     */
    read: (node, label = "read") =>
      this.#put(this.#node(node), { type: "read", id: this.#request(label) }),
    confirm: (node, label = "confirm") => {
      const asked = this.#node(node);
      const leading = asked.turn?.replica.leading;
      const epoch = leading === undefined ? this.#epochs.get(asked.id) : epochOf(leading.ballot);
      invariant(epoch !== undefined, "confirm needs a node that has led");
      this.#put(asked, { type: "confirm", id: this.#request(label), epoch });
    },
    /** pause NODE MS: announces a pause. resume NODE [MS]: ends the newest one. */
    pause: (node, ms) => {
      const epoch = this.#epochs.get(this.#node(node).id);
      invariant(epoch !== undefined, "pause needs a node that has led");
      this.#put(this.#node(node), {
        type: "pause",
        id: this.#request("pause"),
        epoch,
        ms: Number(ms),
      });
    },
    resume: (node, ms = "0") => {
      const id = [...this.#labels].findLast(([, label]) => label === "pause")?.[0];
      this.#put(this.#node(node), { type: "resume", id: id as RequestNumber, ms: Number(ms) });
    },
    /** transfer NODE [TO]: asks the node to hand over its leadership. */
    transfer: (node, to) =>
      this.#put(this.#node(node), {
        type: "transfer",
        id: this.#request("transfer"),
        to: to === undefined ? undefined : this.#node(to).id,
      }),

    // Output.
    /** show [NODE ...]: the state of these nodes, or of all. */
    show: (...nodes) => this.#each(nodes, describe),
    /** status [NODE ...]: the role of these nodes, and whether they are happy. */
    status: (...nodes) => this.#each(nodes, statusOf),
    /** disk [NODE ...]: what is on their disks. */
    disk: (...nodes) => this.#each(nodes, ({ id, disk }) => `${id}: ${diskText(disk)}`),
    /** wires: the messages in flight, without heartbeats. */
    wires: () => {
      for (const waiting of this.#cluster.wires) {
        if (!QUIET.has(waiting.message.type)) this.#output.push(wireText(waiting));
      }
    },
  };

  #create(nodes: number, options: readonly string[]): void {
    const given: Partial<CoreOptions> = Object.fromEntries(
      options.map((option) => option.split("=")).map(([name, value]) => [name, Number(value)]),
    );
    this.#cluster = new PaxosCluster({
      nodes,
      options: given,
      observer: {
        sent: (waiting, lost) => {
          if (this.#tells(waiting.message.type)) {
            this.#output.push(`${wireText(waiting)}${lost ? " (lost)" : ""}`);
          }
        },
        turned: (node, actions) => this.#tell(node, actions),
      },
    });
    this.#epochs.clear();
    this.#kept.clear();
  }

  #tells(type: string): boolean {
    return this.#tracing.some(
      (what) => what === "all" || what === type || (what === "on" && !QUIET.has(type)),
    );
  }

  #tell({ id: node }: ClusterNode, actions: Actions): void {
    const say = (text: string): unknown => this.#output.push(`${node}: ${text}`);
    for (const event of actions.events) {
      if (event.type === "role") {
        say(`${event.role} ${ballotOf(event.ballot)} (${event.reason})`);
      } else if (this.#tells(event.message)) {
        say(`drops ${event.message} of ${event.from}: ${event.reason}`);
      }
    }
    for (const { id, outcome } of actions.settled) {
      const label = this.#labels.get(id) ?? id;
      const ask =
        outcome.type === "not-applied" && outcome.leader !== undefined && outcome.leader !== node
          ? `, ask ${outcome.leader}`
          : "";
      say(
        outcome.type === "applied"
          ? `${label} is applied at ${outcome.slot}`
          : `${label} is ${outcome.type}: ${outcome.reason}${ask}`,
      );
    }
    for (const { id, ok, through } of actions.answered) {
      say(
        `${this.#labels.get(id) ?? id} ${ok ? `ok${through === undefined ? "" : ` at ${through}`}` : "failed"}`,
      );
    }
    for (const result of actions.transfers ?? []) {
      say(
        `${this.#labels.get(result.id) ?? "automatic transfer"} ${result.type === "failed" ? `failed: ${result.reason}` : "done"}`,
      );
    }
    if (actions.leadership?.role === "leader") this.#epochs.set(node, actions.leadership.epoch);
    if (actions.fence !== undefined) say(`FENCED: ${actions.fence}`);
  }

  #node(text: string | undefined): ClusterNode {
    const node = this.#cluster.nodes[Number(text) - 1];
    invariant(node !== undefined, "a scenario names an existing node", { text });
    return node;
  }

  #each(nodes: readonly string[], textOf: (node: ClusterNode) => string): void {
    for (const node of this.#cluster.nodes) {
      if (nodes.length === 0 || nodes.includes(`${node.id}`)) this.#output.push(textOf(node));
    }
  }

  #request(label: string): RequestNumber {
    this.#requests += 1;
    this.#labels.set(this.#requests, label);
    return this.#requests as RequestNumber;
  }

  #put(node: ClusterNode, ...inputs: readonly TurnInput[]): void {
    this.#cluster.put(node, ...inputs);
  }

  #hurry(node: ClusterNode, isThere: (node: ClusterNode) => boolean, otherwise: string): void {
    for (let tick = 0; tick < 400; tick++) {
      if (tick % 3 === 0) {
        for (const other of this.#cluster.nodes) {
          // A node that has lost its leader would campaign at its next tick (E6, E9).
          const isRival = other.turn?.replica.state.election.leaderLoss !== undefined;
          if (other !== node && !isRival) this.#cluster.tick(other);
        }
      }
      this.#cluster.tick(node);
      if (isThere(node)) return;
      this.#cluster.flow();
      if (isThere(node)) return;
    }
    this.#output.push(`${node.id} ${otherwise}`);
  }

  #cut(from: NodeId, to: NodeId, how?: string): void {
    this.#cluster.cut(from, to);
    if (how !== "one-way") this.#cluster.cut(to, from);
  }

  #find(from = "", to = "", type?: string): readonly Waiting[] {
    return this.#cluster.wires.filter(
      (waiting) =>
        `${waiting.from}` === from &&
        `${waiting.to}` === to &&
        (type === undefined || waiting.message.type === type),
    );
  }

  #take(from?: string, to?: string, type?: string): readonly Waiting[] {
    const taken = this.#find(from, to, type);
    this.#cluster.wires = this.#cluster.wires.filter((waiting) => !taken.includes(waiting));
    return taken;
  }
}

function statusOf({ id, turn }: ClusterNode): string {
  if (turn === undefined) return `${id}: down`;
  const { role, ballot, happy } = turn.replica.inspect();
  let of = " without a leader";
  if (ballot !== undefined) {
    of = role === "follower" ? ` of ${ballotOf(ballot)}` : ` ${ballotOf(ballot)}`;
  }
  return `${id}: ${role}${of}${happy ? ", happy" : ""}`;
}

function diskText({ storageId, boot, image, entries }: Disk): string {
  const { promised, accepted, decidedThrough, cut } = image;
  const ballots = `promised ${ballotOf(promised)} accepted ${ballotOf(accepted)}`;
  return `${storageId} boot ${boot} ${ballots} decided ${decidedThrough}${cut === 0 ? "" : ` cut ${cut}`} log ${entries.map(entryText).join(" ")}`;
}

function wireText({ from, to, message }: Waiting): string {
  return `${from} -> ${to}: ${messageText(message)}`;
}
