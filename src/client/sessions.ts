/**
 * Requests for values without a claim of the application's own. The client has a session with the
 * servers, and each request a serial in it: a copy of a request gets the blocks of the first one.
 * So a request is sent again until it is answered. Servers that keep no sessions are asked as
 * `tsoracle.v1` defines it, once.
 */
import { epochFromParts } from "../base/epoch.ts";
import { OracleError } from "../base/errors.ts";
import type { BlockRequest } from "./arguments.ts";
import { attempt } from "./attempt.ts";
import type { Calls } from "./calls.ts";
import { FirstAttempts } from "./first-attempts.ts";
import { type CallLimits, limitsLeft } from "./limits.ts";
import { type LostRequest, wantedBlocks, withClaim } from "./lost-request.ts";
import type { AskedBlocks } from "./requests-with-claims.ts";
import type { SequenceBlock } from "./results.ts";
import type { RetryContext } from "./retry.ts";
import { errorOf, Refused, readAnswer } from "./session-answer.ts";

/** After this time without a request a new session is opened. Servers keep one for two hours. */
const IDLE_MS = 3_600_000;
/** Where servers keep no sessions, they are asked again after this time, ms. */
const ASK_AGAIN_MS = 10_000;
/** Half of the serials that servers can store. */
const SERIALS_BEGIN_BELOW = 2 ** 52;
/** How long closing a session may hold up `close()`, ms. */
const CLOSE_MS = 200;

/** What the requests of one session have in common. */
class Session {
  readonly id: number;
  usedAt: number;
  #last: number;
  /** Serials whose answer is still wanted, in ascending order. */
  readonly #wanted: number[] = [];

  /**
   * @param before the serials begin after it. It is random: after a restored backup or a recovery
   * the servers may give the id of a session in use to another client, whose answers must not be
   * taken for this one's.
   */
  constructor(id: number, before: number, now: number) {
    this.id = id;
    this.#last = before;
    this.usedAt = now;
  }

