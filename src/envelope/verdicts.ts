/**
 * Compares this node's verdicts on compound entries with the leader's. Every node, and every replay,
 * decides again whether such an entry takes effect, but only the verdict of the leader that appended
 * it reaches a caller. That leader's witness is therefore right even if a majority disagrees.
 */

import { OracleError, WrongRelease } from "../lib/base/errors.ts";
import type { Slot } from "../lib/base/ids.ts";
import { invariant, unreachable } from "../lib/base/invariant.ts";
import type { Verdicts, Witness } from "../log.ts";
import { type EntryOutcome, frameCodec, hasOnePart, looksLikeEntry, type Part } from "./frame.ts";
import {
  countVerdictsWithin,
  decodeWitness,
  encodeWitness,
  hashNumbers,
  type Verdict,
} from "./witness.ts";

/**
 * The maximum number of unconfirmed verdicts, which bounds the memory under a leader that appends no
 * witnesses. Half of it is more than a leader's default limits allow between an entry and its
 * witness.
 */
export const UNCONFIRMED_MAX = 262_144;

/** Every error about a different verdict refers to this section, by which the test kit knows it. */
export const GUIDE = "docs/guides/state-machine.md#a-node-decides-an-entry-differently";

type OwnVerdict = Verdict & {
  readonly slot: Slot;
  /** The channels of the entry's parts. */
  readonly channels: readonly string[];
  /** Why this node has skipped the entry, if a machine lacks a method for it. */
  readonly skipReason?: string;
};

export class VerdictComparer implements Verdicts {
  /** Describes the first difference from a leader with which this node has continued. */
  warning: string | undefined;
  agreedThrough = 0;
  unwitnessedThrough = 0;
  readonly #readUnverifiedThrough: (channel: string) => number;
  readonly #hasStagedSnapshot: () => boolean;
  /** In slot order. */
  readonly #unconfirmed: OwnVerdict[] = [];
  /** The channels of the last entry. Verdicts share them, because most entries have the same. */
  #channels: readonly string[] = [];

  constructor(
    readUnverifiedThrough: (channel: string) => number,
    hasStagedSnapshot: () => boolean,
  ) {
    this.#readUnverifiedThrough = readUnverifiedThrough;
    this.#hasStagedSnapshot = hasStagedSnapshot;
  }

  get oldestUnconfirmed(): Slot | undefined {
    return this.#unconfirmed[0]?.slot;
  }

  get newestUnconfirmed(): Slot | undefined {
    return this.#unconfirmed.at(-1)?.slot;
  }

  isCompound(entry: Uint8Array): boolean {
    return looksLikeEntry(entry) && !hasOnePart(entry);
  }

