/**
 * The chain of commits. Each commit names the revision of the one before it, so at most one copy of
 * a request can take effect, and a request whose answer was lost can be sent again.
 */
import type { Epoch } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { unreachable } from "../../base/invariant.ts";
import type { KeyValue, RequestOp, TxnRequest, TxnResponse } from "../../gen/etcdserverpb/rpc.ts";
import type { Committed } from "../../oracle/driver.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";
import type { Reign } from "./election.ts";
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

/** For one copy of the write that begins a reign, ms; it is sent again. */
const ATTEMPT_MS = 1_000;

interface Place {
  readonly head: Head;
  /** The revision that has written it. */
  readonly revision: bigint;
}

/** A commit, and what it was decided on. */
interface Sent {
  readonly head: Head;
  readonly reign: Reign;
  readonly place: Place;
}

export class Chain {
  readonly #members: Members;
  readonly #keys: Keys;
  /** The last commit that is known to have taken effect. */
  #place: Place | undefined;
  /** Of the last attempt to commit something. */
  #number = 0;
  readonly #history: History;

  constructor(members: Members, keys: Keys, history = new History(members, keys)) {
    this.#members = members;
    this.#keys = keys;
    this.#history = history;
  }

  /**
   * Writes the head under this reign. Nothing that is still on its way can take effect after that.
   * @returns the revision of the state
   * @throws OracleError TSO_FENCED
   */
  async begin(reign: Reign): Promise<{ readonly revision: bigint; readonly head: Head }> {
    const keys = this.#keys;
    const reads = [get(keys.fence), get(keys.head)];
    const read = await this.#members.ask(METHODS.txn, transaction([], reads, []), {
      timeoutMs: SETTLE_MS,
    });
    let found = placeOf(readBy(read, 1));
    const endsAt = performance.now() + SETTLE_MS;
    for (;;) {
      const head = successor(found?.head, reign.epoch, this.#nextNumber());
      const request = transaction(
        [lastWrittenAt(keys.fence, reign.fence), lastWrittenAt(keys.head, found?.revision ?? 0n)],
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
        // unlike a read, which may be stale, the answer to a write is true
        if (readBy(answer, 0)?.modRevision !== reign.fence) throw fenced(reign.epoch);
        found = placeOf(readBy(answer, 1));
      } catch (error) {
        const mayPass = error instanceof EtcdError && error.fate === "lost";
        if (!mayPass || performance.now() > endsAt) throw error;
        this.#members.leave(member);
      }
    }
  }

  /** As `FencedStore.commit`. `place` must have been begun under this reign. */
  async commit(changes: readonly OracleChange[], reign: Reign): Promise<Committed> {
    const place = this.#place;
    if (place === undefined || place.head.reign !== reign.epoch) return "fenced";
    const { head, writes } = this.#write(changes, place.head);
    const keys = this.#keys;
    const request = transaction(
      [lastWrittenAt(keys.fence, reign.fence), lastWrittenAt(keys.head, place.revision)],
      [put(keys.head, headCodec.encode(head)), ...writes],
      [get(keys.fence), get(keys.head)],
    );
    const sent = { head, reign, place };
    const before = this.#history.seen;
    let failure = "no member has answered";
    for await (const reply of repliesTo(this.#members, request)) {
      if (reply.type === "answer") {
        const { answer } = reply;
        const revision = await this.#history.noteWrite(answer, before);
        if (answer.succeeded) {
          this.#place = { head, revision };
          return "committed";
        }
        return this.#judge(sent, readBy(answer, 0), placeOf(readBy(answer, 1)));
      }
      const settled = await this.#settle(sent, reply);
      if (settled !== undefined) return settled;
      failure = reply.error.message;
    }
    throw new Error(
      `etcd did not say within ${SETTLE_MS / 1_000} s whether it has stored a change: ${failure}`,
    );
  }

  /** What became of a request that was refused, if no copy of it can follow. */
  async #settle(
    sent: Sent,
    { error, member, mayFollow }: Extract<Reply, { type: "error" }>,
  ): Promise<Committed | undefined> {
    const { fate, message } = error;
    if (fate === "lost") return undefined;
    if (fate === "refused") return mayFollow ? undefined : { notApplied: message };
    // The write that meets the quota is applied, and then answered as an error. The member that has
    // answered knows; another one might not have heard of it yet.
    const keys = this.#keys;
    const read = await this.#members
      .call(METHODS.txn, transaction([], [get(keys.fence), get(keys.head)], []), {
        timeoutMs: ATTEMPT_MS,
        member,
      })
      .catch(() => undefined);
    if (read === undefined) return undefined;
    const found = placeOf(readBy(read, 1));
    if (found?.revision === sent.place.revision)
      return mayFollow ? undefined : { notApplied: message };
    return this.#judge(sent, readBy(read, 0), found);
  }

  /**
   * The outcome of the commit `sent`, which was refused because fence or head had changed. An
   * earlier copy of it may have been the change.
   */
  #judge(
    { head, reign, place }: Sent,
    fence: KeyValue | undefined,
    found: Place | undefined,
  ): Committed {
    const last = lastCommitOf(head.reign, found?.head);
    if (last === head.commit && found !== undefined) {
      // where this reign has ended, nothing can follow
      this.#place = found.head.reign === head.reign ? found : undefined;
      return "committed";
    }
    const isFenced = fence?.modRevision !== reign.fence;
    if (isFenced && last === place.head.commit) return "fenced"; // no copy can take effect any more
    if (isFenced && last === undefined)
      throw new Error(
        `whether a change was stored is unknown: etcd names the last ${ENDED_MAX} servers, and more have taken over since`,
      );
    throw new OracleError(
      "TSO_STORAGE",
      `the state in etcd does not follow from this server's commits: something else writes to ${this.#keys.head}, or etcd was set back`,
    );
  }

  /** An attempt that was refused, and yet stored, is never taken for the next one. */
  #nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }

  /** The next head, and the writes of everything that has a key of its own. */
  #write(
    changes: readonly OracleChange[],
    before: Head,
  ): { readonly head: Head; readonly writes: readonly RequestOp[] } {
    const { inHead, writes } = writesOf(this.#keys, changes, before.changes);
    return { head: { ...before, commit: this.#nextNumber(), changes: inHead }, writes };
  }
}

function fenced(epoch: Epoch): OracleError {
  return new OracleError("TSO_FENCED", `another server has taken over since epoch ${epoch} began`);
}

function placeOf(found: KeyValue | undefined): Place | undefined {
  return found && { head: headCodec.decode(found.value), revision: found.modRevision };
}

/** The head that opens a reign, or opens the state again in the same one. */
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

function lastCommitOf(reign: bigint, head: Head | undefined): number | undefined {
  return head?.reign === reign
    ? head.commit
    : head?.ended.find((ended) => ended.reign === reign)?.commit;
}

// What the changes of one commit write.

interface Writes {
  /** What stands in the head after them. */
  readonly inHead: readonly OracleChange[];
  /** Those of the other keys. */
  readonly writes: readonly RequestOp[];
}

/** @param before what stood in the head */
export function writesOf(
  keys: Keys,
  changes: readonly OracleChange[],
  before: readonly OracleChange[],
): Writes {
  const inHead = new Map(before.map((change) => [change.type, change]));
  // by key: one transaction may not write a key twice
  const writes = new Map<string, RequestOp>();
  const answers: Extract<OracleChange, { readonly type: "session-answer" }>[] = [];
  /** The serial through which the answers of a session are dropped. */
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
      case "session-dropped": // for good: no id is used again
        writes.set(
          `i${change.id}`,
          removeRange(keys.session(change.id), keys.endOfSession(change.id)),
        );
        dropped.set(change.id, Number.POSITIVE_INFINITY);
        break;
      default:
        // a later release may bring more, and what is not stored would be lost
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

// Sends a write to etcd until its outcome is known.

/** After this time the outcome stays unknown, ms. */
export const SETTLE_MS = 10_000;
/**
 * A further copy is sent to the next member if none was answered for so long, ms. The earlier ones
 * stay under way: a busy etcd may need longer, and their answers count as well.
 */
const NEXT_COPY_MS = 1_000;
const PAUSE_MS = { first: 5, last: 200 };

export type Reply =
  | { readonly type: "answer"; readonly answer: TxnResponse }
  | {
      readonly type: "error";
      readonly error: EtcdError;
      readonly member: number;
      /** Whether another copy may be carried out after this answer. */
      readonly mayFollow: boolean;
    };

interface Copy {
  readonly member: number;
  readonly reply: Promise<TxnResponse | EtcdError>;
}

/**
 * The replies to copies of `request`, which may take effect only once. Ends when the time is over;
 * time in which this process stood still does not count.
 */
export async function* repliesTo(
  members: Members,
  request: TxnRequest,
): AsyncGenerator<Reply, void, void> {
  const underWay = new Set<Copy>();
  let isLost = false;
  let pauseMs = PAUSE_MS.first;
  for (let leftMs = SETTLE_MS; leftMs > 0; ) {
    const began = performance.now();
    const copy = send(members, request, leftMs);
    underWay.add(copy);
    const next = await nextOf(underWay);
    if (next === undefined) members.leave(copy.member);
    else {
      underWay.delete(next.copy);
      const { found } = next;
      if (!(found instanceof EtcdError)) {
        yield { type: "answer", answer: found };
        return;
      }
      const { member } = next.copy;
      yield { type: "error", error: found, member, mayFollow: isLost || underWay.size > 0 };
      // the caller asks for more only if it could not find out what became of this copy
      if (found.fate !== "refused") isLost = true;
      members.leave(member);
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
  reply.catch(() => undefined); // only a bug rejects it: `nextOf` reports that, unless it has ended
  return { member, reply };
}

/** Absent if there is none in time. */
async function nextOf(
  underWay: ReadonlySet<Copy>,
): Promise<{ readonly copy: Copy; readonly found: TxnResponse | EtcdError } | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const silence = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), NEXT_COPY_MS);
  });
  const replies = [...underWay].map(async (copy) => ({ copy, found: await copy.reply }));
  try {
    return await Promise.race([...replies, silence]);
  } finally {
    clearTimeout(timer);
  }
}
