/** Checks that a catch-up sends its data about once. */
import type { NodeId, Slot } from "../../../base/ids.ts";
import { type Entry, RECORD_OVERHEAD } from "../../../paxos/core/model/entry.ts";
import type { PaxosMessage } from "../../../paxos/core/model/messages.ts";
import type { CoreOptions } from "../../../paxos/core/model/options.ts";
import { Violation } from "../observed.ts";

/** A catch-up may send this multiple of the missing bytes. */
const SENT_PER_MISSING = 1.2;

/** Counts the entries and snapshot chunks that are sent to one node, on links that lose nothing. */
export class CatchUpTraffic {
  readonly #node: NodeId;
  readonly #decidedThrough: Slot;
  /** The slots, and the positions in snapshots, that have been sent. */
  readonly #seen = new Set<Slot | string>();
  #sent = 0;
  #missing = 0;

  /** @param decidedThrough the last decided entry that the node had before its catch-up */
  constructor(node: NodeId, decidedThrough: Slot) {
    this.#node = node;
    this.#decidedThrough = decidedThrough;
  }

  onSend(to: NodeId, message: PaxosMessage): void {
    if (to !== this.#node) return;
    if (message.type === "snapshot-chunk") {
      this.#count(`${message.snapshot}/${message.position}`, message.bytes?.length ?? 0);
    }
    for (const { slot, record } of entriesOf(message)) {
      if (slot > this.#decidedThrough) this.#count(slot, record.length);
      else this.#sent += record.length;
    }
  }

  /**
   * The node's start and each campaign may change the source of the data, and waste the message
   * that is in flight from the previous source.
   */
  check({ maxFetchBytes, maxEntryBytes }: CoreOptions, campaigns: number): void {
    const messageBytes = Math.max(maxFetchBytes, maxEntryBytes + RECORD_OVERHEAD);
    const allowed = SENT_PER_MISSING * this.#missing + (1 + campaigns) * messageBytes;
    if (this.#sent <= allowed) return;
    throw new Violation("traffic", "a catch-up sends little more than the missing bytes", {
      node: this.#node,
      sent: this.#sent,
      missing: this.#missing,
      campaigns,
    });
  }

  #count(key: Slot | string, bytes: number): void {
    this.#sent += bytes;
    if (!this.#seen.has(key)) this.#missing += bytes;
    this.#seen.add(key);
  }
}

function entriesOf(message: PaxosMessage): readonly Entry[] {
  if (message.type === "promise") return message.tail?.entries ?? [];
  return "entries" in message ? message.entries : [];
}
