/**
 * Requests for values without a claim of the application's own. The client has a session with the
 * servers, and each request a serial in it: a copy of a request gets the blocks of the first one.
 * So a request is sent again until it is answered. Servers that keep no sessions are asked as
 * `tsoracle.v1` defines it, once.
 */

import { epochFromParts } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { type BlockRequest, checkBatch } from "../arguments.ts";
import { type CallLimits, limitsLeft } from "../limits.ts";
import type { SequenceBlock } from "../results.ts";
import { attempt } from "../routing/attempt.ts";
import type { Calls } from "../routing/calls.ts";
import type { RetryContext } from "../routing/retry.ts";
import { type LostRequest, wantedBlocks, withClaim } from "./lost-request.ts";
import type { SequenceAnswer, SequenceQueue } from "./queue.ts";
import { Refused } from "./refused.ts";

/**
 * A session is replaced this long after its last answered request, ms. Servers keep it for two
 * hours from that request, so at least one hour is left for the claim of an error.
 */
const IDLE_MS = 3_600_000;
/** After a server has refused a session, calls are made without one for this long, ms. */
const ASK_AGAIN_MS = 10_000;
/** The two parts of a serial. Their sum stays well below 2^53, which servers can store. */
const SERIAL = { randomBelow: 2 ** 52, clockBelow: 2 ** 51 };
/** How long closing a session may hold up `close()`, ms. */
const CLOSE_MS = 200;
/** A call uses the current session and at most one new session, then continues without one. */
const SESSIONS_PER_CALL = 2;

/** Readings of the monotonic clock and the wall clock, ms. */
interface Moment {
  readonly now: number;
  readonly wall: number;
}

/** What the requests of one session have in common. */
class Session {
  readonly id: number;
  /** When the last answered request began. */
  usedAt: Moment;
  readonly #base: number;
  #last: number;
  /** Serials whose answer is still wanted, in ascending order. */
  readonly #wanted: number[] = [];

  /**
   * @param base the serials begin after it. It is random: after a restored backup or a recovery
   * the servers may give the id of a session in use to another client, whose answers must not be
   * taken for this one's.
   */
  constructor(id: number, base: number, openedAt: Moment) {
    this.id = id;
    this.#base = base;
    this.#last = base;
    this.usedAt = openedAt;
  }

  /**
   * Returns the serial of a new request. Serials follow the clocks in microseconds: if they were
   * only counted, two processes resumed from one VM snapshot would send the same serial and get the
   * same number.
   */
  begin({ now, wall }: Moment): number {
    const microseconds = Math.floor((now + wall) * 1_000) % SERIAL.clockBelow;
    this.#last = Math.max(this.#last + 1, this.#base + microseconds);
    this.#wanted.push(this.#last);
    return this.#last;
  }

  /** The monotonic clock may stand still while the machine sleeps, so both clocks count. */
  isIdle({ now, wall }: Moment): boolean {
    return Math.max(now - this.usedAt.now, wall - this.usedAt.wall) > IDLE_MS;
  }