  add(slot: Slot, parts: readonly Part[], outcome: EntryOutcome): void {
    if (this.#unconfirmed.length >= UNCONFIRMED_MAX) this.#abandon(UNCONFIRMED_MAX / 2);
    const hasSameChannels =
      parts.length === this.#channels.length &&
      parts.every(({ channel }, index) => channel === this.#channels[index]);
    if (!hasSameChannels) this.#channels = parts.map(({ channel }) => channel);
    this.#unconfirmed.push(createVerdict(slot, this.#channels, outcome));
  }

  createWitness(after: number, maxBytes: number): Witness {
    const from = this.#unconfirmed.findIndex(({ slot }) => slot > after);
    invariant(from >= 0, "a witness has a verdict", { after });
    const included = this.#unconfirmed.slice(from, from + countVerdictsWithin(maxBytes));
    const through = included.at(-1)?.slot ?? after;
    return { entry: encodeWitness(included), through };
  }

  abandonThrough(through: number): void {
    this.#abandon(this.#unconfirmed.findLastIndex(({ slot }) => slot <= through) + 1);
  }

  compareIfWitness(entry: Uint8Array): void {
    if (this.#unconfirmed.length === 0 || !this.isCompound(entry)) return;
    const verdicts = decodeWitness(decodePartsIfValid(entry));
    if (verdicts !== undefined) this.compare(verdicts);
  }

  /**
   * Confirms the verdicts that a witness names. It ignores slots that a snapshot has covered.
   * @throws WrongRelease if this node has decided an entry differently.
   */
  compare(witnessed: readonly Verdict[]): void {
    let next = 0;
    for (const leaders of witnessed) {
      let own = this.#unconfirmed[next];
      for (; own !== undefined && own.slot < leaders.slot; own = this.#unconfirmed[next]) {
        this.unwitnessedThrough = own.slot;
        next += 1;
      }
      if (own?.slot !== leaders.slot) continue;
      this.#compareOne(own, leaders);
      next += 1;
    }
    this.#unconfirmed.splice(0, next);
  }

  #compareOne(own: OwnVerdict, leaders: Verdict): void {
    const { slot, channels } = own;
    if (own.type === "refused" && leaders.type === "refused") return;
    if (own.type !== "accepted" || leaders.type !== "accepted") {
      const difference = describeDifference(own, leaders);
      if (slot > this.#findUnverifiedThrough(channels)) {
        throw new WrongRelease(
          `${difference}, so later numbers would change. Start that leader's release, with a new, empty instance of each machine. If that stops too, its check or its snapshot is faulty (${GUIDE})`,
        );
      }
      this.warning ??= `${difference}. This node continues because of unverifiedThrough, so later numbers can differ from those that callers received (${GUIDE})`;
    } else if (own.numbers !== leaders.numbers) {
      this.#reportOtherNumbers(own);
    } else if (this.warning === undefined) {
      this.agreedThrough = slot;
    }
  }

  /**
   * Other numbers usually result from a difference in an earlier entry that was never compared. No
   * release may be able to undo that, so the node continues. If every earlier entry was compared,
   * the oracle itself is at fault, for example because its instance was reused.
   */
  #reportOtherNumbers({ slot, channels }: OwnVerdict): void {
    const difference = `${channels.at(-1)} received other numbers for entry ${slot} on this node than on the leader that answered it`;
    const hasUnverifiedPast =
      this.warning !== undefined ||
      this.unwitnessedThrough > 0 ||
      this.#hasStagedSnapshot() ||
      this.#findUnverifiedThrough(channels) > 0;
    if (!hasUnverifiedPast) {
      throw new WrongRelease(
        `${difference}. Start every node with a new, empty instance of each machine, including the oracle (${GUIDE})`,
      );
    }
    this.warning ??= `${difference}, because they have decided an earlier entry differently. Numbers can repeat after a change of leader, so repair the replicas (${GUIDE})`;
  }

  #findUnverifiedThrough(channels: readonly string[]): number {
    return Math.max(...channels.map(this.#readUnverifiedThrough));
  }

  /** Forgets the oldest verdicts, for which no witness will come. */
  #abandon(count: number): void {
    const newest = this.#unconfirmed.splice(0, count).at(-1);
    if (newest !== undefined) this.unwitnessedThrough = newest.slot;
  }
}

/** An entry is `malformed` here only if a machine lacks `draft` or `check`, which refuses it. */
function createVerdict(slot: Slot, channels: readonly string[], outcome: EntryOutcome): OwnVerdict {
  switch (outcome.type) {
    case "applied":
      return { type: "accepted", slot, numbers: hashNumbers(channels, outcome.results), channels };
    case "refused":
      return { type: "refused", slot, part: outcome.part, channels };
    case "malformed":
      return {
        type: "refused",
        slot,
        part: channels.length - 1,
        channels,
        skipReason: outcome.detail,
      };
    default:
      return unreachable(outcome);
  }
}

/** Describes an entry that one side has accepted, and names the machine that refused it. */
function describeDifference(own: OwnVerdict, leaders: Verdict): string {
  const { slot, channels, skipReason } = own;
  if (skipReason !== undefined) {
    return `this node skips entry ${slot} (${skipReason}), but the leader that answered it accepted it`;
  }
  if (own.type === "refused") {
    return `${channels[own.part]} refuses entry ${slot}, but accepted it on the leader that answered it`;
  }
  const channel = leaders.type === "refused" ? channels[leaders.part] : undefined;
  return `${channel ?? channels.at(-1)} accepts entry ${slot}, but refused it on the leader that answered it`;
}

function decodePartsIfValid(entry: Uint8Array): readonly Part[] {
  try {
    return frameCodec.decode(entry);
  } catch (error) {
    if (error instanceof OracleError) return []; // `apply` reports it.
    throw error;
  }
}
