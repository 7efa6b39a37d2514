/**
 * Stores the oracle's state in PostgreSQL. Any number of processes can share a schema: one of them
 * serves, and another takes over if it fails.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Epoch } from "../../../lib/base/epoch.ts";
import { invalidOption, OracleError } from "../../../lib/base/errors.ts";
import { runDetached } from "../../../lib/platform/context.ts";
import type { Committed, FencedStore, ServedLeadership } from "../../../oracle/driver.ts";
import { HandedOver } from "../../../oracle/drivers/store.ts";
import type { StepDownRequests } from "../../../oracle/drivers/store-health.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";
import type { StoreStatus } from "../../../oracle/store-status.ts";
import { StepDown } from "../shared/step-down.ts";
import { untilAborted } from "../shared/subscription.ts";
import type { PostgresChain } from "./chain.ts";
import { Connections, PostgresError } from "./connections.ts";
import { StoreDatabase } from "./database.ts";
import { PostgresElection } from "./election.ts";
import { DatabaseMonitor } from "./monitor.ts";
import { type PostgresStoreOptions, resolveOptions } from "./options.ts";
import { namesIn } from "./schema.ts";

/** After this time, in ms, leadership is confirmed with a write instead of a read. */
const CONFIRM_MS = 1_000;
/** How long closing waits for the resignation, in ms. Without it, the lease expires. */
const CLOSE_MS = 2_000;
/** A commit must finish well before a second copy of it is sent. */
const BATCH_BYTES = 256 * 1024;

/** A `FencedStore` backed by PostgreSQL. Pass it to `storeDriver`. */
export interface PostgresStore extends FencedStore, AsyncDisposable {
  /**
   * Verifies the credentials and the database's settings, and that the data exists. With `create`,
   * it creates missing tables instead. This call is optional. It does not fail if the database is
   * unreachable, because the store keeps retrying in that case.
   * @throws OracleError TSO_INVALID_OPTION if the database rejects the role or has unsafe settings,
   * or if `create` is set although the state has been used; TSO_WRONG_FORMAT if there is no data;
   * TSO_STORAGE if one of the two tables is missing.
   */
  check(): Promise<void>;
  /**
   * Gives up leadership permanently, so that another process can take over immediately. Call this
   * before closing the server.
   */
  resign(): Promise<void>;
  /**
   * Returns the result of the latest check of the database, which runs every minute. Returns
   * `undefined` until the first check has finished.
   */
  readonly status: () => StoreStatus | undefined;
}

/**
 * Creates a store that keeps the oracle's state in PostgreSQL. It needs the package `pg`. It
 * returns without waiting for a connection, and `leadership()` reports the leader once the database
 * responds.
 * @throws OracleError TSO_INVALID_OPTION if an option is invalid.
 * @category Start here
 */
export function postgresStore(options: PostgresStoreOptions): PostgresStore {
  return runDetached(() => new StoreOnPostgres(options));
}

class StoreOnPostgres implements PostgresStore {
  readonly batchBytes = BATCH_BYTES;
  readonly claims = true;
  readonly stepDownRequests: StepDown;
  readonly #connections: Connections;
  readonly #database: StoreDatabase;
  readonly #monitor: DatabaseMonitor;
  readonly #election: PostgresElection;
  readonly #losslessFailover: boolean;
  readonly #closing = new AbortController();

  constructor(options: PostgresStoreOptions) {
    const resolved = resolveOptions(options);
    const connections = new Connections(options);
    this.#connections = connections;
    this.#losslessFailover = resolved.losslessFailover;
    this.#database = new StoreDatabase(connections, namesIn(resolved.schema), resolved.logger);
    this.#monitor = new DatabaseMonitor({ ...resolved, connections });
    this.#monitor.start();
    this.stepDownRequests = new StepDown(resolved) satisfies StepDownRequests;
    this.#election = new PostgresElection(this.#database, {
      ...resolved,
      stepDown: this.stepDownRequests,
      checkSettings: () => this.#monitor.checkSettings(),
    });
  }

  async check(): Promise<void> {
    try {
      await this.#monitor.checkSettings();
      await this.#election.read();
    } catch (error) {
      if (error instanceof OracleError) throw error;
      if (error instanceof PostgresError && !error.isTransient) {
        throw invalidOption(error.message, { cause: error });
      }
    }
  }

  leadership({
    signal,
  }: {
    readonly signal?: AbortSignal | undefined;
  } = {}): AsyncIterable<ServedLeadership> {
    return untilAborted([this.#closing.signal, signal], (until) => this.#election.events(until));
  }

  async open(epoch: Epoch, onProgress?: () => void): Promise<Iterable<OracleChange>> {
    const chain = this.#chainOf(epoch);
    if (chain === undefined) {
      throw new OracleError("TSO_FENCED", `this server is not the leader in epoch ${epoch}`);
    }
    return new HandedOver(await chain.open(onProgress));
  }

  async commit(changes: readonly OracleChange[], epoch: Epoch): Promise<Committed> {
    return (await this.#chainOf(epoch)?.commit(changes)) ?? "fenced";
  }

  /** Confirms leadership with one read. In any doubt, the driver's empty commit decides. */
  readonly confirm = async (epoch: Epoch): Promise<boolean | undefined> => {
    const chain = this.#chainOf(epoch);
    if (chain === undefined) return false;
    // Another server may then lead on a new primary, while the old one still answers reads.
    if (this.#losslessFailover) return undefined;
    const row = await this.#database.fetch((sql) => sql.peek(CONFIRM_MS)).catch(() => undefined);
    return row !== undefined && chain.isConfirmedBy(row) ? true : undefined;
  };

  readonly status = (): StoreStatus | undefined => this.#monitor.status;

  resign(): Promise<void> {
    return this.#election.resign();
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#monitor.close();
    await Promise.race([this.resign(), delay(CLOSE_MS, undefined, { ref: false })]);
    this.#connections.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #chainOf(epoch: Epoch): PostgresChain | undefined {
    const { chain } = this.#election;
    return chain?.epoch === epoch && !chain.isEnded ? chain : undefined;
  }
}
