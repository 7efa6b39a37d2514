/**
 * Processes that form clusters, with disks and a network that lose, duplicate and reorder only what
 * a test asks for. Nothing happens without a call. The world remembers the pledge of every disk. It
 * throws an `InvariantViolation` if a process claims more than its disk holds, if it creates a
 * charter without a permit, or if a cluster is formed that some founding disk has not pledged itself
 * to.
 */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { invariant } from "../../../src/lib/base/invariant.ts";
import type { Configuration } from "../../../src/paxos/core/model/configuration.ts";
import { type Charter, membersOf, sameCharter } from "../../../src/paxos/forming/charter.ts";
import type {
  FormingEffects,
  FormingInput,
  FormingOutgoing,
  FormingPeer,
} from "../../../src/paxos/forming/effects.ts";
import { answerForming, Forming } from "../../../src/paxos/forming/forming.ts";
import type { Founding } from "../../../src/paxos/forming/founding.ts";
import { genesisOf } from "../../../src/paxos/forming/genesis.ts";
import { resolvePeerList } from "../../../src/paxos/forming/member-list.ts";
import {
  type FormingMessage,
  formingCodec,
  type ListedNode,
} from "../../../src/paxos/forming/messages.ts";
import type { FormingProblem } from "../../../src/paxos/forming/problems.ts";

/** The address of node `id`, unless the test gives it a wrong one. */
export function addressOf(id: number): string {
  return `node-${id}:4000`;
}

/** A member list of these ids with their addresses. */
export function listed(...ids: readonly number[]): readonly ListedNode[] {
  return ids.map((id) => ({ id: id as NodeId, address: addressOf(id) }));
}

export interface Place {
  readonly id: number;
  readonly list: readonly ListedNode[];
  /**
   * Where the process listens. It sends to the addresses in its own list.
   * @defaultValue `addressOf(id)`
   */
  readonly address?: string | undefined;
  /** Whether each new disk at this place has a permit. @defaultValue true */
  readonly isPermitted?: boolean | undefined;
  readonly join?: boolean | undefined;
}

export interface Disk {
  storageId: string;
  founding: Founding;
  /** A pledge uses the permit up. */
  hasPermit: boolean;
}

export interface Packet {
  readonly from: FormingPeer;
  readonly to: NodeId;
  readonly address: string;
  readonly message: FormingMessage;
}

/** Runs `Forming` until its cluster is formed. From then on `answerForming` answers for it. */
class Process {
  forming: Forming | undefined;
  /** The write in flight. */
  writing: Founding | undefined;

  constructor(forming: Forming | undefined) {
    this.forming = forming;
  }
}

export class FormingWorld {
  /** The messages in flight. The test delivers them in any order. */
  net: Packet[] = [];
  /** Every message that was ever sent, in order. */
  readonly said: Packet[] = [];
  /** The problems that processes have reported, in order. */
  readonly reported: { readonly name: string; readonly problem: FormingProblem }[] = [];
  /** The problem for which each process has exited. */
  readonly exits = new Map<string, FormingProblem>();
  readonly #places = new Map<string, Place>();
  readonly #disks = new Map<string, Disk>();
  readonly #processes = new Map<string, Process>();
  /** The first durable pledge of each disk, by storage id. Kept even if the disk is wiped. */
  readonly #pledges = new Map<string, Charter>();
  readonly #formed: Charter[] = [];
  #drawn = 0;

  /**
   * Registers a place for a process. Its name is the node ID, followed by a letter if several
   * places share that ID.
   */
  place(name: string, place: Place): void {
    this.#places.set(name, { ...place, list: resolvePeerList(place.list, place.id as NodeId) });
    this.#disks.set(name, this.#newDisk(name));
  }

  /** Places and starts a process for each of these ids. */
  start(...ids: readonly number[]): this {
    for (const id of ids) {
      this.place(`${id}`, { id, list: listed(...ids) });
      this.restart(`${id}`);
    }
    return this;
  }

