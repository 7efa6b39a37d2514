/** Checks that a catch-up sends its data about once. */
import type { NodeId, Slot } from "../../../lib/base/ids.ts";
import { type Ballot, compareBallots } from "../../../paxos/core/model/ballot.ts";
import { type Entry, RECORD_OVERHEAD } from "../../../paxos/core/model/entry.ts";
import type { PaxosMessage } from "../../../paxos/core/model/messages.ts";
import type { CoreOptions } from "../../../paxos/core/model/options.ts";
import { Violation } from "../observed.ts";

/** A catch-up may send this multiple of the missing bytes, because A6 allows needless resends. */
const SENT_PER_MISSING = 1.2;

/** A message with its times, in microseconds of virtual time. */
export interface Transmission {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: PaxosMessage;
  readonly sentAt: number;
  /** Undefined if the message is lost. */
  readonly arrivesAt: number | undefined;
}

/** Counts the entries and snapshot chunks that are sent to one node, on links that lose nothing. */
export class CatchUpTraffic {
  readonly #node: NodeId;
  readonly #decidedThrough: Slot;
  readonly #timeoutUs: number;
  /** The slots, and the positions in snapshots, that have been sent, and those sent in time. */
  readonly #seen = new Set<Slot | string>();
  readonly #seenInTime = new Set<Slot | string>();
  /** When the node began each fetch, by the sequence number of its ID. */
  readonly #fetchedAt = new Map<number, number>();
  /** The number of late replies from each source. */
  readonly #lateReplies = new Map<NodeId, number>();
  #sent = 0;
  #missing = 0;
  /** The bytes in accepts that arrived after the node had promised a higher ballot. */
  #overtaken = 0;

  /**
   * @param decidedThrough the last decided entry that the node had before its catch-up
   * @param timeoutUs the duration of `snapshotTicks` on the node's clock
   */
  constructor(node: NodeId, decidedThrough: Slot, timeoutUs: number) {
    this.#node = node;
    this.#decidedThrough = decidedThrough;
    this.#timeoutUs = timeoutUs;
  }

  onSend(transmission: Transmission): void {
    const { from, to, message, sentAt } = transmission;
    if (from === this.#node && message.type === "fetch-request") {
      // A probe repeats the ID of its fetch.
      if (!this.#fetchedAt.has(message.id.count)) this.#fetchedAt.set(message.id.count, sentAt);
    }
    if (to !== this.#node) return;
    const isLate = this.#isLateReply(transmission);
    if (isLate) this.#lateReplies.set(from, (this.#lateReplies.get(from) ?? 0) + 1);
    if (message.type === "snapshot-chunk") {
      this.#count(`${message.snapshot}/${message.position}`, message.bytes?.length ?? 0, isLate);
    }
    for (const { slot, record } of entriesOf(message)) {
      if (slot > this.#decidedThrough) this.#count(slot, record.length, isLate);
      else this.#sent += record.length;
    }
  }

  /**
   * F2, P1. A leader has a whole window of accepts in flight, which the node must reject if it has
   * meanwhile promised a successor.
   */
  onArrival(to: NodeId, message: PaxosMessage, promised: Ballot): void {
    if (to !== this.#node || message.type !== "accept") return;
    if (compareBallots(message.ballot, promised) >= 0) return;
    for (const { record } of message.entries) this.#overtaken += record.length;
  }

  /**
   * The node's start and each campaign may change the source of the data, and waste the message
   * that is in flight from the previous source.
   */
  check({ maxFetchBytes, maxEntryBytes }: CoreOptions, campaigns: number): void {
    const messageBytes = Math.max(maxFetchBytes, maxEntryBytes + RECORD_OVERHEAD);
    const allowed = SENT_PER_MISSING * this.#missing + (1 + campaigns) * messageBytes;
    if (this.#sent - this.#overtaken <= allowed) return;
    throw new Violation("traffic", "a catch-up sends little more than the missing bytes", {
      node: this.#node,
      sent: this.#sent,
      missing: this.#missing,
      campaigns,
    });
  }

  /**
   * C5. Whether a reply arrives after its fetch has timed out. The node has then requested the
   * entries again, so their second copy does not count as waste. The timeout doubles with each
   * failure, so the same source excuses another copy only if it takes twice as long.
   */
  #isLateReply({ from, message, arrivesAt }: Transmission): boolean {
    if (message.type !== "fetch-reply" || message.entries.length === 0) return false;
    const fetchedAt = this.#fetchedAt.get(message.id.count);
    if (fetchedAt === undefined || arrivesAt === undefined) return false;
    return arrivesAt - fetchedAt >= this.#timeoutUs * 2 ** (this.#lateReplies.get(from) ?? 0);
  }

  /** Counts the first copy of some data, and any further copy unless a late reply explains it. */
  #count(key: Slot | string, bytes: number, isLate: boolean): void {
    const isFirst = !this.#seen.has(key);
    const isRedundant = !isLate && this.#seenInTime.has(key);
    if (isFirst) this.#missing += bytes;
    if (isFirst || isRedundant) this.#sent += bytes;
    this.#seen.add(key);
    if (!isLate) this.#seenInTime.add(key);
  }
}

function entriesOf(message: PaxosMessage): readonly Entry[] {
  if (message.type === "promise") return message.tail?.entries ?? [];
  return "entries" in message ? message.entries : [];
}
