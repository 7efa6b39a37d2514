/**
 * The chain of commits. Each commit is conditional on the revision of the previous one. At most one
 * copy of a request can therefore take effect, and a request whose response was lost is safe to
 * retry.
 */
import type { Epoch } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import type { KeyValue, RequestOp, TxnRequest, TxnResponse } from "../../gen/etcdserverpb/rpc.ts";
import type { Committed } from "../../oracle/driver.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";
import { determineOutcome, type Head, headCodec, successor } from "../shared/head.ts";
import { type Copy, SETTLE_MS, sendCopies, unsettled } from "../shared/resend.ts";
import { buildWrites, type Writes } from "../shared/writes.ts";
import type { HeldLeadership } from "./election.ts";
import { EtcdError } from "./failures.ts";
import { History } from "./history.ts";
import type { Keys } from "./keys.ts";
import type { Members } from "./members.ts";
import {
  get,
  lastWrittenAt,
  put,
  readBy,
  remove,
  removeRange,
  transaction,
} from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The timeout for one attempt of the write that begins an epoch, in ms. The write is retried. */
const ATTEMPT_MS = 1_000;

interface Place {
  readonly head: Head;
  /** The revision at which the head was written. */
  readonly revision: bigint;
}

/** A commit that was sent, with the leadership and the head on which it is conditional. */
interface Sent {
  readonly head: Head;
  readonly leadership: HeldLeadership;
  readonly place: Place;
}

export class Chain {
  readonly #members: Members;
  readonly #keys: Keys;
  /** The last commit that is known to have taken effect. */
  #place: Place | undefined;
  /** The number of the most recent commit attempt. */
  #number = 0;
  readonly #history: History;

  constructor(members: Members, keys: Keys, history = new History(members, keys)) {
    this.#members = members;
    this.#keys = keys;
    this.#history = history;
  }

