/** Reads and imports an oracle's state in etcd without running a server. */

import { silentLogger } from "../../../lib/base/logger.ts";
import type { OracleChange, OracleTables } from "../../../oracle/rules/state.ts";
import type { StoreStatus } from "../../../oracle/store-status.ts";
import type {
  Created,
  MergeOptions,
  StoreAdministration,
  StoreContents,
} from "../shared/administration.ts";
import { Audit } from "./audit.ts";
import { readPages } from "./contents.ts";
import { createState } from "./creating.ts";
import { EtcdError } from "./failures.ts";
import { block, importInto, unblock } from "./importing.ts";
import { holderOf, Keys } from "./keys.ts";
import { MemberMonitor } from "./member-monitor.ts";
import { EtcdMembers } from "./members.ts";
import { type EtcdAccess, resolveAccess } from "./options.ts";
import { rangeRequest } from "./transactions.ts";
import { GrpcMember, METHODS } from "./wire.ts";

const REQUEST_TIMEOUT_MS = 3_000;
/** etcd may compact the revision during a read, in which case the read starts again. */
const ATTEMPTS = 5;

export interface EtcdContents extends StoreContents {
  /** The revision at which all of the contents were read. */
  readonly revision: bigint;
  /** The epoch of the fence. It is above that of the head until a new leader has written. */
  readonly epoch: bigint | undefined;
  /** The revision at which the head was written. */
  readonly headRevision: bigint | undefined;
}

export interface EtcdAdministration extends StoreAdministration {
  read(): Promise<EtcdContents>;
}

/** @throws OracleError TSO_INVALID_OPTION */
export function openEtcd(access: EtcdAccess): EtcdAdministration {
  const { endpoints, login, prefix, tls } = resolveAccess(access);
  const members = new EtcdMembers(
    endpoints.map((endpoint) => new GrpcMember(endpoint, tls)),
    login,
  );
  return new OracleInEtcd(members, new Keys(prefix));
}

/** Exported so that tests can supply custom members. */
export class OracleInEtcd implements EtcdAdministration {
  readonly name: string;
  readonly #members: EtcdMembers;
  readonly #keys: Keys;
  readonly #monitor: MemberMonitor;

  constructor(members: EtcdMembers, keys: Keys) {
    this.name = `etcd under ${keys.all}`;
    this.#members = members;
    this.#keys = keys;
    this.#monitor = new MemberMonitor({ members, keys, logger: silentLogger });
  }

  /** @throws EtcdError */
  async read(): Promise<EtcdContents> {
    for (let attempt = 1; ; attempt++) {
      const revision = await this.#newestRevision();
      const audit = new Audit(this.#keys);
      try {
        const all = { prefix: this.#keys.all, revision };
        for await (const page of readPages(this.#members, this.#keys, all)) {
          for (const found of page) audit.add(found);
        }
        const { leader, fence, head, ...checked } = audit.finish();
        return {
          ...checked,
          exists: fence !== undefined,
          holder: holderOf(leader?.value),
          head: head?.value,
          revision,
          epoch: fence?.value.reign,
          headRevision: head?.revision,
        };
      } catch (error) {
        const isCompacted = error instanceof EtcdError && /has been compacted/.test(error.message);
        if (!isCompacted || attempt === ATTEMPTS) throw error;
      }
    }
  }

  async status(): Promise<StoreStatus | undefined> {
    await this.#monitor.poll();
    return this.#monitor.status;
  }

  async create(changes: readonly OracleChange[]): Promise<Created> {
    await this.#monitor.poll();
    await this.#monitor.checkReleases();
    return createState(this.#members, this.#keys, changes);
  }

  block(): Promise<boolean> {
    return block({ members: this.#members, keys: this.#keys });
  }

  unblock(): Promise<void> {
    return unblock({ members: this.#members, keys: this.#keys });
  }

  async merge(imported: OracleTables, options: MergeOptions): Promise<readonly OracleChange[]> {
    await this.#monitor.poll();
    await this.#monitor.checkReleases();
    return importInto({ members: this.#members, keys: this.#keys }, imported, options);
  }

  async close(): Promise<void> {
    this.#members.close();
  }

  /**
   * Queries all members, because in etcd releases with stale reads one member may return an older
   * revision than another.
   */
  async #newestRevision(): Promise<bigint> {
    const request = rangeRequest(this.#keys.fence, { keysOnly: true });
    const answers = await Promise.allSettled(
      this.#members.endpoints.map((_, member) =>
        this.#members.call(METHODS.range, request, { timeoutMs: REQUEST_TIMEOUT_MS, member }),
      ),
    );
    let newest = 0n;
    let failure: unknown;
    for (const answer of answers) {
      if (answer.status === "rejected") {
        failure ??= answer.reason;
      } else if ((answer.value.header?.revision ?? 0n) > newest) {
        newest = answer.value.header?.revision ?? 0n;
      }
    }
    if (newest === 0n) throw failure;
    return newest;
  }
}
