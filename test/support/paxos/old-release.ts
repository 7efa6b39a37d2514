/** Makes a node of a `NodeWorld` look to its peers like one of a release that is too old (I8). */

import type { OpenTransport } from "../../../src/paxos/transport/transport.ts";
import { defineTransport } from "../../../src/paxos/transport/transport.ts";
import { addressOf, type NodeWorld } from "./node-world.ts";

/** The formats that 0.11.0 reports. */
export const OLD_FORMATS: readonly number[] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11];

/** The node still runs today's code, so two such nodes refuse each other too. */
export function createOldTransport(world: NodeWorld, id: number): OpenTransport {
  const open = world.network.transport(addressOf(id));
  return defineTransport((identity, ...rest) =>
    open({ ...identity, formats: OLD_FORMATS }, ...rest),
  );
}