  begin(): number {
    this.#last += 1;
    this.#wanted.push(this.#last);
    return this.#last;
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
  readonly #firstAttempts: FirstAttempts;
  #session: Session | undefined;
  /** Settles when the session that is being opened is there, or when that has failed. */
  #opening: Promise<unknown> | undefined;
  #isRefusedUntil = 0;

  /** @param random in [0, 1) */
  constructor(context: RetryContext, calls: Calls, random: () => number) {
    this.#context = context;
    this.#calls = calls;
    this.#random = random;
    this.#firstAttempts = new FirstAttempts(context);
  }

  /**
   * Takes the blocks, all or none. Returns `undefined` where the servers keep no sessions: then
   * nothing was taken. `shown` names what is wanted, for errors.
   * @throws OracleError as `getSeq`.
   */
  async take(
    blocks: readonly BlockRequest[],
    limits: CallLimits,
    shown: () => string,
  ): Promise<SequenceBlock[] | undefined> {
    const { timers } = this.#context;
    const endsAt = timers.now() + limits.deadlineMs;
    const known = this.#current();
    const session = known ?? (await this.#open(limits));
    if (session === undefined) return undefined;
    const left = known === undefined ? this.#left(limits, endsAt) : limits;
    const result = await this.#ask(session, blocks, left).catch(onlyLost);
    if (!(result instanceof Refused)) return result;
    if (!result.isOfSession) throw errorOf(result, shown);
    // The servers have lost it, as after a recovery, or are others: they keep it while it is used.
    if (this.#session === session) this.#session = undefined;
    if (result.isUncertain) throw errorOf(result, shown);
    const next = await this.#open(this.#left(limits, endsAt));
    if (next === undefined) return undefined;
    const again = await this.#ask(next, blocks, this.#left(limits, endsAt));
    if (again instanceof Refused) throw errorOf(again, shown);
    return again;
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
    const result = await this.#send(lost, 0, limits);
    if (result instanceof Refused)
      throw result.isOfSession
        ? new OracleError("TSO_CLAIM_FORGOTTEN", `its values may be used up: ${result.message}`)
        : errorOf(result, shown);
    const { part } = lost;
    if (part === undefined) return result;
    return result.map((block) => ({
      ...block,
      start: block.start + BigInt(part.skip),
      count: part.count,
    }));
  }

  /**
   * Ends all requests with `error`, and the session, if no answer of it is wanted any more. Returns
   * soon, whatever happens.
   */
  async close(error: OracleError): Promise<void> {
    this.#firstAttempts.close(error);
    const session = this.#session;
    this.#session = undefined;
    const { leaders, timers, transport } = this.#context;
    const leader = leaders.leader(timers.now())?.endpoint;
    if (session?.isUnused !== true || leader === undefined || !transport.isReady(leader)) return;
    const request = { id: BigInt(session.id) };
    const endsAt = timers.now() + 2 * CLOSE_MS;
    const closing = attempt(this.#context, leader, "closeSession", () => request, endsAt);
    const stop = timers.after(CLOSE_MS, true, () => closing.abandon("the client ends", "keep"));
    await closing.reply;
    stop();
  }

  #left(limits: CallLimits, endsAt: number): CallLimits {
    return limitsLeft(limits, endsAt - this.#context.timers.now());
  }

  #current(): Session | undefined {
    const session = this.#session;
    if (session === undefined) return undefined;
    const now = this.#context.timers.now();
    if (now - session.usedAt > IDLE_MS) {
      this.#session = undefined;
      return undefined;
    }
    session.usedAt = now;
    return session;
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
    try {
      const id = await this.#calls.run("openSession", {}, limits, ({ id, epoch }) =>
        epoch === undefined || id > BigInt(Number.MAX_SAFE_INTEGER)
          ? { type: "malformed", detail: `answered session ${id} and epoch ${epoch?.lo}` }
          : { type: "value", value: Number(id), epoch: epochFromParts(epoch.hi, epoch.lo) },
      );
      const before = Math.floor(this.#random() * SERIALS_BEGIN_BELOW);
      this.#session = new Session(id, before, timers.now());
      return this.#session;
    } catch (error) {
      if (!(error instanceof OracleError) || !REFUSALS.has(error.code)) throw error;
      this.#isRefusedUntil = timers.now() + ASK_AGAIN_MS;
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
      const stops = [timers.after(Math.max(1, deadlineMs), true, () => reject(late))];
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
  ): Promise<SequenceBlock[] | Refused> {
    const serial = session.begin();
    try {
      const result = await this.#send(
        { session: session.id, serial, blocks },
        session.done,
        limits,
      );
      session.end(serial);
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
  async #send(
    lost: LostRequest,
    done: number,
    limits: CallLimits,
  ): Promise<SequenceBlock[] | Refused> {
    const { session: id, serial, blocks } = lost;
    const request = { blocks, claim: "", sinceMs: undefined, session: { id, serial, done } };
    const endsAt = this.#context.timers.now() + limits.deadlineMs;
    try {
      const first = await this.#firstAttempts.ask(request, limits);
      let uncertainty: string | undefined;
      if (first.type === "answer") {
        const reading = readAnswer(blocks, first.response, false);
        if (reading.type === "value") return reading.value;
        uncertainty = reading.type === "malformed" ? reading.detail : undefined;
      } else uncertainty = first.uncertainty;
      return await this.#sendAgain(request, this.#left(limits, endsAt), uncertainty);
    } catch (error) {
      throw withClaim(error, lost);
    }
  }

  /** `uncertainty`: why the first attempt may have been applied. */
  async #sendAgain(
    request: AskedBlocks,
    limits: CallLimits,
    uncertainty: string | undefined,
  ): Promise<SequenceBlock[] | Refused> {
    const result = await this.#calls.run(
      "claimSeq",
      { requests: [request] },
      limits,
      (answer, mayBeDone) => readAnswer(request.blocks, answer, mayBeDone),
      undefined,
      uncertainty,
    );
    // this refusal is not on record, so an earlier copy may still be granted
    if (result instanceof Refused && result.isUncertain && result.isOverload)
      throw new OracleError("TSO_OUTCOME_UNKNOWN", result.message);
    return result;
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
