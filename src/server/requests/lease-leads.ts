/** Admits new leases by how far ahead of the clock they take the high water. */
import { LEASE_WORDS } from "../../lib/base/protocol-wording.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { isConsumer } from "../../oracle/rules/lost-leases.ts";
import type { ActiveLeadership } from "../leader/gate.ts";
import { type LeadSettings, TokenPace } from "../leader/lead.ts";
import { type Answer, failed, type Refused } from "../shared/answer.ts";
import type { Commands, CommandsParts } from "./commands.ts";

interface LeaseLeadsParts extends CommandsParts {
  readonly commands: Commands;
  readonly options: LeadSettings;
}

interface WantedLease {
  readonly holder: Uint8Array;
  readonly ttlMs: number;
}

/** Acquisitions that wait until the last of them is due, to share a wake-up and a commit. */
interface DelayedGroup {
  /** How many more acquisitions may join. */
  room: number;
  dueAt: number;
  ended?: Promise<void>;
}

/** A full group delays its first member by a further 70 ms. */
const GROUP_SIZE_MAX = 64;

export class LeaseLeads {
  readonly #parts: LeaseLeadsParts;
  readonly #pace: TokenPace;
  /** The acquisitions that were admitted and have not ended, and the last one's expected token. */
  #admitted = { count: 0, token: 0 };
  #delayed: DelayedGroup = { room: 0, dueAt: 0 };

  constructor(parts: LeaseLeadsParts) {
    this.#parts = parts;
    this.#pace = new TokenPace(parts.options);
  }

  /** Refuses a lease whose time to live alone exceeds the lead limit. */
  checkTtl(code: Status, { holder, ttlMs }: WantedLease): Refused | undefined {
    const { gate, options } = this.#parts;
    const now = options.timestampLeadLimitMs === 0 ? undefined : gate.now();
    return now === undefined ? undefined : this.#checkLimit(code, holder, now + ttlMs, now);
  }

  /** Runs `acquire`, which takes a new token, once the pace allows it. */
  async admit<T>(
    leadership: ActiveLeadership,
    { holder, ttlMs }: WantedLease,
    acquire: (hasWaited: boolean) => Promise<Answer<T>>,
  ): Promise<Answer<T>> {
    const { gate, pending, commands, timers } = this.#parts;
    const clock = leadership.leaseClock.now();
    const now = gate.now();
    if (now === undefined) return gate.createRefusal();
    const admitted = this.#admitted;
    const last = Math.max(leadership.window.reservedMs, admitted.count > 0 ? admitted.token : 0);
    const token = Math.max(last + 1, clock + ttlMs);
    const overload = pending.overload();
    if (overload !== undefined) return commands.notApplied(overload, "");
    const refused = this.#checkLimit(Status.FAILED_PRECONDITION, holder, token, now);
    if (refused !== undefined) return refused;
    admitted.token = token;
    admitted.count += 1;
    try {
      // A restore also allows for the lead of a stored clock.
      const waitMs = this.#pace.reserve(token - Math.max(now, clock), timers.now());
      if (waitMs <= 0) return await acquire(false);
      if (this.#delayed.room === 0) this.#delayed = { room: GROUP_SIZE_MAX, dueAt: 0 };
      const group = this.#delayed;
      group.room -= 1;
      group.dueAt = timers.now() + waitMs;
      await pending.run(() => (group.ended ??= this.#delay(group, leadership.ended)));
      return gate.leadership === leadership ? await acquire(true) : gate.createRefusal();
    } finally {
      admitted.count -= 1;
    }
  }

  async #delay(group: DelayedGroup, ended: AbortSignal): Promise<void> {
    for (let dueAt = 0; dueAt !== group.dueAt;) {
      dueAt = group.dueAt;
      await this.#parts.timers.wait(dueAt - this.#parts.timers.now(), AbortSignal.any([ended]));
    }
    group.room = 0;
  }

  /** The consumers of an application are exempt, because the limit would stop them. */
  #checkLimit(code: Status, holder: Uint8Array, endMs: number, now: number): Refused | undefined {
    const limitMs = this.#parts.options.timestampLeadLimitMs;
    if (limitMs === 0 || endMs <= now + limitMs || isConsumer(holder)) return undefined;
    return failed(
      code,
      `lease refused: end ${endMs} is more than the ${LEASE_WORDS.leadLimit} ${limitMs} ms ahead of the server clock ${now}`,
    );
  }
}