  /**
   * Writes the head under this leadership. After that, no earlier commit that is still in flight
   * can take effect.
   * @returns The head and the revision at which to read the state.
   * @throws OracleError TSO_FENCED
   */
  async begin(
    leadership: HeldLeadership,
  ): Promise<{ readonly revision: bigint; readonly head: Head }> {
    const keys = this.#keys;
    const reads = [get(keys.fence), get(keys.head)];
    const read = await this.#members.callWithRetry(METHODS.txn, transaction([], reads, []), {
      timeoutMs: SETTLE_MS,
    });
    let found = decodeHead(readBy(read, 1));
    const endsAt = performance.now() + SETTLE_MS;
    for (;;) {
      const head = successor(found?.head, { reign: leadership.epoch, commit: this.#nextNumber() });
      const request = transaction(
        [
          lastWrittenAt(keys.fence, leadership.fence),
          lastWrittenAt(keys.head, found?.revision ?? 0n),
        ],
        [put(keys.head, headCodec.encode(head))],
        reads,
      );
      const member = this.#members.preferred;
      const before = this.#history.seen;
      try {
        const answer = await this.#members.call(METHODS.txn, request, {
          timeoutMs: ATTEMPT_MS,
          member,
        });
        const revision = await this.#history.noteWrite(answer, before);
        if (answer.succeeded) {
          this.#place = { head, revision };
          return { revision, head };
        }
        // A read may be stale, but the response to a write is always current.
        if (readBy(answer, 0)?.modRevision !== leadership.fence) throw fenced(leadership.epoch);
        found = decodeHead(readBy(answer, 1));
      } catch (error) {
        const mayRetry = error instanceof EtcdError && error.fate === "lost";
        if (!mayRetry || performance.now() > endsAt) throw error;
        this.#members.failOver(member);
      }
    }
  }

  /** Implements `FencedStore.commit`. `begin` must have succeeded under the same leadership. */
  async commit(changes: readonly OracleChange[], leadership: HeldLeadership): Promise<Committed> {
    const place = this.#place;
    if (place === undefined || place.head.reign !== leadership.epoch) return "fenced";
    const { head, writes } = this.#write(changes, place.head);
    const keys = this.#keys;
    const request = transaction(
      [lastWrittenAt(keys.fence, leadership.fence), lastWrittenAt(keys.head, place.revision)],
      [put(keys.head, headCodec.encode(head)), ...writes],
      [get(keys.fence), get(keys.head)],
    );
    const sent = { head, leadership, place };
    const before = this.#history.seen;
    let failure: EtcdError | undefined;
    for await (const reply of sendCopies((ms) => send(this.#members, request, ms))) {
      if (reply.type === "answer") {
        const { answer } = reply;
        const revision = await this.#history.noteWrite(answer, before);
        if (answer.succeeded) {
          this.#place = { head, revision };
          return "committed";
        }
        return this.#determineOutcome(sent, readBy(answer, 0), decodeHead(readBy(answer, 1)));
      }
      const settled = await this.#settle(sent, reply);
      if (settled !== undefined) return settled;
      failure = reply.error;
    }
    throw unsettled("etcd", failure);
  }

  /** Returns the outcome of a failed request, or `undefined` if it is not yet certain. */
  async #settle(
    sent: Sent,
    { error, mayFollow }: { readonly error: MemberError; readonly mayFollow: boolean },
  ): Promise<Committed | undefined> {
    const { fate, message, member } = error;
    if (fate === "lost") return undefined;
    if (fate === "refused") return mayFollow ? undefined : { notApplied: message };
    // etcd applies the write that exceeds the quota and then returns an error. Read from the member
    // that responded, because another member may not have applied the write yet.
    const keys = this.#keys;
    const read = await this.#members
      .call(METHODS.txn, transaction([], [get(keys.fence), get(keys.head)], []), {
        timeoutMs: ATTEMPT_MS,
        member,
      })
      .catch(() => undefined);
    if (read === undefined) return undefined;
    const found = decodeHead(readBy(read, 1));
    if (found?.revision === sent.place.revision)
      return mayFollow ? undefined : { notApplied: message };
    return this.#determineOutcome(sent, readBy(read, 0), found);
  }

  /**
   * Determines the outcome of the commit `sent`, which etcd rejected because the fence or the head
   * had changed. An earlier copy of the same commit may have caused that change.
   */
  #determineOutcome(
    { head, leadership, place }: Sent,
    fence: KeyValue | undefined,
    found: Place | undefined,
  ): Committed {
    const isFenced = fence?.modRevision !== leadership.fence;
    const outcome = determineOutcome({ before: place.head, sent: head }, found?.head, isFenced);
    // If this leadership has ended, no further commit may follow.
    if (outcome === "committed") this.#place = found?.head.reign === head.reign ? found : undefined;
    if (outcome !== "foreign") return outcome;
    throw new OracleError(
      "TSO_STORAGE",
      `the state in etcd does not follow from this server's commits: something else writes to ${this.#keys.head}, or etcd was set back`,
    );
  }

  /** Numbers each attempt, so that one that failed but was stored is not mistaken for the next. */
  #nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }

  /** Returns the next head, and the writes for all changes that are stored under separate keys. */
  #write(
    changes: readonly OracleChange[],
    before: Head,
  ): { readonly head: Head; readonly writes: readonly RequestOp[] } {
    const writes = buildWrites(this.#keys, changes, before.changes);
    const head = { ...before, commit: this.#nextNumber(), changes: writes.inHead };
    return { head, writes: toOperations(this.#keys, writes) };
  }
}

function fenced(epoch: Epoch): OracleError {
  return new OracleError("TSO_FENCED", `another server has taken over since epoch ${epoch} began`);
}

function decodeHead(found: KeyValue | undefined): Place | undefined {
  return found && { head: headCodec.decode(found.value), revision: found.modRevision };
}

function toOperations(keys: Keys, { items, dropped }: Writes): RequestOp[] {
  return [
    ...items.map(({ key, value }) => (value === undefined ? remove(key) : put(key, value))),
    ...[...dropped].map(([id, through]) =>
      removeRange(
        keys.answer(id, 0),
        Number.isFinite(through) ? keys.answer(id, through + 1) : keys.endOfSession(id),
      ),
    ),
  ];
}

/** An error, and the member that returned it. */
type MemberError = EtcdError & { readonly member: number };

function send(
  members: Members,
  request: TxnRequest,
  timeoutMs: number,
): Copy<TxnResponse, MemberError> {
  const member = members.preferred;
  const reply = members
    .call(METHODS.txn, request, { timeoutMs, member })
    .catch((error: unknown) => {
      if (error instanceof EtcdError) return Object.assign(error, { member });
      throw error;
    });
  return { reply, failOver: () => members.failOver(member) };
}
