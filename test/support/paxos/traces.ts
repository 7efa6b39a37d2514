/** Builds traces by hand, for tests of the code that formats them. */

import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { OPAQUE } from "../../../src/lib/base/opaque.ts";
import type { Ballot } from "../../../src/paxos/core/model/ballot.ts";
import type { PersistBatch } from "../../../src/paxos/core/model/image.ts";
import type { PaxosMessage } from "../../../src/paxos/core/model/messages.ts";
import { genesisOf } from "../../../src/paxos/forming/genesis.ts";
import type {
  TracedEvent,
  TracedHappening,
  TracedRole,
  TracedState,
} from "../../../src/testing/cluster/trace/trace.ts";

export const BALLOT: Ballot = { round: 3, prio: 0, node: 1 as NodeId };

export function node(id: number): NodeId {
  return id as NodeId;
}

export function accepted(through: number): PaxosMessage {
  return { type: "accepted", ballot: BALLOT, through: slot(through), cut: 0 };
}

export function prepare(): PaxosMessage {
  return {
    type: "prepare",
    ballot: BALLOT,
    decidedThrough: slot(1),
    accepted: BALLOT,
    last: slot(1),
    lastOrigin: BALLOT,
  };
}

export function heartbeat(): PaxosMessage {
  return { type: "heartbeat", round: 1, decidedThrough: slot(1), readSeq: 0, configVersion: 1 };
}

/** A write without operations. */
export function batch(seq: number): PersistBatch {
  return {
    seq,
    image: genesisOf([{ id: node(1), storageId: "a", role: "voter", address: "node-1", prio: 0 }])
      .image,
    ops: [],
  };
}

/** Numbers its events and adds the state of their node, as a run does. */
export class HandMadeTrace {
  readonly events: TracedEvent[] = [];
  readonly #states = new Map<NodeId, TracedState>();
  #atUs = 0;

  /** Sets the state of a node for the events that follow. Adds no event itself. */
  is(id: number, role: TracedRole, decided = 0): this {
    const image = {
      promised: BALLOT,
      accepted: BALLOT,
      last: slot(decided),
      decidedThrough: slot(decided),
    };
    const rest = {
      boot: 1,
      ballot: BALLOT,
      happy: true,
      match: undefined,
      appliedThrough: slot(decided),
    };
    this.#states.set(node(id), { role, ...rest, memory: image, disk: image });
    return this;
  }

  /** Adds an event `afterUs` after the last one. @returns its number */
  add(afterUs: number, id: number | undefined, happening: TracedHappening): number {
    this.#atUs += afterUs;
    const number = this.events.length + 1;
    const place = {
      number,
      atUs: this.#atUs,
      node: id === undefined ? undefined : node(id),
      impostor: false,
    };
    this.events.push({
      [OPAQUE]: "TraceEvent",
      ...place,
      state: id === undefined ? undefined : this.#states.get(node(id)),
      ...happening,
    });
    return number;
  }
}
