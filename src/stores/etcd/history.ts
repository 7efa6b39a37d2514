/**
 * Notices that etcd was set back: its revisions only rise, and a cluster keeps its id. Otherwise it
 * was restored from a copy, and has forgotten what was granted since.
 */
import { randomUUID } from "node:crypto";
import { OracleError } from "../../base/errors.ts";
import type { ResponseHeader } from "../../gen/etcdserverpb/rpc.ts";
import { fenceCodec, type Keys, leaderCodec, SET_BACK } from "./keys.ts";
import type { Members } from "./members.ts";
import { get, put, readBy, remove, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

const ASK_MS = 2_000;

interface Answer {
  readonly header?: ResponseHeader | undefined;
}

/** The newest revision that an answer has named. */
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

  /** Take it before a request is sent, for its answer. */
  get seen(): Seen {
    return this.#seen;
  }

  /**
   * The revision in the answer to a write.
   * @throws OracleError TSO_STORAGE if etcd was set back. Then no server leads any more until
   * somebody has raised the sequences: others may know nothing of the lost revisions
   */
  async noteWrite(answer: Answer, before: Seen): Promise<bigint> {
    const { revision, cluster } = seenIn(answer);
    if (!this.#isOlder(answer, before)) return revision;
    await this.#keepServersFromLeading().catch(() => undefined); // then only this one is stopped
    throw new OracleError(
      "TSO_STORAGE",
      `etcd was set back: revision ${revision} of cluster ${cluster?.toString(16)} follows ${before.revision} of ${before.cluster?.toString(16)}. Numbers granted since would be granted again: docs/operations/etcd.md says how to go on`,
    );
  }

  /**
   * As `noteWrite`, for a read. Some releases answer reads from an old state, so what looks older
   * is decided by a write, which changes nothing.
   */
  async noteRead(answer: Answer, before: Seen): Promise<void> {
    if (!this.#isOlder(answer, before)) return;
    const request = transaction([], [remove(this.#keys.nothing)], []);
    await this.noteWrite(
      await this.#members.ask(METHODS.txn, request, { timeoutMs: ASK_MS }),
      before,
    );
  }

  #isOlder(answer: Answer, before: Seen): boolean {
    const found = seenIn(answer);
    if (before.cluster !== undefined && found.cluster !== before.cluster) return true;
    if (found.revision > this.#seen.revision) this.#seen = found;
    return found.revision < before.revision;
  }

  async #keepServersFromLeading(): Promise<void> {
    const { fence, leader } = this.#keys;
    const read = transaction([], [get(fence)], []);
    const found = readBy(await this.#members.ask(METHODS.txn, read, { timeoutMs: ASK_MS }), 0);
    const reign = (found === undefined ? 0n : fenceCodec.decode(found.value).reign) + 1n;
    const instance = `${SET_BACK} ${randomUUID()}`;
    const request = transaction(
      [],
      [
        put(leader, leaderCodec.encode({ reign, instance, endpoint: "" })),
        put(fence, fenceCodec.encode({ reign, instance })),
      ],
      [],
    );
    await this.#members.ask(METHODS.txn, request, { timeoutMs: ASK_MS });
  }
}

function seenIn({ header }: Answer): Seen {
  return { revision: header?.revision ?? 0n, cluster: header?.clusterId };
}
