/** A client for an etcd cluster. It sends requests to one member until that member fails. */
import { once } from "node:events";
import { messageOf } from "../../../lib/base/errors.ts";
import type { StatusResponse } from "../../../lib/gen/etcdserverpb/rpc.ts";
import { within } from "../../../lib/platform/timers.ts";
import { Pace, type Reply, sendCopies } from "../shared/resend.ts";
import { EtcdError } from "./failures.ts";
import type { Version } from "./versions.ts";
import { type CallOptions, type FollowOptions, METHODS, type Member, type Method } from "./wire.ts";

export interface Login {
  readonly name: string;
  readonly password: string | (() => string | Promise<string>);
}

/** An error, and the member that returned it. */
export type MemberError = EtcdError & { readonly member: number };

interface LoginAttempt {
  /** The step in progress, for the error of a caller that stops waiting. */
  step: "get the password" | "log in";
  readonly done: Promise<void>;
}

/** The time for which a stream waits for a login, in ms. */
const AUTHENTICATE_MS = 1_000;
/** The timeout for each step of a login, in ms. */
const LOGIN_MS = 10_000;

export class EtcdMembers {
  readonly #members: readonly Member[];
  readonly #login: Login | undefined;
  #preferred = 0;
  /** The result of the last login. It has no token if etcd has authentication disabled. */
  #session: { readonly token: string | undefined } | undefined;
  /** The logins in flight. They are per member, so that one that hangs does not block the others. */
  readonly #loggingIn = new Map<Member, LoginAttempt>();
  readonly #closing = new AbortController();

  constructor(members: readonly Member[], login: Login | undefined) {
    this.#members = members;
    this.#login = login;
  }

  get endpoints(): readonly string[] {
    return this.#members.map(({ endpoint }) => endpoint);
  }

  /** The index of the member that receives requests. */
  get preferred(): number {
    return this.#preferred;
  }

  /** Switches to the next member, unless another call has already switched away from `member`. */
  failOver(member: number): void {
    if (this.#preferred === member) this.#preferred = (member + 1) % this.#members.length;
  }

  /** @throws EtcdError */
  call<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: Omit<CallOptions, "token"> & { readonly member?: number },
  ): Promise<Answer> {
    const { timeoutMs, signal, member = this.#preferred } = options;
    const target = this.#at(member);
    return this.#withToken(target, timeoutMs, (token) =>
      signal?.aborted === true
        ? Promise.reject(EtcdError.lost(target.endpoint, "cancelled during the login"))
        : target.call(method, request, { timeoutMs, token, signal }),
    );
  }