  get names(): readonly string[] {
    return [...this.#places.keys()];
  }

  disk(name: string): Disk {
    return this.#the(this.#disks, name);
  }

  forming(name: string): Forming | undefined {
    return this.#processes.get(name)?.forming;
  }

  isUp(name: string): boolean {
    return this.#processes.has(name);
  }

  isWriting(name: string): boolean {
    return this.#processes.get(name)?.writing !== undefined;
  }

  /** Returns the disk's charter, if its cluster has formed. */
  formed(name: string): Charter | undefined {
    const { founding } = this.disk(name);
    return founding.type === "formed" ? founding.charter : undefined;
  }

  /** Starts a process on the disk as it is. */
  restart(name: string): void {
    invariant(!this.isUp(name), "a disk has one process", { name });
    const { id, list, join } = this.#the(this.#places, name);
    const { founding, storageId, hasPermit: isPermitted } = this.disk(name);
    const newClusterId = (): string => {
      invariant(this.disk(name).hasPermit, "a charter is created only with a permit", { name });
      return this.#newId("c");
    };
    const forming =
      founding.type === "formed"
        ? undefined
        : new Forming({
            node: id as NodeId,
            storageId,
            list,
            founding,
            isPermitted,
            join,
            newClusterId,
          });
    this.#processes.set(name, new Process(forming));
    this.exits.delete(name);
  }

  /** Ends the process. A write in flight is lost, or has reached the disk (`kept`). */
  crash(name: string, write: "lost" | "kept" = "lost"): void {
    const process = this.#processes.get(name);
    if (process?.writing !== undefined && write === "kept") {
      this.#makeDurable(name, process.writing);
    }
    this.#processes.delete(name);
  }

  /** Ends the process and empties its disk. */
  wipe(name: string): void {
    this.crash(name);
    this.#disks.set(name, this.#newDisk(name));
  }

  /** Gives the next process at this place another member list. */
  relist(name: string, list: readonly ListedNode[]): void {
    this.#places.set(name, { ...this.#the(this.#places, name), list });
  }

  /** Leaves a permit on a disk that has no pledge, and tells its process, if there is one. */
  permit(name: string): void {
    const disk = this.disk(name);
    if (disk.founding.type !== "unformed") return;
    disk.hasPermit = true;
    this.#step(name, { type: "permitted" });
  }

  tick(name: string): void {
    this.#step(name, { type: "tick" });
  }

  /** Completes the write in flight. */
  write(name: string): void {
    const process = this.#processes.get(name);
    if (process?.writing === undefined) return;
    this.#makeDurable(name, process.writing);
    process.writing = undefined;
    this.#step(name, { type: "written" });
  }

  /** Delivers a message. With `again`, a copy stays in flight. */
  deliver(index: number, again = false): void {
    const packet = this.net[index];
    if (packet === undefined) return;
    if (!again) this.net.splice(index, 1);
    const name = this.names.find(
      (candidate) => this.#addressOf(candidate) === packet.address && this.isUp(candidate),
    );
    // A real transport refuses this connection as "wrong-node".
    if (name === undefined || this.#the(this.#places, name).id !== packet.to) return;
    const process = this.#the(this.#processes, name);
    if (process.forming !== undefined) {
      return this.#step(name, { type: "message", from: packet.from, message: packet.message });
    }
    const charter = this.formed(name);
    invariant(charter !== undefined, "a process that is not forming is formed");
    const answer = answerForming(
      { charter, configuration: genesisConfiguration(charter) },
      packet.from,
      packet.message,
    );
    if (answer !== undefined) this.#send(name, answer);
  }

  /**
   * Delivers messages and completes writes until none is left. Loses the messages that `lose`
   * picks.
   */
  settle(lose: (packet: Packet) => boolean = () => false): void {
    for (
      let turns = 0;
      this.net.length > 0 || this.names.some((name) => this.isWriting(name));
      turns++
    ) {
      invariant(turns < 10_000, "messages and writes end within 10,000 steps");
      this.net = this.net.filter((packet) => !lose(packet));
      if (this.net.length > 0) this.deliver(0);
      else for (const name of this.names) this.write(name);
    }
  }

  /** Lets every process tick `count` times, each time followed by everything that results. */
  rounds(count: number, lose?: (packet: Packet) => boolean): void {
    for (let round = 0; round < count; round++) {
      for (const name of this.names) if (this.isUp(name)) this.tick(name);
      this.settle(lose);
    }
  }

  #step(name: string, input: FormingInput): void {
    const forming = this.#processes.get(name)?.forming;
    if (forming !== undefined) this.#carryOut(name, forming.step([input]));
  }

  #carryOut(name: string, { sends, persist, formed, problems, fatal }: FormingEffects): void {
    const process = this.#the(this.#processes, name);
    for (const outgoing of sends) this.#send(name, outgoing);
    for (const problem of problems) this.reported.push({ name, problem });
    if (persist !== undefined) {
      invariant(process.writing === undefined, "one write at a time");
      process.writing = persist;
    }
    if (formed !== undefined) {
      invariant(
        this.formed(name) === formed,
        "a process reports that it is formed only once its disk says so",
      );
      process.forming = undefined;
    }
    if (fatal === undefined) return;
    this.exits.set(name, fatal);
    this.crash(name);
  }

