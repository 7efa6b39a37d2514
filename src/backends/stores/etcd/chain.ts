/**
 * The chain of commits. Each commit is conditional on the revision of the previous one. At most one
 * copy of a request can therefore take effect, and a request whose response was lost is safe to
 * retry.
 */
import { OracleError } from "../../../lib/base/errors.ts";
import type { RequestOp } from "../../../lib/gen/etcdserverpb/rpc.ts";
import type { Committed } from "../../../oracle/driver.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";
import { determineOutcome, type Head, headCodec, successor } from "../shared/head.ts";
import { Pace, SETTLE_MS, unsettled } from "../shared/resend.ts";
import { buildWrites, type Writes } from "../shared/writes.ts";
import type { HeldLeadership } from "./election.ts";
import { EtcdError, notApplied } from "./failures.ts";
import { EtcdHistory, type Found, type Written } from "./history.ts";
import type { Keys } from "./keys.ts";
import type { EtcdMembers, MemberError } from "./members.ts";
import { lastWrittenAt, put, remove, removeRange, transaction } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The timeout for the read that follows a quota error, in ms. */
const READ_MS = 1_000;

/** The keys as they were after a write of the head. */
type Place = Found & { readonly head: Written<Head> };

/** A commit that was sent, with the leadership and the head on which it is conditional. */
interface Sent {
  readonly head: Head;
  readonly leadership: HeldLeadership;
  readonly before: Written<Head>;
}

export interface Begun {
  readonly head: Head;
  /** The revision at which to read the state. */
  readonly revision: bigint;
  /** Whether there was no state before. */
  readonly isFirst: boolean;
}

export class EtcdChain {
  readonly #members: EtcdMembers;
  readonly #keys: Keys;
  /** The last commit that is known to have taken effect. */
  #place: Place | undefined;
  /** The number of the most recent commit attempt. */
  #number = 0;
  readonly #history: EtcdHistory;
  readonly #pace = new Pace();

  constructor(members: EtcdMembers, keys: Keys, history = new EtcdHistory(members, keys)) {
    this.#members = members;
    this.#keys = keys;
    this.#history = history;
  }

  /**
   * Writes the head under this leadership. After that, no earlier commit that is still in flight
   * can take effect.
   * @param follow Derives the new head from the stored one.
   * @throws OracleError TSO_FENCED, and see `EtcdHistory.check`.
   */
  async begin({ epoch, fence }: HeldLeadership, follow = successor): Promise<Begun> {
    const keys = this.#keys;
    let found = await this.#history.read({ timeoutMs: SETTLE_MS });
    const isFirst = found.head === undefined;
    for (;;) {
      const head = follow(found.head?.value, { reign: epoch, commit: this.#nextNumber() });
      // A copy that loses to an earlier one still returns the head that the earlier one wrote.
      found = await this.#history.write(
        [lastWrittenAt(keys.fence, fence), lastWrittenAt(keys.head, found.head?.revision ?? 0n)],
        [put(keys.head, headCodec.encode(head))],
        { timeoutMs: SETTLE_MS },
      );
      if (found.fence?.revision !== fence) {
        throw new OracleError(
          "TSO_FENCED",
          `another server has taken over since epoch ${epoch} began`,
        );
      }
      if (found.head?.value.reign === epoch && found.head.value.commit === head.commit) {
        this.#place = { ...found, head: found.head };
        return { head, revision: found.head.revision, isFirst };
      }
    }
  }

  /** Implements `FencedStore.commit`. `begin` must have succeeded under the same leadership. */
  async commit(changes: readonly OracleChange[], leadership: HeldLeadership): Promise<Committed> {
    const place = this.#place;
    if (place?.head.value.reign !== leadership.epoch) return "fenced";
    const keys = this.#keys;
    const history = this.#history;
    const before = place.head;
    const writes = buildWrites(keys, changes, before.value.changes);
    const head = { ...before.value, commit: this.#nextNumber(), changes: writes.inHead };
    const request = transaction(
      [lastWrittenAt(keys.fence, leadership.fence), lastWrittenAt(keys.head, before.revision)],
      [put(keys.head, headCodec.encode(head)), ...toOperations(keys, writes)],
      [...history.reads],
    );
    const sent = { head, leadership, before };
    const { seen } = history;
    let failure: EtcdError | undefined;
    for await (const reply of this.#members.sendCopies(METHODS.txn, request, this.#pace)) {
      if (reply.type === "answer") {
        const { answer } = reply;
        if (!answer.succeeded) {
          return this.#determineOutcome(sent, await history.check(answer, seen));
        }
        const revision = answer.header?.revision ?? 0n;
        this.#place = { ...place, revision, head: { ...before, value: head, revision } };
        history.remember(this.#place);
        return "committed";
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
    const { fate, member } = error;
    if (fate === "lost") return undefined;
    if (fate === "refused") return mayFollow ? undefined : notApplied(error);
    // etcd applies the write that exceeds the quota and then returns an error. Read from the member
    // that responded, because another member may not have applied the write yet.
    const found = await this.#history
      .read({ timeoutMs: READ_MS, member })
      .catch((failure: unknown) => {
        if (!(failure instanceof EtcdError)) throw failure;
      });
    if (found === undefined) return undefined;
    if (found.head?.revision === sent.before.revision) {
      return mayFollow ? undefined : notApplied(error);
    }
    return this.#determineOutcome(sent, found);
  }

  /**
   * Determines the outcome of the commit `sent`, which etcd rejected because the fence or the head
   * had changed. An earlier copy of the same commit may have caused that change.
   */
  async #determineOutcome({ head, leadership, before }: Sent, found: Found): Promise<Committed> {
    const isFenced = found.fence?.revision !== leadership.fence;
    const stored = found.head;
    const outcome = determineOutcome({ before: before.value, sent: head }, stored?.value, isFenced);
    if (outcome === "foreign") {
      return this.#history.reportRollback(
        `${this.#keys.head} does not follow from the commits of epoch ${head.reign}`,
      );
    }
    // If this leadership has ended, no further commit may follow.
    if (outcome === "committed") {
      this.#place = stored?.value.reign === head.reign ? { ...found, head: stored } : undefined;
    }
    return outcome;
  }

  /** Numbers each attempt, so that one that failed but was stored is not mistaken for the next. */
  #nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }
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
