/**
 * The chain of commits. Each commit is conditional on the revision of the previous one. At most one
 * copy of a request can therefore take effect, and a request whose response was lost is safe to
 * retry.
 */
import type { Epoch } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { unreachable } from "../../base/invariant.ts";
import type { KeyValue, RequestOp, TxnRequest, TxnResponse } from "../../gen/etcdserverpb/rpc.ts";
import type { Committed } from "../../oracle/driver.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";
import type { HeldLeadership } from "./election.ts";
import { EtcdError } from "./failures.ts";
import { History } from "./history.ts";
import { ENDED_MAX, encodeItem, type Head, headCodec, type Keys } from "./keys.ts";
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
      const head = successor(found?.head, leadership.epoch, this.#nextNumber());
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
    let failure = "no member has answered";
    for await (const reply of sendWithRetries(this.#members, request)) {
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
      failure = reply.error.message;
    }
    throw new Error(
      `etcd did not say within ${SETTLE_MS / 1_000} s whether it has stored a change: ${failure}`,
    );
  }

  /** Returns the outcome of a failed request, or `undefined` if it is not yet certain. */
  async #settle(
    sent: Sent,
    { error, member, mayFollow }: Extract<Reply, { type: "error" }>,
  ): Promise<Committed | undefined> {
    const { fate, message } = error;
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
    const last = lastCommitOf(head.reign, found?.head);
    if (last === head.commit && found !== undefined) {
      // If this leadership has ended, no further commit may follow.
      this.#place = found.head.reign === head.reign ? found : undefined;
      return "committed";
    }
    const isFenced = fence?.modRevision !== leadership.fence;
    if (isFenced && last === place.head.commit) return "fenced"; // no copy can take effect now
    if (isFenced && last === undefined)
      throw new Error(
        `whether a change was stored is unknown: etcd names the last ${ENDED_MAX} servers, and more have taken over since`,
      );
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
    const { inHead, writes } = buildWrites(this.#keys, changes, before.changes);
    return { head: { ...before, commit: this.#nextNumber(), changes: inHead }, writes };
  }
}

function fenced(epoch: Epoch): OracleError {
  return new OracleError("TSO_FENCED", `another server has taken over since epoch ${epoch} began`);
}

function decodeHead(found: KeyValue | undefined): Place | undefined {
  return found && { head: headCodec.decode(found.value), revision: found.modRevision };
}

/** Returns the head that begins a new epoch, or that reopens the state in the same epoch. */
function successor(before: Head | undefined, epoch: Epoch, number: number): Head {
  if (before === undefined) return { reign: epoch, commit: number, ended: [], changes: [] };
  if (before.reign === epoch) return { ...before, commit: number };
  const { reign, commit, ended, changes } = before;
  return {
    reign: epoch,
    commit: number,
    ended: [{ reign, commit }, ...ended].slice(0, ENDED_MAX),
    changes,
  };
}

function lastCommitOf(epoch: bigint, head: Head | undefined): number | undefined {
  return head?.reign === epoch
    ? head.commit
    : head?.ended.find((ended) => ended.reign === epoch)?.commit;
}

// Conversion of a commit's changes to etcd writes.

interface Writes {
  /** The contents of the head after the changes. */
  readonly inHead: readonly OracleChange[];
  /** The writes to all other keys. */
  readonly writes: readonly RequestOp[];
}

/** @param before The previous contents of the head. */
export function buildWrites(
  keys: Keys,
  changes: readonly OracleChange[],
  before: readonly OracleChange[],
): Writes {
  const inHead = new Map(before.map((change) => [change.type, change]));
  // Deduplicated by key, because a transaction may not write the same key twice.
  const writes = new Map<string, RequestOp>();
  const answers: Extract<OracleChange, { readonly type: "session-answer" }>[] = [];
  /** For each session, the serial through which its answers are dropped. */
  const dropped = new Map<number, number>();
  for (const change of changes) {
    switch (change.type) {
      case "limits":
      case "clock":
      case "high-water":
      case "fence":
      case "claim-settings":
      case "claims-forgotten":
      case "sessions-opened":
        inHead.set(change.type, change);
        break;
      case "sequence":
        writes.set(`s${change.key}`, put(keys.sequence(change.key), encodeItem(change)));
        break;
      case "lease":
        writes.set(`l${change.lease.id}`, put(keys.lease(change.lease.id), encodeItem(change)));
        break;
      case "lease-dropped":
        writes.set(`l${change.id}`, remove(keys.lease(change.id)));
        break;
      case "claim": {
        const key = keys.claim(change.key, change.name);
        writes.set(`c${key}`, put(key, encodeItem(change)));
        break;
      }
      case "claim-dropped": {
        const key = keys.claim(change.key, change.name);
        writes.set(`c${key}`, remove(key));
        break;
      }
      case "session":
        writes.set(`i${change.id}`, put(keys.session(change.id), encodeItem(change)));
        dropped.set(change.id, change.session.done);
        break;
      case "session-answer":
        answers.push(change);
        break;
      case "session-dropped": // permanent: session IDs are never reused
        writes.set(
          `i${change.id}`,
          removeRange(keys.session(change.id), keys.endOfSession(change.id)),
        );
        dropped.set(change.id, Number.POSITIVE_INFINITY);
        break;
      default:
        // A later release may add change types, and ignoring one would lose data.
        return unreachable(change);
    }
  }
  for (const answer of answers) {
    const { id, serial } = answer;
    if (serial > (dropped.get(id) ?? 0))
      writes.set(`a${id}/${serial}`, put(keys.answer(id, serial), encodeItem(answer)));
  }
  for (const [id, through] of dropped)
    if (through > 0 && Number.isFinite(through))
      writes.set(`d${id}`, removeRange(keys.answer(id, 0), keys.answer(id, through + 1)));
  return { inHead: [...inHead.values()], writes: [...writes.values()] };
}

// Retrying a write until its outcome is known.

/** The time after which the outcome of a write is reported as unknown, in ms. */
export const SETTLE_MS = 10_000;
/**
 * If no copy of a request is answered within this time, in ms, another copy is sent to the next
 * member. Earlier copies stay in flight and their responses still count, because a busy etcd may
 * need longer.
 */
const NEXT_COPY_MS = 1_000;
const PAUSE_MS = { first: 5, last: 200 };

export type Reply =
  | { readonly type: "answer"; readonly answer: TxnResponse }
  | {
      readonly type: "error";
      readonly error: EtcdError;
      readonly member: number;
      /** Whether another copy of the request may still take effect after this reply. */
      readonly mayFollow: boolean;
    };

interface Copy {
  readonly member: number;
  readonly reply: Promise<TxnResponse | EtcdError>;
}

/**
 * Sends copies of `request` and yields their replies. The request must be one that can take effect
 * only once. The generator ends after `SETTLE_MS`, not counting time in which this process was
 * paused.
 */
export async function* sendWithRetries(
  members: Members,
  request: TxnRequest,
): AsyncGenerator<Reply, void, void> {
  const inFlight = new Set<Copy>();
  let isLost = false;
  let pauseMs = PAUSE_MS.first;
  for (let leftMs = SETTLE_MS; leftMs > 0; ) {
    const began = performance.now();
    const copy = send(members, request, leftMs);
    inFlight.add(copy);
    const next = await waitForReply(inFlight);
    if (next === undefined) members.failOver(copy.member);
    else {
      inFlight.delete(next.copy);
      const { found } = next;
      if (!(found instanceof EtcdError)) {
        yield { type: "answer", answer: found };
        return;
      }
      const { member } = next.copy;
      yield { type: "error", error: found, member, mayFollow: isLost || inFlight.size > 0 };
      // The caller continues only if it could not determine the outcome of this copy.
      if (found.fate !== "refused") isLost = true;
      members.failOver(member);
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
      pauseMs = Math.min(pauseMs * 2, PAUSE_MS.last);
    }
    leftMs -= Math.min(performance.now() - began, NEXT_COPY_MS + pauseMs);
  }
}

function send(members: Members, request: TxnRequest, timeoutMs: number): Copy {
  const member = members.preferred;
  const reply = members
    .call(METHODS.txn, request, { timeoutMs, member })
    .catch((error: unknown) => {
      if (error instanceof EtcdError) return error;
      throw error;
    });
  // Only a bug rejects the promise. `waitForReply` reports the rejection if it is still waiting.
  reply.catch(() => undefined);
  return { member, reply };
}

/** Returns the next reply, or `undefined` if none arrives within `NEXT_COPY_MS`. */
async function waitForReply(
  inFlight: ReadonlySet<Copy>,
): Promise<{ readonly copy: Copy; readonly found: TxnResponse | EtcdError } | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const silence = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), NEXT_COPY_MS);
  });
  const replies = [...inFlight].map(async (copy) => ({ copy, found: await copy.reply }));
  try {
    return await Promise.race([...replies, silence]);
  } finally {
    clearTimeout(timer);
  }
}
