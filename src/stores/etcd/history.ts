/**
 * Detects an etcd rollback. Revisions only increase, and a cluster keeps its ID. If either rule is
 * violated, etcd was restored from a backup and has lost everything that was granted since.
 */
import { randomUUID } from "node:crypto";
import { OracleError } from "../../base/errors.ts";
import type { ResponseHeader } from "../../gen/etcdserverpb/rpc.ts";
import { fenceCodec, type Keys, leaderCodec, ROLLBACK_MARKER } from "./keys.ts";
import type { Members } from "./members.ts";
import { get, put, readBy, remove, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

const REQUEST_TIMEOUT_MS = 2_000;

interface Answer {
  readonly header?: ResponseHeader | undefined;
}

/** The highest revision seen in any response. */
export interface Seen {
  readonly revision: bigint;
  readonly cluster: bigint | undefined;
}

export class History {
  readonly #members: Members;
  readonly #keys: Keys;
  #seen: Seen = { revision: 0n, cluster: undefined };

  constructor(members: Members, keys: Keys) {
    this.#members = members;
    this.#keys = keys;
  }

  /** Read this before sending a request, and pass it to `noteWrite` or `noteRead` afterwards. */
  get seen(): Seen {
    return this.#seen;
  }

  /**
   * Checks the response to a write and returns its revision.
   * @throws OracleError TSO_STORAGE if etcd was rolled back. All servers are then blocked from
   * leading until an operator has advanced the sequences, because the other servers may not have
   * seen the lost revisions.
   */
  async noteWrite(answer: Answer, before: Seen): Promise<bigint> {
    const { revision, cluster } = seenIn(answer);
    if (!this.#isOlder(answer, before)) return revision;
    // If this write fails, only this server stops.
    await this.#blockServers().catch(() => undefined);
    throw new OracleError(
      "TSO_STORAGE",
      `etcd was set back: revision ${revision} of cluster ${cluster?.toString(16)} follows ${before.revision} of ${before.cluster?.toString(16)}. Numbers granted since would be granted again: docs/operations/etcd.md says how to go on`,
    );
  }

  /**
   * Like `noteWrite`, but for a read. Some etcd releases serve stale reads, so an apparent rollback
   * is verified with a no-op write.
   */
  async noteRead(answer: Answer, before: Seen): Promise<void> {
    if (!this.#isOlder(answer, before)) return;
    const request = transaction([], [remove(this.#keys.nothing)], []);
    await this.noteWrite(
      await this.#members.callWithRetry(METHODS.txn, request, { timeoutMs: REQUEST_TIMEOUT_MS }),
      before,
    );
  }

  #isOlder(answer: Answer, before: Seen): boolean {
    const found = seenIn(answer);
    if (before.cluster !== undefined && found.cluster !== before.cluster) return true;
    if (found.revision > this.#seen.revision) this.#seen = found;
    return found.revision < before.revision;
  }

  async #blockServers(): Promise<void> {
    const { fence, leader } = this.#keys;
    const read = transaction([], [get(fence)], []);
    const found = readBy(
      await this.#members.callWithRetry(METHODS.txn, read, { timeoutMs: REQUEST_TIMEOUT_MS }),
      0,
    );
    const reign = (found === undefined ? 0n : fenceCodec.decode(found.value).reign) + 1n;
    const instance = `${ROLLBACK_MARKER} ${randomUUID()}`;
    const request = transaction(
      [],
      [
        put(leader, leaderCodec.encode({ reign, instance, endpoint: "" })),
        put(fence, fenceCodec.encode({ reign, instance })),
      ],
      [],
    );
    await this.#members.callWithRetry(METHODS.txn, request, { timeoutMs: REQUEST_TIMEOUT_MS });
  }
}

function seenIn({ header }: Answer): Seen {
  return { revision: header?.revision ?? 0n, cluster: header?.clusterId };
}
