/**
 * A primary (server 0) and its synchronous standby (server 1), for the fault schedule. PostgreSQL
 * does not recover by itself, so each fault includes the response of a failover manager.
 */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type InvoiceProgram, waitUntil } from "../support/invoice-service.ts";
import type { LogServers } from "../support/log-faults.ts";
import { PostgresServer, urlOf } from "../support/postgres/postgres-server.ts";
import { FaultProxy } from "../support/wire/fault-proxy.ts";

const SYNCHRONOUS = { isSynchronous: true };

export class FailoverPair implements LogServers {
  readonly count = 2;
  primary: PostgresServer;
  #standby: PostgresServer;
  /** Like a DNS name, it leads new connections to the primary, and leaves the old ones open. */
  readonly #endpoint: FaultProxy;
  /** The server that the last fault has hit. A former primary returns without knowing of that. */
  #replaced: PostgresServer | undefined;
  readonly #frozenPids: number[] = [];

  private constructor(primary: PostgresServer, standby: PostgresServer, endpoint: FaultProxy) {
    this.primary = primary;
    this.#standby = standby;
    this.#endpoint = endpoint;
  }

  static async start(): Promise<FailoverPair> {
    const primary = await PostgresServer.start();
    const standby = await primary.replica(SYNCHRONOUS);
    return new FailoverPair(primary, standby, await FaultProxy.start(primary.address));
  }

  get url(): string {
    return urlOf([this.#endpoint]);
  }

  kill(server: number): Promise<void> {
    return this.#replace(server, (failed) => failed.crash());
  }

  async restart(): Promise<void> {
    await this.#replaced?.start();
  }

  freeze(server: number): Promise<void> {
    return this.#replace(server, ({ directory }) => {
      const pid = Number.parseInt(readFileSync(join(directory, "postmaster.pid"), "utf8"), 10);
      // Each connection has its own process, and a frozen parent starts no more of them.
      this.#freezeProcess(pid);
      const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8");
      for (const child of children.match(/\d+/g) ?? []) this.#freezeProcess(Number(child));
    });
  }

  thaw(): void {
    // The parent is last, because it would reap children that have exited.
    for (const pid of this.#frozenPids.splice(0).reverse()) process.kill(pid, "SIGCONT");
  }

  demotePrimary(): Promise<void> {
    return this.#replace(0, async (demoted) => {
      await this.#standby.set("primary_conninfo", "");
      await demoted.untilRow("SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_replication)");
      const { name } = await demoted.untilRow(`SELECT name
        FROM pg_stat_activity, substring(query FROM 'INSERT INTO (\\S*"events")') AS name
        WHERE wait_event = 'SyncRep' AND name IS NOT NULL`);
      await demoted.crash();
      writeFileSync(join(demoted.directory, "standby.signal"), "");
      appendFileSync(join(demoted.directory, "postgresql.conf"), "log_statement = all\n");
      await demoted.start();
      await waitUntil("a read from the demoted primary", () => {
        const [, sinceRestart] = demoted.log.split("entering standby mode");
        return sinceRestart?.includes(`FROM ${name} WHERE position >=`) === true;
      });
    });
  }

  async waitUntilHealthy(): Promise<void> {
    await this.#replaced?.close();
    await this.#standby.catchUp(this.primary);
  }

  appendPlainly({ schema }: InvoiceProgram, bytes: Buffer): Promise<unknown> {
    return this.primary.sql(`INSERT INTO ${schema}.events (bytes) VALUES ($1)`, [bytes]);
  }

  async close(): Promise<void> {
    this.thaw();
    this.#endpoint.close();
    for (const server of [this.primary, this.#standby, this.#replaced]) await server?.close();
  }

  /** Clients reach a new primary only once it has a synchronous standby. */
  async #replace(server: number, fail: (failed: PostgresServer) => unknown): Promise<void> {
    this.#replaced = server === 0 ? this.primary : this.#standby;
    await fail(this.#replaced);
    if (server === 0) {
      this.primary = this.#standby;
      await this.primary.promote();
    }
    this.#standby = await this.primary.replica(SYNCHRONOUS);
    this.#endpoint.open(this.primary.address);
  }

  #freezeProcess(pid: number): void {
    process.kill(pid, "SIGSTOP");
    this.#frozenPids.push(pid);
  }
}
