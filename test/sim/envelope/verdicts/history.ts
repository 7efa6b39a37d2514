/**
 * Records what an application and its operator can observe, and finds the limits that a run has met.
 * They are those of "A node that decides an entry differently stops" in docs/reference/guarantees.md.
 */
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import type { AppliedAt } from "../../../../src/log.ts";
import type { Release } from "./ledger.ts";

/** One heartbeat interval, and the time to decide an entry with the delays of these cases. */
export const WITNESS_MS = 100 + 30;

export interface Decision {
  /** The number that the entry took, or undefined if it was refused. */
  readonly number: number | undefined;
  readonly atMs: number;
}

/** A node from its start until it crashes, is closed or stops. */
export class Life {
  readonly id: number;
  readonly release: Release;
  readonly decisions = new Map<number, Decision>();
  /** The last entry that this node has answered. */
  answeredThrough = 0;
  /** The last entry in a snapshot that it left on its disk. */
  savedThrough = 0;
  endedAtMs: number | undefined;
  /** The entry that its error named, if it stopped by itself. */
  stoppedOver: number | undefined;

  constructor(id: number, release: Release) {
    this.id = id;
    this.release = release;
  }
}

interface Leadership {
  readonly leader: Life;
  /** When it crashed, was cut off or lost its majority, unless it has recovered since. */
  lostAtMs: number | undefined;
  isTransferred: boolean;
}

export class History {
  readonly lives: Life[] = [];
  readonly #leaderships = new Map<Epoch, Leadership>();
  readonly #epochs = new Map<number, Epoch>();

  onProposed(leader: Life, epoch: Epoch): void {
    if (!this.#leaderships.has(epoch)) {
      this.#leaderships.set(epoch, { leader, lostAtMs: undefined, isTransferred: false });
    }
  }

  onDecided(life: Life, { slot, epoch }: AppliedAt, decision: Decision): void {
    this.#epochs.set(slot, epoch);
    life.decisions.set(slot, decision);
  }

  /** Notes that a node has crashed, was cut off or has no majority, which affects its last epoch. */
  onLost(life: Life, atMs: number): void {
    const leadership = this.#findLastLeadership(life);
    if (leadership?.isTransferred === false) leadership.lostAtMs ??= atMs;
  }

  /** A transfer that succeeds is not a failure, whatever happens to the node afterwards. */
  onTransferred(life: Life): void {
    const leadership = this.#findLastLeadership(life);
    if (leadership !== undefined) leadership.isTransferred = true;
  }

  /** A leader has recovered if it still leads when it answers an entry that it received much later. */
  onAnsweredAsLeader(epoch: Epoch, proposedAtMs: number): void {
    const leadership = this.#leaderships.get(epoch);
    if (leadership?.lostAtMs === undefined) return;
    if (proposedAtMs > leadership.lostAtMs + WITNESS_MS) leadership.lostAtMs = undefined;
  }

  /** Returns the node to which the entry was proposed. */
  findLeader(slot: number): Life | undefined {
    return this.#findLeadership(slot)?.leader;
  }

  /** Returns whether each answered entry was accepted. */
  listAnswers(): ReadonlyMap<number, boolean> {
    const answers = new Map<number, boolean>();
    for (const slot of this.#epochs.keys()) {
      const answer = this.findLeader(slot)?.decisions.get(slot);
      if (answer !== undefined) answers.set(slot, answer.number !== undefined);
    }
    return answers;
  }

  /** Whether one node has accepted an entry that another has refused. */
  get hasDispute(): boolean {
    return [...this.#epochs.keys()].some((slot) => disagree(this.lives, slot));
  }

  /** Returns the published limit that allows numbers to change in this run, if there is one. */
  findLimit(): "last entries of a leader" | undefined {
    for (const slot of this.#epochs.keys()) {
      const leader = this.findLeader(slot);
      const lasting = this.lives.filter((life) => life === leader || hasKeptDecision(life, slot));
      if (!disagree(lasting, slot)) continue;
      if (this.#isAmongLastEntries(slot)) return "last entries of a leader";
    }
    return undefined;
  }

  /** Whether the entry was still in flight when its leader failed, or was answered just before. */
  #isAmongLastEntries(slot: number): boolean {
    const leadership = this.#findLeadership(slot);
    if (leadership?.lostAtMs === undefined) return false;
    const answeredAtMs = leadership.leader.decisions.get(slot)?.atMs ?? Number.POSITIVE_INFINITY;
    return answeredAtMs >= leadership.lostAtMs - WITNESS_MS;
  }

  #findLastLeadership(life: Life): Leadership | undefined {
    return [...this.#leaderships.values()].findLast(({ leader }) => leader === life);
  }

  #findLeadership(slot: number): Leadership | undefined {
    const epoch = this.#epochs.get(slot);
    return epoch === undefined ? undefined : this.#leaderships.get(epoch);
  }
}

function disagree(lives: readonly Life[], slot: number): boolean {
  const decisions = lives.flatMap((life) => life.decisions.get(slot) ?? []);
  return new Set(decisions.map(({ number }) => number === undefined)).size > 1;
}

/** A decision excuses nothing if it ended with its node, and reached no caller and no snapshot. */
function hasKeptDecision(life: Life, slot: number): boolean {
  if (life.stoppedOver !== undefined && life.stoppedOver <= slot) return false;
  return life.endedAtMs === undefined || Math.max(life.answeredThrough, life.savedThrough) >= slot;
}
