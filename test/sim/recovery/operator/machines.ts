/** Five machines that run the real wiring of `tsoracle serve paxos`, under a supervisor. */

import assert from "node:assert/strict";
import { openNode } from "../../../../src/cli/serve/cluster-node.ts";
import { resolveMembership } from "../../../../src/cli/serve/membership.ts";
import type { ServePaxosFlags } from "../../../../src/cli/serve/options.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { ExitError } from "../../../../src/lib/base/exit-codes.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { fileDriver } from "../../../../src/oracle/drivers/file.ts";
import type { PaxosNode } from "../../../../src/paxos/node/node.ts";
import type { Listener } from "../../../../src/paxos/transport/transport.ts";
import { Serving } from "../../../../src/server/requests/serving.ts";
import { resolveServerOptions } from "../../../../src/server/shared/options.ts";
import { extendTimers } from "../../../../src/testing/failover/idle-timers.ts";
import { peerAddress } from "../../../../src/testing/failover/node.ts";
import {
  SimulatedCluster,
  type Surroundings,
} from "../../../../src/testing/failover/simulated-cluster.ts";

export const MACHINES = [1, 2, 3, 4, 5];
const RESTART_MS = 1_000;

/** The flags of `serve paxos`, or those of `serve file`. */
export type Service =
  Partial<ServePaxosFlags> | { readonly stateDir: string; readonly init?: boolean };

interface Server {
  readonly serving: Serving;
  /** Undefined for `serve file`. */
  readonly log: PaxosNode | undefined;
}

/** Whether the product has refused something, as opposed to a bug in it or in the model. */
export function isRefusal(error: unknown): boolean {
  return error instanceof OracleError || error instanceof ExitError;
}

export class Machines extends SimulatedCluster<Server> {
  /** What the supervisor of each machine keeps running. */
  readonly services = new Map<number, Service>();
  /** The errors, other than refusals, with which processes have exited. */
  readonly #bugs: unknown[] = [];
  /** The machines whose process has exited since the operator last started it. */
  readonly #exited = new Set<number>();
  readonly #cuts: { readonly ends: readonly number[]; readonly restore: () => void }[] = [];

  constructor() {
    super({ seed: 1, nodes: MACHINES.length });
  }

  /** Replaces the machine's service. Returns false if its first process exits during the start. */
  async start(id: number, service: Service): Promise<boolean> {
    this.stop(id);
    this.services.set(id, service);
    this.#exited.delete(id);
    this.restart(id);
    await this.until(`machine ${id} starts`, () => this.isRunning(id) || this.#exited.has(id));
    return !this.#exited.has(id);
  }

  stop(id: number): void {
    this.services.delete(id);
    this.kill(id);
  }

  /** Runs `serve paxos` in a terminal, regardless of the service, and stops it once it is up. */
  async runOnce(id: number, flags: Partial<ServePaxosFlags>): Promise<void> {
    const backend = await openPaxos(flags, {
      disk: this.diskOf(id),
      transport: this.createTransport(peerAddress(id)),
      timers: this.timers,
      createRandom: () => createPrng(id),
    });
    await backend.close();
  }

  /** Cuts the peer links between these machines and all others. Callers still reach both sides. */
  isolate(ids: readonly number[]): void {
    for (const id of ids) {
      for (const other of MACHINES.filter((each) => !ids.includes(each))) {
        this.#cuts.push({ ends: [id, other], restore: this.cutLink(id, other) });
      }
    }
  }

  reconnect(): void {
    for (const { restore } of this.#cuts.splice(0)) restore();
  }

  /** Returns what a command on machine `from` finds at a peer address. */
  findListener(from: number, address: string): Listener {
    const id = MACHINES.find((each) => peerAddress(each) === address) ?? 0;
    const isCut =
      id !== from && this.#cuts.some(({ ends }) => ends.includes(from) && ends.includes(id));
    if (isCut || this.logOf(id) === undefined) return { type: "nobody" };
    return { type: "another", who: `machine ${id}` };
  }

  logOf(id: number): PaxosNode | undefined {
    return this.isRunning(id) ? this.node(id).log : undefined;
  }

  findLeader(clusterId: string | undefined): Server | undefined {
    return [...this.started.values()].find(
      ({ log, serving }) =>
        serving.state.type === "serving" && log?.status().clusterId === clusterId,
    );
  }

  /** Stops all machines, and fails if a process has exited with anything but a refusal. */
  override async end(): Promise<void> {
    this.faults.length = 0; // `#bugs` has those that are not refusals.
    await super.end();
    assert.deepEqual(this.#bugs, []);
  }

  protected async open(id: number, surroundings: Surroundings) {
    const { disk, timers, clock, onEnd } = surroundings;
    const service = this.services.get(id) ?? {};
    let isOver = false;
    onEnd(() => {
      isOver = true;
    });
    const exit = (error: unknown): void => {
      if (isOver) return;
      if (!isRefusal(error)) this.#bugs.push(error);
      this.#exited.add(id);
      surroundings.onFault(error);
      this.timers.after(RESTART_MS, () => {
        if (this.services.has(id)) this.restart(id);
      });
    };
    try {
      const { driver, node, logStatus } =
        "stateDir" in service
          ? {
              driver: await fileDriver({ directory: service.stateDir, disk, create: service.init }),
              node: undefined,
              logStatus: undefined,
            }
          : await openPaxos(service, surroundings);
      node?.done.catch(exit);
      // The disk and the network are already dead by then, so this only stops the timers.
      onEnd(() => void node?.close().catch(() => undefined));
      const options = resolveServerOptions({ driver, clock, logStatus });
      const serving = new Serving(options, extendTimers(timers));
      serving.run().catch(exit);
      onEnd(() => serving.stop());
      return { node: { serving, log: node }, serving, driver, log: node, machine: undefined };
    } catch (error) {
      exit(error);
      throw error;
    }
  }
}

function openPaxos(
  given: Partial<ServePaxosFlags>,
  machine: Pick<Surroundings, "disk" | "transport" | "timers" | "createRandom">,
) {
  // `openNode` reads none of the flags of the client port.
  const flags = { storage: "wal", allowInsecurePeer: true, ...given } as ServePaxosFlags;
  return openNode(flags, resolveMembership(flags), {
    logger: silentLogger,
    access: () => undefined,
    simulated: { ...machine, random: machine.createRandom() },
  });
}