  #send(name: string, { to, message }: FormingOutgoing): void {
    const { id, list } = this.#the(this.#places, name);
    const { storageId } = this.disk(name);
    this.#checkSent(name, message);
    const from: FormingPeer = {
      node: id as NodeId,
      storageId,
      clusterId: this.formed(name)?.clusterId,
    };
    const where = this.forming(name)?.list ?? list;
    const address = where.find((peer) => peer.id === to)?.address ?? "";
    const packet = {
      from,
      to,
      address,
      message: formingCodec.decode(formingCodec.encode(message)),
    };
    this.net.push(packet);
    this.said.push(packet);
  }

  /** Checks that a message claims only what the sender's disk holds. */
  #checkSent(name: string, message: FormingMessage): void {
    const { founding } = this.disk(name);
    invariant(
      this.#places.get(name)?.join !== true,
      "a process that joins a cluster sends no forming messages",
    );
    const charter = founding.type === "unformed" ? undefined : founding.charter;
    if (message.type === "form-hello") {
      return invariant(charter === undefined, "only a process without a pledge says hello", {
        name,
      });
    }
    invariant(charter !== undefined, "a pledge is durable before a message mentions it", {
      name,
      message: message.type,
    });
    const says = "charter" in message ? message.charter.clusterId : message.clusterId;
    invariant(charter.clusterId === says, "a message names the pledge on the sender's disk", {
      name,
    });
    if (message.type === "formed") {
      invariant(
        founding.type === "formed",
        "a process reports that it is formed only once its disk says so",
        {
          name,
        },
      );
    }
  }

  #makeDurable(name: string, founding: Founding): void {
    const disk = this.disk(name);
    invariant(founding.type !== "unformed", "a disk never goes back to unformed");
    const { charter } = founding;
    const before = this.#pledges.get(disk.storageId);
    invariant(before === undefined || sameCharter(before, charter), "a disk never pledges twice", {
      name,
    });
    disk.founding = founding;
    disk.hasPermit = false;
    this.#pledges.set(disk.storageId, charter);
    if (founding.type === "formed") this.#checkFormed(name, charter);
  }

  #checkFormed(name: string, charter: Charter): void {
    for (const { id, storageId } of charter.founders) {
      const pledge = this.#pledges.get(storageId);
      invariant(
        pledge !== undefined && sameCharter(pledge, charter),
        "a cluster is formed only if every founding disk has pledged itself to it",
        { name, id },
      );
    }
    if (this.#formed.some((other) => sameCharter(other, charter))) return;
    const taken = new Set(
      this.#formed.flatMap(({ founders }) => founders.map(({ storageId }) => storageId)),
    );
    invariant(
      !charter.founders.some(({ storageId }) => taken.has(storageId)),
      "no disk belongs to two clusters",
      { name },
    );
    this.#formed.push(charter);
  }

  /** The charters of all clusters that were formed. */
  get clusters(): readonly Charter[] {
    return this.#formed;
  }

  #addressOf(name: string): string {
    const { id, address } = this.#the(this.#places, name);
    return address ?? addressOf(id);
  }

  #newDisk(name: string): Disk {
    const { isPermitted = true } = this.#the(this.#places, name);
    return { storageId: this.#newId("d"), founding: { type: "unformed" }, hasPermit: isPermitted };
  }

  #newId(letter: string): string {
    this.#drawn += 1;
    return `${letter}${this.#drawn.toString(16).padStart(31, "0")}`;
  }

  #the<T>(map: ReadonlyMap<string, T>, name: string): T {
    const found = map.get(name);
    invariant(found !== undefined, "a place of this name exists", { name });
    return found;
  }
}

/** The first configuration of a cluster. */
export function genesisConfiguration(charter: Charter): Configuration {
  return genesisOf(membersOf(charter)).image.configuration;
}