  /** Sends copies of a request to each member in turn. See `sendCopies`. */
  sendCopies<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    pace: Pace,
  ): AsyncIterable<Reply<Answer, MemberError>> {
    return sendCopies<Answer, MemberError>((timeoutMs) => {
      const member = this.#preferred;
      const cancelling = new AbortController();
      const options = { timeoutMs, member, signal: cancelling.signal };
      const reply = this.call(method, request, options).catch((error: unknown) => {
        if (error instanceof EtcdError) return Object.assign(error, { member });
        throw error;
      });
      return { reply, failOver: () => this.failOver(member), cancel: () => cancelling.abort() };
    }, pace);
  }

  /**
   * Sends a request that is safe to retry to each member in turn, until one responds. After
   * `attemptMs`, the next member is asked too, but a late response still counts. After `retryMs`,
   * the next error ends the call.
   * @throws EtcdError from the last attempt, if the timeout expires or the request is rejected.
   */
  async callWithRetry<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: { readonly timeoutMs: number; readonly attemptMs?: number; readonly retryMs?: number },
  ): Promise<Answer> {
    const { endpoint } = this.#at(this.#preferred);
    const pace = new Pace(options.timeoutMs, options.attemptMs);
    const retriesEndAt = performance.now() + (options.retryMs ?? Number.POSITIVE_INFINITY);
    let failure: MemberError | undefined;
    for await (const reply of this.sendCopies(method, request, pace)) {
      if (reply.type === "answer") return reply.answer;
      failure = reply.error;
      if (
        !failure.isTransient ||
        this.#closing.signal.aborted ||
        performance.now() >= retriesEndAt
      ) {
        this.failOver(failure.member);
        break;
      }
    }
    throw failure ?? EtcdError.lost(endpoint, "no response in time");
  }

  /** Calls `Member.follow` on the preferred member. */
  async follow<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: Omit<FollowOptions<Answer>, "token">,
  ): Promise<boolean> {
    const member = this.#preferred;
    const target = this.#at(member);
    const isDone = await this.#withToken(target, AUTHENTICATE_MS, (token) =>
      target.follow(method, request, { ...options, token }),
    ).catch((error: unknown) => {
      if (error instanceof EtcdError) return false; // a stream that could not be opened has ended
      throw error;
    });
    if (!isDone) this.failOver(member);
    return isDone;
  }

  /**
   * Requests the status of every member, and prefers the etcd leader from then on, because writes
   * to it save a round trip. An error does not imply that a member is down: it may report its
   * status only to more privileged users.
   */
  async fetchStatuses(timeoutMs: number): Promise<readonly (StatusResponse | EtcdError)[]> {
    const found = await Promise.all(
      this.#members.map((_, member) =>
        this.call(METHODS.status, {}, { timeoutMs, member }).catch((error: unknown) => {
          if (error instanceof EtcdError) return error;
          throw error;
        }),
      ),
    );
    const leads = found.findIndex(
      (status) => !(status instanceof EtcdError) && status.header?.memberId === status.leader,
    );
    if (leads >= 0) this.#preferred = leads;
    return found;
  }

  /** Returns the version of each member, or `undefined` for a member that does not report it. */
  versions(timeoutMs: number): Promise<readonly (Version | undefined)[]> {
    return Promise.all(this.#members.map((member) => member.version(timeoutMs)));
  }

  close(): void {
    this.#closing.abort();
    for (const member of this.#members) member.close();
  }

  #at(index: number): Member {
    const member = this.#members[index];
    if (member === undefined) throw new RangeError(`there is no member ${index}`);
    return member;
  }

  /** Calls `send`, and calls it again after a login if etcd rejects the token. */
  async #withToken<T>(
    member: Member,
    timeoutMs: number,
    send: (token: string | undefined) => Promise<T>,
  ): Promise<T> {
    const login = this.#login;
    if (login === undefined) return send(undefined);
    // Without a token, etcd would take the name in the client certificate as the user.
    if (this.#session === undefined) await this.#logIn(member, login, timeoutMs);
    const session = this.#session;
    try {
      return await send(session?.token);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      const isAuthNew = session?.token === undefined && error.isDenied;
      if (!error.needsToken && !isAuthNew) throw error;
      if (this.#session === session) await this.#logIn(member, login, timeoutMs);
      return send(this.#session?.token);
    }
  }

  /** The login outlives `timeoutMs`, so that short timeouts cannot rule out a slow one. */
  async #logIn(member: Member, login: Login, timeoutMs: number): Promise<void> {
    const attempt = this.#loggingIn.get(member) ?? this.#beginLogin(member, login);
    await waitFor(() => attempt.done, [], timeoutMs).catch((error: unknown) => {
      if (error instanceof EtcdError) throw error;
      throw EtcdError.lost(member.endpoint, `cannot ${attempt.step}: ${messageOf(error)}`);
    });
  }

  #beginLogin(member: Member, { name, password: source }: Login): LoginAttempt {
    const readPassword = async () => (typeof source === "string" ? source : source());
    const attempt: LoginAttempt = {
      step: "get the password",
      done: waitFor(readPassword, [this.#closing.signal], LOGIN_MS)
        .then(async (password) => {
          attempt.step = "log in";
          this.#session = { token: await fetchToken(member, name, password) };
        })
        .finally(() => this.#loggingIn.delete(member)),
    };
    this.#loggingIn.set(member, attempt);
    return attempt;
  }
}

/** Rejects after the timeout or an abort, but leaves the work running. */
function waitFor<T>(
  work: () => Promise<T>,
  signals: readonly AbortSignal[],
  timeoutMs: number,
): Promise<T> {
  const expire = async (signal: AbortSignal): Promise<never> => {
    if (!signal.aborted) await once(signal, "abort");
    throw new Error("it took too long");
  };
  return within(signals, (signal) => Promise.race([work(), expire(signal)]), timeoutMs);
}

/** Returns `undefined` if etcd has authentication disabled. @throws EtcdError */
async function fetchToken(
  member: Member,
  name: string,
  password: string,
): Promise<string | undefined> {
  try {
    const options = { timeoutMs: LOGIN_MS, token: undefined };
    return (await member.call(METHODS.authenticate, { name, password }, options)).token;
  } catch (error) {
    if (messageOf(error).includes("authentication is not enabled")) return undefined;
    throw error;
  }
}
