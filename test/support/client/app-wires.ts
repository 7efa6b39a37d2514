/** Access to what the clients of a simulated application send, and to their sessions. */
import type { AppNode, Machines } from "../../../src/app/index.ts";
import type {
  Messages,
  Method,
  Reply,
  Transport,
} from "../../../src/client/connection/transport.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
import type { Endpoint } from "../../../src/lib/net/endpoint.ts";
import type { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import type { TestCluster } from "../../../src/testing/index.ts";

export type SessionRequest = Messages["callInSession"]["request"];
export type SessionReply = Reply<Messages["callInSession"]["response"]>;

/** Returns a connection for requests that no client would send. */
export function openWire<M extends Machines>(cluster: TestCluster<M>, user?: string): Transport {
  const wires: Transport[] = [];
  const adapt = (world: ClientWorld): ClientWorld => {
    wires.push(world.transport);
    return world;
  };
  cluster.connect({ user, adapt });
  return wires[0] as Transport;
}

/** Sends one request, and connects first if necessary. */
export function sendOnce<M extends Method>(
  wire: Transport,
  endpoint: Endpoint,
  method: M,
  request: Messages[M]["request"],
): Promise<Reply<Messages[M]["response"]>> {
  return new Promise((resolve) => {
    wire.connect(endpoint, () => wire.send(endpoint, method, request, resolve));
  });
}

export function replaceSend(world: ClientWorld, send: Transport["send"]): ClientWorld {
  const { transport } = world;
  return {
    ...world,
    transport: {
      isReady: (endpoint) => transport.isReady(endpoint),
      connect: (endpoint, done) => transport.connect(endpoint, done),
      disconnect: (endpoint) => transport.disconnect(endpoint),
      close: () => transport.close(),
      send,
    },
  };
}

/** Lets virtual time pass within synchronous code, as if all nodes shared one processor. */
export function spend<M extends Machines>(cluster: TestCluster<M>, ms: number): void {
  (cluster.timers as IdleTimers).skip(ms);
}

export function findClients<M extends Machines>(node: AppNode<M>, machine: string) {
  return node.parts.application.findMachine(machine).machine.state.clients;
}

/** Does the upkeep of twelve minutes, as if the clock of this node alone had raced ahead. */
export function ageSessions<M extends Machines>(node: AppNode<M>, machine: string): void {
  const hosted = node.parts.application.findMachine(machine);
  for (let second = 0; second < 720; second++) hosted.runUpkeep();
}