  end(serial: number): void {
    if (this.#wanted[0] === serial) this.#wanted.shift();
    else this.#wanted.splice(this.#wanted.indexOf(serial), 1);
  }

  /** Servers can forget the answers through this serial. */
  get done(): number {
    return (this.#wanted[0] ?? this.#last + 1) - 1;
  }

  get isUnused(): boolean {
    return this.#wanted.length === 0;
  }
}

export class Sessions {
  readonly #context: RetryContext;
  readonly #calls: Calls;
  readonly #random: () => number;
  readonly #queue: SequenceQueue;
  #session: Session | undefined;
  /** Settles when the session that is being opened is there, or when that has failed. */
  #opening: Promise<unknown> | undefined;
  #isRefusedUntil = 0;
  /** Whether the lack of a session was logged since the last answer in one. */
  #hasWarned = false;

  /** @param random in [0, 1) */
  constructor(context: RetryContext, calls: Calls, queue: SequenceQueue, random: () => number) {
    this.#context = context;
    this.#calls = calls;
    this.#random = random;
    this.#queue = queue;
  }

  /**
   * Takes the blocks, all or none. Returns `undefined` if no session is available: then nothing was
   * taken. `shown` names what is wanted, for errors.
   * @throws OracleError as `getSeq`.
   */
  async take(
    blocks: readonly BlockRequest[],
    limits: CallLimits,
    shown: () => string,
  ): Promise<SequenceBlock[] | undefined> {
    const { timers } = this.#context;
    const endsAt = timers.now() + limits.deadlineMs;
    let left = limits;
    for (let used = 1; ; used++) {
      let session = this.#current();
      if (session === undefined) {
        session = await this.#open(left);
        if (session === undefined) return undefined;
        left = this.#left(limits, endsAt);
      }
      const result = await this.#ask(session, blocks, left).catch(onlyLost);
      if (!(result instanceof Refused)) return result;
      if (!result.isOfSession && !result.isOverload) throw result.sessionError(shown);
      this.#onSessionRefused(session, result.message);
      if (result.isUncertain) throw result.sessionError(shown);
      if (used === SESSIONS_PER_CALL) {
        // A new session has no answers, so the limit of all sessions together has been reached.
        if (result.isOverload) this.#isRefusedUntil = timers.now() + ASK_AGAIN_MS;
        this.#warnWithoutSession(result.message);
        return undefined;
      }
      left = this.#left(limits, endsAt);
    }
  }

  /**
   * Asks for the answer to a request of this client or of another one. It is granted now if it was
   * not before.
   * @throws OracleError TSO_CLAIM_DIFFERS where `blocks` are others than those that were lost.
   */
  async askAgain(
    lost: LostRequest,
    blocks: readonly BlockRequest[],
    limits: CallLimits,
    shown: () => string,
  ): Promise<SequenceBlock[]> {
    const wanted = wantedBlocks(lost);
    const isSame =
      wanted.length === blocks.length &&
      wanted.every(({ key, count }, at) => blocks[at]?.key === key && blocks[at]?.count === count);
    if (!isSame) {
      const own = wanted.slice(0, 3).map(({ key, count }) => `${count} of ${JSON.stringify(key)}`);
      throw new OracleError("TSO_CLAIM_DIFFERS", `this claim is for ${own.join(", ")}`);
    }
    checkBatch(lost.blocks); // one that cannot be encoded would fail its whole call
    const result = await this.#send(lost, 0, limits);
    if (result instanceof Refused)
      throw result.isOfSession
        ? new OracleError(
            "TSO_CLAIM_FORGOTTEN",
            `the claim of this error has expired or was evicted, and its values may be used up: ${result.message}`,
          )
        : result.sessionError(shown);
    const { part } = lost;
    if (part === undefined) return result;
    return result.map((block) => ({
      ...block,
      start: block.start + BigInt(part.skip),
      count: part.count,
    }));
  }

  /** Ends the session, if no answer of it is wanted any more. Returns soon, whatever happens. */
  async close(): Promise<void> {
    const session = this.#session;
    this.#session = undefined;
    const { leaders, timers, transport } = this.#context;
    const leader = leaders.leader(timers.now())?.endpoint;
    if (session?.isUnused !== true || leader === undefined || !transport.isReady(leader)) return;
    const request = { id: BigInt(session.id) };
    const endsAt = timers.now() + 2 * CLOSE_MS;
    const closing = attempt(this.#context, leader, "closeSession", () => request, endsAt);
    const stop = timers.afterKeepingAlive(CLOSE_MS, () =>
      closing.abandon("the client ends", "keep"),
    );
    await closing.reply;
    stop();
  }

  #left(limits: CallLimits, endsAt: number): CallLimits {
    return limitsLeft(limits, endsAt - this.#context.timers.now());
  }

  #moment(): Moment {
    const { timers } = this.#context;
    return { now: timers.now(), wall: timers.wall() };
  }

  #current(): Session | undefined {
    if (this.#session?.isIdle(this.#moment()) === true) this.#session = undefined;
    return this.#session;
  }

  /** The session was evicted, lost in a recovery, or has no room for another answer. */
  #onSessionRefused(session: Session, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.#context.logger.info(
      { event: "session-replaced", session: session.id, reason },
      "the server refused this client's session; the client opens a new one",
    );
  }

