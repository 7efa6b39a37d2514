/** The commit chains of the etcd and PostgreSQL stores, on databases in memory. */
import assert from "node:assert/strict";
import { OracleInEtcd } from "../../../src/backends/stores/etcd/administration.ts";
import { EtcdChain } from "../../../src/backends/stores/etcd/chain.ts";
import { readState } from "../../../src/backends/stores/etcd/contents.ts";
import { EtcdError } from "../../../src/backends/stores/etcd/failures.ts";
import { fenceCodec, Keys } from "../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../src/backends/stores/etcd/members.ts";
import { put, transaction } from "../../../src/backends/stores/etcd/transactions.ts";
import { METHODS, type Member } from "../../../src/backends/stores/etcd/wire.ts";
import type { PostgresChain } from "../../../src/backends/stores/postgres/chain.ts";
import type { Connections } from "../../../src/backends/stores/postgres/connections.ts";
import { StoreDatabase } from "../../../src/backends/stores/postgres/database.ts";
import { PostgresElection } from "../../../src/backends/stores/postgres/election.ts";
import { classify } from "../../../src/backends/stores/postgres/failures.ts";
import { Items } from "../../../src/backends/stores/postgres/items.ts";
import { namesIn } from "../../../src/backends/stores/postgres/schema.ts";
import { StepDown } from "../../../src/backends/stores/shared/step-down.ts";
import { type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { Committed } from "../../../src/oracle/driver.ts";
import type { OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";
import { FakeEtcd } from "../etcd/fake-etcd.ts";
import { FakePostgres } from "../postgres/fake-postgres.ts";
import { buildTables } from "./stored-commands.ts";

/** Carries a server's request to the database, where `apply` executes it. */
export type Link = <T>(apply: () => Promise<T>) => Promise<T>;

export interface Leader {
  readonly epoch: Epoch;
  open(): Promise<OracleTables>;
  commit(changes: readonly OracleChange[]): Promise<Committed>;
  confirm?(): Promise<boolean>;
  /** The write of an election, which does not wait for the state to be reopened. */
  sendHeartbeat?(): Promise<Committed>;
}

export interface Database {
  /**
   * The errors that a real database returns for a request that it has refused, that it has finished
   * with or without applying it, and that it may still apply.
   */
  readonly errors: Readonly<Record<"refused" | "finished" | "open", readonly Error[]>>;
  /** Elects a new server, whose later requests use `link`. */
  elect(link: Link): Promise<Leader>;
  read(): Promise<OracleTables>;
  /** Takes a backup, and returns a function that restores it. */
  copy(): () => void;
  isBlocked(): Promise<boolean>;
}

const KEYS = new Keys("/o/");
const etcdError = (code: number, details: string) => new EtcdError("etcd", { code, details });
const ETCD_ERRORS = {
  refused: [
    etcdError(Status.UNAVAILABLE, "etcdserver: no leader"),
    etcdError(Status.RESOURCE_EXHAUSTED, "etcdserver: too many requests"),
    etcdError(Status.INVALID_ARGUMENT, "etcdserver: request is too large"),
    etcdError(Status.PERMISSION_DENIED, "etcdserver: permission denied"),
  ],
  finished: [etcdError(Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")],
  open: [
    etcdError(Status.UNAVAILABLE, "etcdserver: request timed out"),
    etcdError(Status.UNAVAILABLE, "etcdserver: leader changed"),
    etcdError(Status.UNAVAILABLE, "the connection was lost"),
    etcdError(Status.DEADLINE_EXCEEDED, "context deadline exceeded"),
    etcdError(Status.RESOURCE_EXHAUSTED, "the proxy is overloaded"),
    etcdError(Status.CANCELLED, "context canceled"),
    etcdError(Status.ABORTED, "aborted"),
    etcdError(Status.INTERNAL, "stream reset"),
    etcdError(Status.UNKNOWN, "raft: stopped"),
  ],
};

export class EtcdDatabase implements Database {
  readonly errors = ETCD_ERRORS;
  readonly #etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
  readonly #direct = new EtcdMembers([this.#etcd.instantMember()], undefined);
  #lastEpoch = 0n;

  async elect(link: Link): Promise<Leader> {
    const reign = ++this.#lastEpoch;
    const fence = put(KEYS.fence, fenceCodec.encode({ reign, instance: `${reign}` }));
    const write = transaction([], [fence], []);
    const { header } = await this.#direct.call(METHODS.txn, write, { timeoutMs: 1_000 });
    const leadership = { epoch: epoch(reign), fence: header?.revision ?? 0n };
    const member = this.#etcd.instantMember();
    const linked: Member = { ...member, call: (...call) => link(() => member.call(...call)) };
    const members = new EtcdMembers([linked], undefined);
    const chain = new EtcdChain(members, KEYS);
    return {
      epoch: leadership.epoch,
      open: async () =>
        buildTables(await readState(this.#direct, KEYS, await chain.begin(leadership))),
      commit: (changes) => chain.commit(changes, leadership),
    };
  }

  async read(): Promise<OracleTables> {
    const { tables, faults } = await new OracleInEtcd(this.#direct, KEYS).read();
    assert.deepEqual(faults, []);
    return tables;
  }

  copy(): () => void {
    return this.#etcd.copy();
  }

  async isBlocked(): Promise<boolean> {
    return this.#etcd.holder("/o/").type === "rollback";
  }
}

const sqlError = (code: string) =>
  classify("postgres", Object.assign(new Error(code), { code, severity: "ERROR" }), true);
const POSTGRES_ERRORS = {
  refused: ["55P03", "40001", "25006", "42501"].map(sqlError),
  finished: ["57P01", "57014", "53100", "58030", "25P03", "40003", "XX000"].map(sqlError),
  open: [
    ...["08P01", "08006"].map(sqlError),
    classify("postgres", new Error("Connection terminated unexpectedly"), true),
    classify("postgres", Object.assign(new Error("reset"), { code: "ECONNRESET" }), true),
  ],
};

const direct: Link = (apply) => apply();

export class PostgresDatabase implements Database {
  readonly errors = POSTGRES_ERRORS;
  readonly server = new FakePostgres();
  losslessFailover = false;
  readonly #direct = this.#connect(direct);
  #servers = 0;

  async elect(link: Link): Promise<Leader> {
    let route = direct;
    const chain = await this.#campaign((apply) => route(apply));
    assert.ok(chain !== undefined, "a new server takes over from a silent leader");
    route = link;
    return {
      epoch: chain.epoch,
      open: () => chain.open(),
      commit: (changes) => chain.commit(changes),
      sendHeartbeat: () => chain.commit([]),
      confirm: async () => {
        const row = await (await this.#direct.statements()).read();
        return row !== undefined && chain.isConfirmedBy(row);
      },
    };
  }

  async read(): Promise<OracleTables> {
    const statements = await this.#direct.statements();
    const row = await statements.read();
    return new Items().load(row?.head, statements.readItems(row?.token));
  }

  copy(): () => void {
    return this.server.copy();
  }

  async isBlocked(): Promise<boolean> {
    return (await this.#campaign(direct)) === undefined;
  }

  /** Runs a new server's election until it leads, or reports that it cannot. */
  async #campaign(link: Link): Promise<PostgresChain | undefined> {
    const options = { leaseSeconds: 1, logger: silentLogger };
    const election = new PostgresElection(this.#connect(link), {
      ...options,
      schema: "tsoracle",
      create: this.#servers === 0,
      advertise: `server-${this.#servers++}:1`,
      losslessFailover: this.losslessFailover,
      stepDown: new StepDown(options),
      checkSettings: async () => undefined,
    });
    const ended = new AbortController();
    for await (const event of election.events(ended.signal)) {
      if (event.role === "leader" || "reason" in event) ended.abort();
    }
    return election.chain;
  }

  #connect(link: Link): StoreDatabase {
    const query = (sql: string, values: readonly unknown[] = []) =>
      link(async () => this.server.query(sql, values));
    const connections = {
      query,
      transaction: (_: string, run: (session: object) => unknown) => run({ query }),
      failOver: () => undefined,
    };
    return new StoreDatabase(
      connections as unknown as Connections,
      namesIn("tsoracle"),
      silentLogger,
    );
  }
}
