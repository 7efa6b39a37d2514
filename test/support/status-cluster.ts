/**
 * Three nodes of a cluster in this process, on the real disk, with callers and a status page for
 * each node.
 */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "../../src/client/oracle-client.ts";
import { channel } from "../../src/envelope/channel.ts";
import { envelope } from "../../src/envelope/envelope.ts";
import { logDriver } from "../../src/oracle/drivers/log.ts";
import { OracleMachine } from "../../src/oracle/rules/machine.ts";
import { PaxosNode } from "../../src/paxos/node/node.ts";
import { openWal } from "../../src/paxos/storage/wal.ts";
import { MemoryNetwork } from "../../src/paxos/transport/memory.ts";
import { serveMonitoring } from "../../src/server/monitoring/port.ts";
import { OracleServer } from "../../src/server/server.ts";
import { isEmpty } from "./first-start.ts";

const NODES = [1, 2, 3] as const;

interface Node {
  readonly id: number;
  readonly server: OracleServer;
  /** The address of its status page. */
  readonly page: string;
  close(): Promise<void>;
}

export class StatusCluster {
  readonly #directory: string;
  readonly #network = new MemoryNetwork();
  readonly #endpoints = new Map<number, string>();
  readonly #nodes = new Map<number, Node>();
  #client: OracleClient | undefined;
  #callers: Promise<unknown> = Promise.resolve();
  #isOver = false;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Returns once a node serves. */
  static async start(directory: string): Promise<StatusCluster> {
    const cluster = new StatusCluster(directory);
    await Promise.all(NODES.map((id) => cluster.start(id)));
    cluster.#client = OracleClient.connect([...cluster.#endpoints.values()]);
    await cluster.#client.getTs();
    return cluster;
  }

  async start(id: number): Promise<void> {
    const machine = new OracleMachine();
    const directory = join(this.#directory, `${id}`);
    const node = await PaxosNode.start({
      init: isEmpty(directory),
      machine: envelope({ oracle: machine }),
      peers: NODES.map((peer) => `${peer}=node-${peer}:1`).join(","),
      storage: await openWal({ directory, node: id }),
      transport: this.#network.transport(`node-${id}:1`),
    });
    const driver = logDriver({
      log: channel(node, "oracle"),
      machine,
      endpointOf: (leader) => this.#endpoints.get(leader),
    });
    const server = await OracleServer.start({
      driver,
      listen: this.#endpoints.get(id) ?? "127.0.0.1:0",
      logStatus: () => {
        const { members, ...status } = node.status();
        return {
          ...status,
          members: members.map((each) => ({ ...each, endpoint: this.#endpoints.get(each.id) })),
        };
      },
    });
    this.#endpoints.set(id, server.address ?? "");
    const port = await serveMonitoring({ server, listen: "127.0.0.1:0" });
    this.#nodes.set(id, {
      id,
      server,
      page: `http://${port.address}/`,
      close: async () => {
        port.close();
        await server.close({ graceMs: 1_000 });
        await driver.close();
        await node.close();
      },
    });
  }

  async stop(id: number): Promise<void> {
    const node = this.#nodes.get(id);
    this.#nodes.delete(id);
    await node?.close();
  }

  /** Where the nodes serve clients. */
  get endpoints(): readonly string[] {
    return [...this.#endpoints.values()];
  }

  /** The address of a node's status page. */
  page(id: number): string {
    return this.#nodes.get(id)?.page ?? "";
  }

  get leader(): number | undefined {
    return [...this.#nodes.values()].find(({ server }) => server.state.type === "serving")?.id;
  }

  /** Starts callers that take timestamps and numbers, with pauses, until `close`. */
  call(callers: number): void {
    const call = async (caller: number): Promise<void> => {
      while (!this.#isOver) {
        // a leader change may end a call without an answer
        await this.#client?.getTsRange(20).catch(() => undefined);
        await this.#client?.getSeq(`orders-${caller % 4}`, 5).catch(() => undefined);
        await delay(10 + 30 * Math.random());
      }
    };
    this.#callers = Promise.all(Array.from({ length: callers }, (_, caller) => call(caller)));
  }

  async close(): Promise<void> {
    this.#isOver = true;
    await this.#callers;
    await this.#client?.close();
    await Promise.all([...this.#nodes.keys()].map((id) => this.stop(id)));
  }
}
