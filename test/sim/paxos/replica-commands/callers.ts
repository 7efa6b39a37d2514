/** The requests of applications and operators. */
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { epochOf } from "../../../../src/paxos/core/model/ballot.ts";
import type { MemberChange } from "../../../../src/paxos/core/model/configuration.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import type { Dice } from "./dice.ts";
import type { Request } from "./rules/watched.ts";

/** `grow` promotes or adds a learner, and `shrink` demotes a voter. */
export type Change = "grow" | "shrink" | "remove";

const CHANGE_TYPES = { grow: "promote", shrink: "demote", remove: "remove" } as const;

export class Callers {
  readonly #submit: (node: ClusterNode, request: Request) => void;
  readonly #dice: Dice;
  readonly #nodeCount: number;
  /** By node, the epochs in which it has told its callers that it leads. */
  readonly #epochs: Epoch[][] = [];
  #requests = 0;

  constructor(
    submit: (node: ClusterNode, request: Request) => void,
    dice: Dice,
    nodeCount: number,
  ) {
    this.#submit = submit;
    this.#dice = dice;
    this.#nodeCount = nodeCount;
  }

  onLeadership({ id }: ClusterNode, epoch: Epoch): void {
    this.#epochs[id] = [...(this.#epochs[id] ?? []), epoch];
  }

  propose(node: ClusterNode, epoch?: Epoch): void {
    const id = this.#nextId();
    this.#submit(node, { type: "propose", id, payload: encodeUtf8(`${id}`), epoch });
  }

  proposeInEpoch(node: ClusterNode): void {
    this.propose(node, this.#pickEpoch(node));
  }

  read(node: ClusterNode): void {
    this.#submit(node, { type: "read", id: this.#nextId() });
  }

  confirm(node: ClusterNode): void {
    this.#submit(node, { type: "confirm", id: this.#nextId(), epoch: this.#pickEpoch(node) });
  }

  pause(node: ClusterNode): void {
    this.#submit(node, {
      type: "pause",
      id: this.#nextId(),
      epoch: this.#pickEpoch(node),
      ms: 100,
    });
  }

  transfer(node: ClusterNode): void {
    this.#submit(node, { type: "transfer", id: this.#nextId() });
  }

  /** Changes the node's own address if no member is suitable for this kind of change. */
  configure(node: ClusterNode, kind: Change): void {
    const configuration = node.turn?.replica.state.configuration;
    if (configuration === undefined) return;
    const { members, nextNodeId } = configuration;
    const changes: MemberChange[] = members
      .filter(({ id }) => id !== node.id || this.#dice.isOneIn(4))
      .filter(({ role }) => kind === "remove" || (role === "learner") === (kind === "grow"))
      .map(({ id }) => ({ type: CHANGE_TYPES[kind], id }));
    if (kind === "grow" && nextNodeId <= this.#nodeCount) {
      changes.push({ type: "add-learner", storageId: `disk-${nextNodeId}`, address: "" });
    }
    const id = this.#nextId();
    const change = this.#dice.pick(changes) ?? {
      type: "set-address",
      id: node.id,
      address: `${id}`,
    };
    this.#submit(node, { type: "configure", id, change });
  }

  /** Sends a read, and to a leader also a confirmation and a request that writes. */
  hurry(node: ClusterNode): void {
    this.read(node);
    if (node.turn?.replica.leading === undefined) return;
    this.confirm(node);
    if (this.#dice.isOneIn(4)) this.configure(node, "grow");
    else if (this.#dice.isOneIn(3)) this.proposeInEpoch(node);
    else this.propose(node);
  }

  /** A caller may not have heard of the node's latest leadership yet. */
  #pickEpoch({ id, disk }: ClusterNode): Epoch {
    return this.#epochs[id]?.at(this.#dice.isOneIn(4) ? -2 : -1) ?? epochOf(disk.image.promised);
  }

  #nextId(): RequestNumber {
    this.#requests += 1;
    return this.#requests as RequestNumber;
  }
}
