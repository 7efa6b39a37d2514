/**
 * Decides when a machine switches from inputs to effects, and then removes the inputs from disk.
 */

import { Backoff } from "../../lib/base/backoff.ts";
import { messageOf } from "../../lib/base/errors.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { EFFECTS_FORMAT } from "../../lib/base/member-formats.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { AppMembers } from "../members/members.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

export type Replication = "inputs" | "effects";

export interface SwitchoverParts {
  readonly members: AppMembers;
  readonly replication: Replication | undefined;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly isDiverged: () => boolean;
}

/**
 * The time for which a consent is valid. A member repeats it at every upkeep, and may have been
 * restarted after this time.
 */
const CONSENT_MS = 2_500;
/** The time between two forced snapshots. */
const SNAPSHOT_INTERVAL = { baseMs: 20, maxMs: 600_000 };
const SNAPSHOT_DEADLINE_MS = 600_000;

export class Switchover {
  readonly #machine: DefinedMachine;
  readonly #parts: SwitchoverParts;
  readonly #consents = new Map<NodeId, { readonly isGiven: boolean; readonly until: number }>();
  #isProblemLogged = false;
  readonly #snapshotBackoff = new Backoff(SNAPSHOT_INTERVAL);
  #snapshotAt = 0;

  constructor(machine: DefinedMachine, parts: SwitchoverParts) {
    this.#machine = machine;
    this.#parts = parts;
  }

  /**
   * Whether the leader logs effects. A new machine starts with effects, even while a member has not
   * been heard from.
   */
  get usesEffects(): boolean {
    const { revision, active } = this.#machine.state;
    if (revision > 0) return true;
    if (active.version > 0 || this.#parts.replication === "inputs") return false;
    const lacking = this.#lacking;
    const hosts = this.#parts.members.log.hosts();
    return hosts.every(({ id, release }) => release === undefined || !lacking.includes(id));
  }

  /** The message for calls that any possible leader understands. */
  get offerType(): "offer" | "calls" {
    return this.#machine.state.revision > 0 || this.#lacking.length === 0 ? "offer" : "calls";
  }

  /** Whether the leader may switch. It is "pending" while only a member's answer is missing. */
  get decision(): "switch" | "pending" | "stay" {
    const { members, timers } = this.#parts;
    const answers = members.log.hosts().map(({ id }) => {
      if (id === members.log.node) return this.#isWilling;
      const consent = this.#consents.get(id);
      return consent !== undefined && timers.now() < consent.until ? consent.isGiven : undefined;
    });
    if (this.#lacking.length > 0 || answers.includes(false)) return "stay";
    return answers.includes(undefined) ? "pending" : "switch";
  }

  /** Whether no member would replay an input, even from its older snapshot. */
  get isComplete(): boolean {
    const { revision, switchedAt } = this.#machine.state;
    return revision > 0 && (switchedAt === 0 || this.#parts.members.haveCompacted(switchedAt));
  }

  /** Whether a single node has nothing left to do before it closes. */
  get isSettled(): boolean {
    if (this.usesEffects) return !this.#needsSnapshot;
    return this.#machine.state.isChecked && this.decision === "stay";
  }

  get problem(): string | undefined {
    const { name, replay } = this.#machine;
    if (replay.differsAt === undefined) return undefined;
    const found = `replaying machine ${name} up to slot ${replay.differsAt} produced other rows or results than the original run did, because a command was edited or is not deterministic`;
    return this.#acceptsRows
      ? `${found}. This node keeps them, because replication is "effects"`
      : `${found}. The switch to effects is postponed: restore the earlier code if the edited one has not served any call, or set replication: "effects" to keep the rows as they are now`;
  }

  onConsent(from: NodeId, isGiven: boolean): void {
    this.#consents.set(from, { isGiven, until: this.#parts.timers.now() + CONSENT_MS });
  }

  runUpkeep(): void {
    const { members, timers, logger } = this.#parts;
    const { name: machine, replay, state } = this.#machine;
    const { problem } = this;
    if (problem !== undefined && !this.#isProblemLogged) {
      this.#isProblemLogged = true;
      logger.error({ event: "replay-differs", machine, slot: replay.differsAt }, problem);
    }
    if (state.revision === 0 && !replay.isReplaying && this.#lacking.length === 0) {
      members.sendToLeader({ type: "consent", machine, isGiven: this.#isWilling });
    }
    if (this.#needsSnapshot && timers.now() >= this.#snapshotAt) void this.#takeSnapshot();
  }

  get #lacking(): readonly NodeId[] {
    return this.#parts.members.log.membersWithoutFormat(EFFECTS_FORMAT);
  }

  get #acceptsRows(): boolean {
    return this.#machine.replay.differsAt === undefined || this.#parts.replication === "effects";
  }

  /**
   * Whether this node consents to the switch. Replicas that differ could disagree on whether a
   * round is void.
   */
  get #isWilling(): boolean {
    return this.#acceptsRows && this.#parts.replication !== "inputs" && !this.#parts.isDiverged();
  }

  get #needsSnapshot(): boolean {
    const { switchedAt } = this.#machine.state;
    if (switchedAt === 0 || !this.#acceptsRows) return false;
    return (this.#parts.members.log.status().compactedThrough ?? 0) < switchedAt;
  }

  /**
   * Takes a snapshot to remove the inputs. The log is compacted up to the older of two snapshots,
   * so this runs at least twice.
   */
  async #takeSnapshot(): Promise<void> {
    const { members, timers, logger } = this.#parts;
    this.#snapshotAt = Number.POSITIVE_INFINITY;
    await members.log.snapshot({ deadlineMs: SNAPSHOT_DEADLINE_MS }).catch((error: unknown) => {
      const fields = { event: "switch-snapshot-failed", error: messageOf(error) };
      logger.info(fields, "the log still has inputs, because no snapshot was taken");
    });
    this.#snapshotAt = timers.now() + this.#snapshotBackoff.next();
  }
}