  #warnWithoutSession(reason: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#context.logger.warn(
      { event: "session-unavailable", reason },
      "continuing without a session: a getSeq call without a claim that loses its answer cannot be retried, and may leave a gap",
    );
  }

  /** Opens one, or waits while another caller does, but never longer than `limits` allow. */
  async #open(limits: CallLimits): Promise<Session | undefined> {
    const { timers } = this.#context;
    const endsAt = timers.now() + limits.deadlineMs;
    for (;;) {
      const session = this.#current();
      if (session !== undefined) return session;
      if (timers.now() < this.#isRefusedUntil) return undefined;
      const left = this.#left(limits, endsAt);
      if (this.#opening === undefined) {
        const opening = this.#openNow(left).finally(() => {
          this.#opening = undefined;
        });
        this.#opening = opening;
        return await opening; // goes on before those that wait, as it came before them
      }
      await this.#waitFor(this.#opening, left);
    }
  }

  async #openNow(limits: CallLimits): Promise<Session | undefined> {
    const { timers } = this.#context;
    const askedAt = this.#moment();
    try {
      const id = await this.#calls.run("openSession", {}, limits, ({ id, epoch }) =>
        epoch === undefined || id > BigInt(Number.MAX_SAFE_INTEGER)
          ? { type: "malformed", detail: `answered session ${id} and epoch ${epoch?.lo}` }
          : { type: "value", value: Number(id), epoch: epochFromParts(epoch.hi, epoch.lo) },
      );
      this.#session = new Session(id, Math.floor(this.#random() * SERIAL.randomBelow), askedAt);
      return this.#session;
    } catch (error) {
      if (!(error instanceof OracleError) || !REFUSALS.has(error.code)) throw error;
      this.#isRefusedUntil = timers.now() + ASK_AGAIN_MS;
      this.#warnWithoutSession(error.detail);
      return undefined;
    }
  }

  /** Whether the opening succeeds or not. @throws the reason why `limits` end first. */
  #waitFor(
    opening: Promise<unknown>,
    { deadlineMs, givenMs = deadlineMs, signal }: CallLimits,
  ): Promise<void> {
    const { timers, aborts } = this.#context;
    return new Promise((resolve, reject) => {
      const late = new OracleError("TSO_DEADLINE", `no session within ${Math.ceil(givenMs)} ms`);
      const stops = [timers.afterKeepingAlive(Math.max(1, deadlineMs), () => reject(late))];
      if (signal !== undefined) stops.push(aborts.on(signal, () => reject(signal.reason)));
      const done = (): void => {
        for (const stop of stops) stop();
        resolve();
      };
      opening.then(done, done);
    });
  }

  async #ask(
    session: Session,
    blocks: readonly BlockRequest[],
    limits: CallLimits,
  ): Promise<SequenceAnswer> {
    const askedAt = this.#moment();
    const serial = session.begin(askedAt);
    try {
      const result = await this.#send(
        { session: session.id, serial, blocks },
        session.done,
        limits,
      );
      session.end(serial);
      if (!(result instanceof Refused)) {
        session.usedAt = askedAt;
        this.#hasWarned = false;
      }
      return result;
    } catch (error) {
      if (error instanceof OracleError && error.claim !== undefined) {
        // The answer may be asked for, so it must be kept, and with it all later ones.
        if (this.#session === session) this.#session = undefined;
      } else session.end(serial);
      throw error;
    }
  }

  /** @throws OracleError with `claim` where the blocks may be taken. */
  async #send(lost: LostRequest, done: number, limits: CallLimits): Promise<SequenceAnswer> {
    const { session: id, serial, blocks } = lost;
    const session = { id: BigInt(id), serial: BigInt(serial), done: BigInt(done) };
    try {
      const result = await this.#queue.send(
        { blocks: [...blocks], claim: "", sinceMs: undefined, session },
        limits,
      );
      // this refusal is not stored, so an earlier copy may still be granted
      if (result instanceof Refused && result.isUncertain && result.isOverload)
        throw new OracleError("TSO_OUTCOME_UNKNOWN", result.message);
      return result;
    } catch (error) {
      throw withClaim(error, lost);
    }
  }
}

/** Errors with which servers without sessions, or with too many, answer. */
const REFUSALS: ReadonlySet<string> = new Set([
  "TSO_SERVER_ERROR",
  "TSO_OVERLOADED",
  "TSO_LIMIT_REACHED",
  "TSO_INVALID_ARGUMENT",
]);

/** Servers that replaced those with the session may not know any: then nothing was done. */
function onlyLost(error: unknown): Refused {
  if (error instanceof OracleError && error.code === "TSO_SERVER_ERROR")
    return Refused.withoutSession(error.detail);
  throw error;
}
